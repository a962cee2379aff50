// A failover as a lane chart: the outage of each group above the steps that it consisted of.

import { h, on } from './dom.js';
import { age, day, duration, english, keyOf, list, t, time } from './language.js';
import { RECENT_MS, panel } from './marks.js';

/** Failovers from one node that begin within this time have one cause, and share a chart. */
const SAME_CAUSE_MS = 1000;

/** @typedef {{first: Api.Failover, all: Api.Failover[], id: string}} Incident */
/** @typedef {{phase: 'detection' | 'decision' | 'start', name: string, from: number, to: number, note: string}} Lane */

/** The id of the incident that the user chose; empty for the newest. */
let chosen = '';

/** @param {Api.Failover[]} failovers */
function incidents(failovers) {
  /** @type {Incident[]} */
  const found = [];
  for (const failover of failovers) {
    const same = found.find(({ first }) => first.from === failover.from && Math.abs(first.time_ms - failover.time_ms) < SAME_CAUSE_MS);
    const event = failover.events[0];
    if (same) same.all.push(failover);
    else found.push({ first: failover, all: [failover], id: `${failover.group} ${event ? `${event.boot} ${event.seq}` : failover.time_ms}` });
  }
  return found;
}

/** @param {Incident} incident @param {number} zero */
function lanesOf(incident, zero) {
  /** @type {Map<string, Lane>} */
  const lanes = new Map();
  for (const failover of incident.all) {
    const hasMembers = failover.events.some((event) => event.kind === 'member-started');
    let previous = 0;
    for (const { kind, subject, peer, node, time_ms: timeMs } of failover.events) {
      const to = Math.max(0, timeMs - zero);
      const key = keyOf('lane', kind);
      const note = key ? t(key, duration(to)) : t('took', duration(Math.max(0, to - previous)));
      /** @type {Lane} */
      let lane;
      if (kind === 'member-started' || (kind === 'group-started' && !hasMembers)) {
        lane = { phase: 'start', name: subject, from: previous, to, note };
      } else if (kind === 'node-dead' || kind === 'node-fenced' || kind === 'failover') {
        lane = { phase: 'decision', name: kind === 'failover' ? node : peer, from: previous, to, note };
      } else if (key) {
        lane = { phase: 'detection', name: subject, from: 0, to, note };
      } else continue;
      if (lane.phase !== 'detection') previous = Math.max(previous, to);
      // Each node reports a death or a lost path: the first report counts.
      const id = `${lane.phase === 'detection' ? '' : kind} ${lane.name}`;
      if (!lanes.has(id)) lanes.set(id, lane);
    }
  }
  return ['detection', 'decision', 'start'].flatMap((phase) => [...lanes.values()].filter((lane) => lane.phase === phase));
}

