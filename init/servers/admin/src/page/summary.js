// The headline with what to do next, and the line of facts at the foot of the page.

import { isMember, placeOf, volumesOf } from './cluster.js';
import { h } from './dom.js';
import { age, duration, english, list, t } from './language.js';
import { commandButton, icon, mark } from './marks.js';

/** Concerns beyond these are folded away. */
const CONCERNS = 3;

/** @param {{name: string}[]} things */
const names = (things) => list([...new Set(things.map((thing) => thing.name))]);

/** @param {Api.Status} status */
const serversOf = (status) => (status.balancers ?? []).flatMap((balancer) => balancer.servers).filter((server) => !server.emergency);

/** Links to this page on the other nodes. @param {Scene} scene */
function otherNodes(scene) {
  return scene.status.nodes.filter((node) => node.name !== scene.status.node).flatMap(({ name }) => {
    const address = scene.addresses[name]?.find((address) => /^[\da-f.:]+$/i.test(address));
    if (!address) return [];
    const url = new URL('/', location.href);
    url.hostname = address.includes(':') ? `[${address}]` : address;
    return [' ', h('a', { href: url.href, 'data-key': name }, name)];
  });
}

/** The most important fact. @param {Scene} scene
 * @returns {[import('./marks.js').Tone, string, import('./dom.js').Child?]} */
export function headline(scene) {
  const { status } = scene;
  const { problems = [] } = status;
  if (scene.stale) return ['off', t('stale', status.node, age(scene.ageMs)), [t('staleHint'), otherNodes(scene)]];
  // The concern below it has the reason and the remedy.
  const [first] = problems;
  if (first?.reason === 'replica' && first.severity === 'critical') return ['bad', t('volumeWaits', first.subject, status.node)];
  if (!status.view) return ['bad', t('noView', status.node), [t('noViewHint'), otherNodes(scene)]];
  const dead = status.nodes.filter((node) => node.role === 'dead');
  const check = dead.length > 0 && h('b', {}, t('deadHint', names(dead)));
  const missing = status.groups.filter((group) => problems.some(({ reason, subject }) => reason === 'group-down' && subject === group.name));
  const down = missing.filter((group) => !status.nodes.some((node) => ['starting', 'stopping'].includes(placeOf(scene, group, node))));
  if (down.length) return ['bad', t('groupsDown', names(down)), check];
  if (missing.length) return ['bad', t('groupsStarting', names(missing)), check];
  const tone = problems.some(({ severity }) => severity === 'critical') ? 'bad' : 'warn';
  if (status.maintenance) return [tone, t('inMaintenance'), check];
  if (dead.length && status.nodes.length === 2) return [tone, t('lastNode', names(dead), status.node), check];
  if (dead.length) return [tone, dead.length > 1 ? t('nodesDead', dead.length) : t('nodeDead', names(dead)), check];
  if (status.health === 'healthy') return ['ok', t('healthy')];
  /** @type {[import('./language.js').Key, {name: string}[]][]} */
  const causes = [
    ['joining', status.nodes.filter((node) => node.role === 'observer')],
    ['volumesApart', volumesOf(scene).filter((volume) => volume.state[0] !== 'ok')],
    ['pathsDown', status.nodes.flatMap((node) => node.paths).filter((path) => path.state !== 'up')],
    ['serversDown', serversOf(status).filter((server) => server.state === 'down').map((server) => ({ name: server.address }))],
    ['standingBy', status.nodes.filter((node) => node.standby)],
  ];
  const cause = causes.find(([, things]) => things.length);
  return [tone, cause ? t(cause[0], names(cause[1])) : t('degraded')];
}

/** @param {Scene} scene */
function counts(scene) {
  const { nodes, groups } = scene.status;
  /** @type {[import('./language.js').Key, boolean[]][]} */
  const all = [
    ['countNodes', nodes.map(isMember)],
    ['countPaths', nodes.flatMap((node) => node.paths).map((path) => path.state === 'up')],
    ['countGroups', groups.map((group) => group.nodes.length > 0)],
    ['countVolumes', volumesOf(scene).map((volume) => volume.state[0] === 'ok')],
    ['countServers', serversOf(scene.status).map((server) => server.state === 'up')],
  ];
  return all.filter(([, good]) => good.length).map(([key, good]) => t(key, good.filter(Boolean).length, good.length)).join(' · ');
}

/** @param {Scene} scene */
export function banner(scene) {
  const [tone, sentence, hint] = headline(scene);
  const { maintenance, concerns, notes, health } = scene.status;
  const details = (scene.stale ? [] : [...concerns, ...notes]).map((text) => h('li', {}, english(text)));
  const rest = details.splice(CONCERNS);
  return h(`div.banner.${tone}`, { 'data-health': scene.stale ? 'stale' : health },
    icon(tone === 'off' ? 'warn' : tone),
    h('div', {},
      // The age of stale data changes each second, which a screen reader should not repeat.
      h('h1', { 'aria-live': scene.stale ? 'off' : 'polite' }, sentence),
      h('p', {}, hint || counts(scene)),
      details.length > 0 && h('ul.concerns', {}, details),
      rest.length > 0 && h('details', {}, h('summary', {}, t('more', rest.length)), h('ul.concerns', {}, rest))),
    commandButton(scene, maintenance ? 'endMaintenance' : 'maintenance', { name: 'maintenance', on: !maintenance }));
}

/** @param {Api.Status} status */
export function facts({ watchdog, witness, bgp = [], clock, certificate_days: days, certificate_due: due, file, release }) {
  return h('footer', {},
    mark(watchdog ? ['ok', t('watchdog', duration(watchdog.timeout_ms))] : ['warn', t('noWatchdog')]),
    witness && mark(witness.reachable ? ['ok', t('witness', witness.address)] : ['warn', t('noWitness', witness.address)]),
    ...bgp.map(({ peer, established, bfd }) => mark(!established ? ['bad', t('noBgp', peer)] : bfd ? ['ok', t('bgp', peer)] : ['warn', t('noBfd', peer)])),
    typeof clock?.synchronized === 'boolean' && mark(clock.synchronized ? ['ok', t('ntp')] : ['warn', t('noNtp')]),
    days !== undefined && mark(days < 0 ? ['bad', t('expired')] : [due ? 'warn' : 'ok', t('certificate', days)]),
    h('span', {}, t('file', file.slice(0, 8))),
    h('span', {}, `kodo ${release}`));
}
