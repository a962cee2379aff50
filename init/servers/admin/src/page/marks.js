// Small parts that all panels share: state marks, sparklines, command buttons and the panel itself.

import { h } from './dom.js';
import { t } from './language.js';

/** `bad` is a cause, `warn` a consequence. Each tone has its own shape, so colour is never needed.
 * @typedef {'ok' | 'warn' | 'bad' | 'busy' | 'idle' | 'off'} Tone */
/** @typedef {[Tone, string]} State */

const DISC = 'M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1z';
const RING = `${DISC}M8 2.6a5.4 5.4 0 1 1 0 10.8A5.4 5.4 0 0 1 8 2.6z`;
const SHAPES = {
  ok: `${DISC}M4 8.4l1.2-1.2 1.7 1.7 3.9-3.9L12 6.2l-5.1 5.1z`,
  warn: 'M8 1l7.6 13.6H.4zM7.2 5.6v4.8h1.6V5.6zM7.2 11.4V13h1.6v-1.6z',
  bad: 'M5 1h6l4 4v6l-4 4H5l-4-4V5zM5.7 4.5L4.5 5.7 6.8 8l-2.3 2.3 1.2 1.2L8 9.2l2.3 2.3 1.2-1.2L9.2 8l2.3-2.3-1.2-1.2L8 6.8z',
  busy: `${RING}M8 4a4 4 0 0 1 0 8z`,
  idle: RING,
  off: 'M4 7.2h8v1.6H4z',
};

/** @param {Tone} tone @param {string} [label] its meaning, if no text stands beside it */
export const icon = (tone, label) =>
  h(`svg.icon.${tone}`, { viewBox: '0 0 16 16', ...(label ? { role: 'img', 'aria-label': label } : { 'aria-hidden': 'true' }) },
    h('path', { d: SHAPES[tone] }));

/** @param {State} state */
export const mark = ([tone, text]) => h(`span.mark.${tone}`, {}, icon(tone), text);

/** What happened longer ago than this is drawn in grey. */
export const RECENT_MS = 3600e3;

/** The samples of an hour are 30 s apart. */
export const SAMPLES = 120;

/** @param {[number, number][]} points position from 0 to `SAMPLES`, and value @param {number} [top] */
export function sparkline(points, top = Math.max(1, ...points.map(([, value]) => value)) * 1.15) {
  /** @type {string[][]} */
  const runs = [];
  let previous = -Infinity;
  for (const [x, value] of points) {
    if (x - previous > 2.5) runs.push([]);
    runs.at(-1)?.push(`${x.toFixed(1)} ${(23 - (22 * value) / top).toFixed(1)}`);
    previous = x;
  }
  const area = runs.map((run) => `M${run[0]?.split(' ')[0]} 24L${run.join('L')}V24z`).join('');
  return h('svg.spark', { viewBox: `0 0 ${SAMPLES} 24`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    h('path.area', { d: area }), h('path.line', { d: runs.map((run) => `M${run.join('L')}h.1`).join('') }));
}

/** Opens the dialog for a command. Viewers and stale data get no button.
 * @param {Scene} scene @param {import('./language.js').Key} label @param {Command} command @param {string} [object] */
export function commandButton(scene, label, command, object) {
  if (!scene.operator || scene.stale) return null;
  const json = JSON.stringify(command);
  return h('button.command', { type: 'button', 'data-key': object, 'data-command': json, 'aria-label': object && `${t(label)}: ${object}` }, `${t(label)}…`);
}

/** @param {string} id @param {import('./dom.js').Child} heading @param {import('./dom.js').Child[]} content */
export const panel = (id, heading, ...content) =>
  h('section.panel', { id, 'data-key': id }, h('div.heading', {}, heading), ...content);