/** @param {Scene} scene @param {Incident} incident */
function chart(scene, incident) {
  const zero = Math.min(...incident.all.map((failover) => failover.time_ms));
  const lanes = lanesOf(incident, zero);
  const ends = incident.all.map((failover) => (failover.duration_ms === null ? 0 : failover.time_ms - zero + failover.duration_ms));
  const span = Math.max(10, ...ends, ...lanes.map((lane) => lane.to));
  // The margins hold the names of the old and the new node.
  const at = (/** @type {number} */ ms) => 13 + (74 * ms) / span;
  const percent = (/** @type {number} */ x) => `${x.toFixed(2)}%`;
  const decade = 10 ** Math.floor(Math.log10(span / 4));
  const step = decade * ([1, 2, 5].find((factor) => span / (decade * factor) < 5) ?? 10);
  const ticks = Array.from({ length: Math.floor(span / step) + 1 }, (_, count) => count * step);
  /** @param {string} kind @param {number} from @param {number} to */
  const bar = (kind, from, to, height = 10) =>
    h(`rect.${kind}`, { x: percent(from), width: percent(Math.max(0.4, to - from)), y: 12 - height / 2, height, rx: 3 });
  /** @param {string} text @param {number} x */
  const label = (text, x, anchor = 'middle') => h('text', { x: percent(x), y: 16, 'text-anchor': anchor }, text);
  /** @param {string} phase @param {string} name @param {string} note @param {import('./dom.js').Child[]} drawing */
  const row = (phase, name, note, ...drawing) => h(`li.lane.${phase ? 'first' : ''}`, {},
    h('span.phase', {}, phase), h('b', {}, name), h('span.note', {}, note), h('svg', { 'aria-hidden': 'true' }, ...drawing));

  const outages = incident.all.map((failover, index) => {
    const done = failover.duration_ms !== null;
    const [from, to] = [at(failover.time_ms - zero), done ? at(ends[index] ?? 0) : 100];
    const note = done ? t('outage', duration(failover.duration_ms ?? 0)) : t('stillDown');
    return row(index ? '' : t('clients'), failover.group, note,
      bar('served', 0.2, from - 0.2, 20), label(failover.from, from / 2),
      bar('outage', from, to, 20), to - from > 16 && label(note, (from + to) / 2),
      done && [bar('served', to + 0.2, 99.8, 20), label(to - from > 16 ? failover.to : `${failover.to} · ${note}`, (to + 100) / 2)]);
  });
  const steps = lanes.map((lane, index) => {
    const [from, to] = [at(lane.from), at(lane.to)];
    const inside = to > 70 && from < 30;
    return row(lanes[index - 1]?.phase === lane.phase ? '' : t(lane.phase), lane.name, lane.note,
      ticks.map((ms) => h('line.grid', { x1: percent(at(ms)), x2: percent(at(ms)), y2: 24 })),
      lane.phase === 'detection'
        ? [h('line.silence', { x1: percent(from), x2: percent(to), y1: 12, y2: 12 }), h('circle', { cx: percent(to), cy: 12, r: 4 })]
        : bar(lane.phase, from, to, inside ? 18 : 12),
      inside ? label(lane.note, (from + to) / 2) : to <= 70 ? label(lane.note, to + 1.4, 'start') : label(lane.note, from - 1, 'end'));
  });
  return h(`ul.lanes.${scene.nowMs - zero < RECENT_MS ? '' : 'past'}`, {}, outages, steps,
    h('li.lane.axis', { 'aria-hidden': 'true' }, h('svg', {}, ticks.map((ms) => label(ms ? duration(ms) : '0', at(ms))))));
}

/** @param {Api.Failover} failover */
function cause({ events }) {
  const event = events.find(({ kind }) => kind === 'node-dead' || kind === 'service-failed');
  return event && h('p.cause', {},
    event.kind === 'node-dead' ? t('causeDead', event.peer) : t('causeFailed', event.subject, event.node),
    h('span.soft', {}, english(event.text)));
}

/** @param {Scene} scene @param {() => void} redraw */
export function failover(scene, redraw) {
  const all = incidents(scene.failovers);
  const incident = all.find(({ id }) => id === chosen) ?? all[0];
  if (!incident) return panel('failover', [h('h2', {}, t('failovers')), h('span.soft', {}, t('noFailover'))]);
  const { first } = incident;
  const when = (/** @type {number} */ ms) => `${day(ms)} ${time(ms)}`;
  const targets = [...new Set(incident.all.map(({ to }) => to))];
  const options = all.map((it, index) => h('option', { value: index ? it.id : '', selected: it === incident }, when(it.first.time_ms)));
  return panel('failover', [
    h('h2', {}, t('failover', age(scene.nowMs - first.time_ms))),
    h('span.soft', {}, t('moved', list(incident.all.map(({ group }) => group)), first.from || '?', list(targets))),
    all.length === 1 ? h('span.when.soft', {}, when(first.time_ms)) : on(h('select.when', { 'aria-label': t('failovers') }, options), 'change', ({ target }) => {
      chosen = /** @type {HTMLSelectElement} */ (target).value;
      redraw();
    }),
  ], chart(scene, incident), cause(first));
}
