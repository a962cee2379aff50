// The events of all nodes, newest first.

import { h, on } from './dom.js';
import { day, english, keyOf, rich, t, time } from './language.js';
import { RECENT_MS, icon, panel } from './marks.js';

/** Steps of normal operation, which are hidden at first. */
const MINOR = new Set(['other', 'view', 'path-up', 'member-started', 'group-starting', 'alert-sent']);
let showAll = false;

/** @param {Scene} scene @param {Api.Event} event */
function entry(scene, event) {
  const key = keyOf('event', event.kind);
  const level = event.level === 'warn' ? icon('warn', t('warn')) : event.level !== 'info' && icon('bad', t('alert'));
  return h(`li.event.${scene.nowMs - event.time_ms < RECENT_MS ? '' : 'past'}`, { 'data-key': `${event.node} ${event.boot} ${event.seq}` },
    h('time.soft', {}, time(event.time_ms)), h('span', {}, level),
    h('div', {},
      h('p', {}, key ? rich(key, event.node, event.subject, event.peer) : english(event.text)),
      h('p.soft', {}, event.node, key && [': ', english(event.text)])));
}

/** @param {Scene} scene @param {() => void} redraw */
export function events(scene, redraw) {
  /** @type {Map<string, Element[]>} */
  const days = new Map();
  for (const event of scene.events.toReversed()) {
    if (!showAll && event.level === 'info' && MINOR.has(event.kind)) continue;
    const date = day(event.time_ms);
    days.set(date, [...(days.get(date) ?? []), entry(scene, event)]);
  }
  const toggle = on(h('input', { type: 'checkbox', checked: showAll }), 'change', () => {
    showAll = !showAll;
    redraw();
  });
  return panel('events', [h('h2', {}, t('events')), h('label', {}, toggle, t('allEvents'))],
    scene.eventsFailed && !scene.stale && h('p.warn', {}, t('oldEvents')),
    h('div.scroll', { tabindex: 0, role: 'group', 'aria-label': t('events') },
      days.size === 0 && h('p.soft', {}, t('noEvents')),
      [...days].map(([date, entries]) => h('div', { 'data-key': date }, h('h3', {}, date), h('ul', {}, entries)))));
}
