// The entry point: logs in, polls the node, and lays the panels out.

import { balancers } from './balancers.js';
import { Refusal, request, setToken, token } from './client.js';
import { Question } from './dialog.js';
import { disks } from './disks.js';
import { h, on, patch } from './dom.js';
import { events } from './events.js';
import { failover } from './lanes.js';
import { english, language, switchLanguage, t, zonedTime } from './language.js';
import { icon } from './marks.js';
import { matrix, tiles } from './matrix.js';
import { pair } from './pair.js';
import { remark } from './prediction.js';
import { banner, facts, headline } from './summary.js';
import { volumes } from './volumes.js';

/** Data is stale when three polls in a row have brought nothing. */
const STALE_MS = 4000;

const root = /** @type {HTMLElement} */ (document.getElementById('page'));
const dialog = /** @type {HTMLDialogElement} */ (document.getElementById('dialog'));

/** All that one login has fetched. A late answer for an earlier login changes nothing visible. */
class Session {
  /** @type {Api.Overview | undefined} */
  overview;
  /** @type {Api.Event[]} */
  events = [];
  /** @type {Api.History} */
  history = { nodes: {}, servers: {} };
  /** @type {Outcome | undefined} */
  outcome;
  /** @type {Question | undefined} */
  question;
  receivedAt = 0;
  eventsFailed = false;
  /** Why the node refused the last request for the overview. */
  refusal = '';
}

/** @type {Session | undefined} */
let session;
let wrongToken = false;

/** Repeats `fetch` for as long as its session lasts. @param {Session} own @param {number} everyMs
 * @param {() => Promise<void>} fetch @param {(error: unknown) => void} [failed] */
async function poll(own, everyMs, fetch, failed) {
  while (own === session) {
    let pause = everyMs;
    try {
      await fetch();
    } catch (error) {
      if (own === session && error instanceof Refusal && error.status === 401) return logOut(true);
      failed?.(error);
      pause = Math.min(everyMs, 2000);
    }
    draw();
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

function logIn() {
  const own = (session = new Session());
  void poll(own, 1000, async () => {
    const first = !own.overview;
    own.overview = await request('overview');
    own.receivedAt = Date.now();
    own.refusal = '';
    // The node logs each wrong token, so the other requests wait until it has accepted this one.
    if (!first) return;
    void poll(own, 2000, async () => {
      own.events = (await request('events', { query: { limit: '200' } })).events;
      own.eventsFailed = false;
    }, () => (own.eventsFailed = true));
    void poll(own, 30e3, async () => void (own.history = await request('history')));
  }, (error) => (own.refusal = error instanceof Refusal ? error.message : ''));
}

/** @param {boolean} refused */
function logOut(refused) {
  setToken(null);
  session = undefined;
  wrongToken = refused;
  dialog.close();
  draw();
  root.querySelector('input')?.focus();
}

/** @returns {Scene | undefined} */
function currentScene() {
  if (!session?.overview) return undefined;
  const { overview, events, eventsFailed, history, receivedAt } = session;
  // The time of day, unlike `performance.now()`, goes on while the computer sleeps.
  const ageMs = Math.abs(Date.now() - receivedAt);
  return { ...overview, events, eventsFailed, history, ageMs, stale: ageMs > STALE_MS, nowMs: overview.status.clock?.time_ms ?? receivedAt };
}

function loginForm() {
  const form = h('form.panel.login', {},
    h('h1', {}, t('logIn')),
    h('label', { for: 'token' }, t('token')),
    h('input', { id: 'token', type: 'password', required: true, autocomplete: 'current-password', 'aria-describedby': 'hint' }),
    h('p.soft', { id: 'hint' }, t('tokenHint')),
    h('div', { role: 'alert' }, wrongToken && remark('bad', t('wrongToken'))),
    h('button.primary', {}, t('logIn')));
  return on(form, 'submit', (event) => {
    event.preventDefault();
    const value = form.querySelector('input')?.value.trim() ?? '';
    // Other characters cannot be sent in a header.
    if (!/^[ -~]+$/.test(value)) return logOut(true);
    setToken(value);
    logIn();
    draw();
  });
}

/** @param {Scene | undefined} scene */
function header(scene) {
  const other = language() === 'ja' ? { lang: 'en', name: 'English' } : { lang: 'ja', name: '日本語' };
  return h('header', {},
    h('p.brand', {}, h('span.soft', {}, scene ? 'kodo / ' : 'kodo'), h('b', {}, scene?.status.cluster)),
    scene && h('p.source', {}, icon(scene.stale ? 'off' : 'ok'), t(scene.stale ? 'frozen' : 'live', scene.status.node, zonedTime(scene.nowMs))),
    scene && h('p.user.soft', {}, t(scene.operator ? 'operator' : 'viewer', scene.user)),
    on(h('button.link', { type: 'button', 'data-key': 'language', lang: other.lang }, other.name), 'click', () => {
      switchLanguage();
      draw();
    }),
    session && on(h('button.link', { type: 'button', 'data-key': 'out' }, t('logOut')), 'click', () => logOut(false)));
}

/** @param {Outcome | undefined} outcome */
const notice = (outcome) => h('div.notice', { role: 'status' }, outcome && [
  remark(outcome.good ? 'ok' : 'warn', h('code', {}, `kodo ${outcome.line}`), ' ', outcome.text(), ' ', english(outcome.detail)),
  on(h('button.link', { type: 'button' }, t('dismiss')), 'click', () => {
    if (session) session.outcome = undefined;
    draw();
  }),
]);

/** @param {Scene} scene */
function panels(scene) {
  const isPair = scene.status.nodes.length === 2;
  return [banner(scene), notice(session?.outcome), h('div.columns', {},
    h('div.wide', {}, isPair ? pair(scene) : matrix(scene), failover(scene, draw), !isPair && tiles(scene)),
    h('div.narrow', {}, balancers(scene), volumes(scene), disks(scene), events(scene, draw)))];
}

function draw() {
  try {
    drawScene();
  } catch (error) {
    // The previous picture must not stay and pass for the present.
    dialog.close();
    document.title = 'kodo';
    patch(root, header(undefined), h('main', {}, h('h1.panel.login', {}, t('broken'))));
    reportError(error);
  }
}

function drawScene() {
  const scene = currentScene();
  document.documentElement.lang = language();
  document.title = scene ? `${scene.status.cluster}: ${headline(scene)[1]}` : 'kodo';
  root.classList.toggle('stale', scene?.stale === true);
  const waiting = session && h('div.panel.login', {}, h('h1', {}, t('connecting')), english(session.refusal));
  patch(root, header(scene), h('main', {}, scene ? panels(scene) : waiting ?? loginForm()), scene && facts(scene.status));
  if (scene) session?.question?.update(scene);
}

root.addEventListener('click', ({ target }) => {
  const command = target instanceof Element && target.closest('[data-command]')?.getAttribute('data-command');
  const [own, scene] = [session, currentScene()];
  if (!command || !own || !scene) return;
  own.outcome = undefined;
  own.question = new Question(dialog, JSON.parse(command), scene, (outcome) => {
    own.outcome = outcome;
    draw();
  });
});

// A request that hangs draws nothing, so staleness needs a timer of its own.
setInterval(() => currentScene()?.stale && draw(), 500);
if (token()) logIn();
draw();
root.querySelector('input')?.focus();
