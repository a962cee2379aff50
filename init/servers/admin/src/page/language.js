// The chosen language, and texts, times and quantities in it.

import { h } from './dom.js';
import { WORDS } from './words.js';

/** @typedef {keyof typeof WORDS} Key */

const CHOICE = 'kodo-language';
let japanese = (localStorage.getItem(CHOICE) ?? navigator.language).startsWith('ja');

export const language = () => (japanese ? 'ja' : 'en');

export function switchLanguage() {
  japanese = !japanese;
  localStorage.setItem(CHOICE, language());
}

/** Literal parts at even positions, arguments at odd ones. @param {Key} key @param {(string | number)[]} values */
const parts = (key, values) =>
  WORDS[key][japanese ? 1 : 0].split(/\{(\d)\}/).map((part, at) => (at % 2 ? String(values[Number(part)] ?? '') : part));

/** @param {Key} key @param {(string | number)[]} values */
export const t = (key, ...values) => parts(key, values).join('');

/** A text with its arguments in bold. @param {Key} key @param {string[]} values */
export const rich = (key, ...values) => parts(key, values).map((part, at) => (at % 2 ? h('b', {}, part) : part));

/** The key for a word of the API, unless only a newer node knows it. @param {string} family @param {string} value */
export function keyOf(family, value) {
  const key = `${family}-${value}`;
  return key in WORDS ? /** @type {Key} */ (key) : undefined;
}

/** @param {string} family @param {string} value */
export const word = (family, value) => t(keyOf(family, value) ?? 'unknown');

/** A sentence of the node, which is always English. @param {string} text */
export const english = (text) =>
  h('span', { lang: 'en' }, text.split(/`([^`]+)`/).map((part, at) => (at % 2 ? h('code', {}, part) : part)));

/** @param {string[]} names */
export function list(names, most = 4) {
  const shown = names.length > most ? [...names.slice(0, most - 1), t('more', names.length - most + 1)] : names;
  return shown.join(japanese ? '、' : ', ');
}

/** @param {number} ms */
export function duration(ms) {
  /** @type {[number, string, string][]} */
  const units = [[86400e3, 'days', '日'], [3600e3, 'h', '時間'], [60e3, 'min', '分']];
  const [size, en, ja] = units.find(([size]) => ms >= 2 * size) ?? (ms < 1000 ? [1, 'ms', 'ミリ秒'] : [1000, 's', '秒']);
  const amount = size === 1000 && ms < 10e3 ? Math.round(ms / 100) / 10 : Math.floor(ms / size);
  return `${amount} ${japanese ? ja : en}`;
}

/** A duration that grows while it is shown, in whole seconds. @param {number} ms */
export const age = (ms) => duration(Math.max(1000, ms - (ms % 1000)));

/** @param {number} count */
export function bytes(count) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(count, 1)) / 10));
  const amount = count / 1024 ** power;
  return `${amount.toFixed(power && amount < 10 ? 1 : 0)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

/** A formatter for the browser's time zone. @param {Intl.DateTimeFormatOptions} options */
function formatter(options) {
  const formats = { en: new Intl.DateTimeFormat('en-GB', options), ja: new Intl.DateTimeFormat('ja', options) };
  return (/** @type {number} */ ms) => formats[language()].format(ms);
}

export const time = formatter({ hour: '2-digit', minute: '2-digit', second: '2-digit' });
export const zonedTime = formatter({ hour: '2-digit', minute: '2-digit', second: '2-digit', timeZoneName: 'short' });
export const day = formatter({ dateStyle: 'long' });
