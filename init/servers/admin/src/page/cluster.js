// Derives the state of nodes, groups and volumes from the overview.

import { t, word } from './language.js';

/** @typedef {import('./marks.js').State} State */
/** @typedef {import('./marks.js').Tone} Tone */

/** A peer's report that is older than this no longer tells the present. */
const REPORT_LIFE_MS = 30e3;

/** @type {Record<string, Tone>} */
const TONES = { started: 'ok', starting: 'busy', stopping: 'busy', blocked: 'bad', ready: 'idle', stopped: 'idle', up: 'ok', 'one-way': 'warn', down: 'bad' };

/** @param {'state' | 'path' | 'server'} family @param {string} value @returns {State} */
export const stateOf = (family, value) => [TONES[value] ?? 'off', word(family, value)];

/** @param {Api.Node} node */
export const isMember = (node) => node.role === 'active' || node.role === 'standby';

/** @param {Api.Node} node @returns {State} */
export function nodeState(node) {
  if (node.role === 'dead' || node.role === 'refused') return ['bad', word('node', node.role)];
  if (!isMember(node)) return ['busy', word('node', node.role)];
  if (node.standby) return ['warn', t('onStandby')];
  if (node.quarantined) return ['warn', t('quarantined')];
  return node.health === 'red' ? ['warn', t('unhealthy')] : ['ok', word('node', node.role)];
}

/** The report of a node, if it is alive and the report is recent. @param {Scene} scene @param {Api.Node} node */
export function reportOf(scene, node) {
  const report = scene.reports[node.name];
  return report && node.role !== 'dead' && report.age_ms < REPORT_LIFE_MS ? report : undefined;
}

/** The nodes that run or start a group. @param {Api.Group} group */
export const holders = (group) =>
  [...new Set([...group.nodes, ...(group.holder ? [group.holder] : group.placement?.holders ?? [])])];

/** What a group does on a node, or whether it could run there.
 * @param {Scene} scene @param {Api.Group} group @param {Api.Node} node */
export function placeOf(scene, group, node) {
  const { name } = node;
  if (group.stuck_on === name) return 'blocked';
  if (node.role !== 'dead') {
    if (name === scene.status.node && ['starting', 'stopping'].includes(group.state)) return group.state;
    if (group.nodes.includes(name)) return 'started';
    if (holders(group).includes(name)) {
      if (scene.status.maintenance || !group.managed) return 'stopped';
      return group.placement?.planned.includes(name) === false ? 'stopping' : 'starting';
    }
  }
  if (scene.candidates[group.name]?.includes(name) === false) return 'excluded';
  const clone = scene.status.groups.find((other) => other.name === group.promotes);
  const barred = node.standby || (node.quarantined && !node.quarantine_waived) || group.placement?.banned.includes(name);
  return isMember(node) && !barred && clone?.nodes.includes(name) !== false ? 'ready' : 'unavailable';
}

/** @param {string} place */
export const isOccupied = (place) => !['ready', 'unavailable', 'excluded'].includes(place);

/** @param {Scene} scene @param {Api.Group} group */
export const moveTargets = (scene, group) =>
  (group.clones === null ? scene.status.nodes : []).filter((node) => placeOf(scene, group, node) === 'ready').map((node) => node.name);

/** @param {Scene} scene @param {Api.Group} group @param {Api.Member} member @param {Api.Node} node */
export function memberState(scene, group, member, node) {
  if (node.name === scene.status.node) return member.state;
  const runs = group.nodes.includes(node.name);
  const report = reportOf(scene, node);
  // Heartbeats are newer than reports: a group that runs has no stopped member.
  return report?.members[member.name] ?? (runs ? 'started' : report ? 'stopped' : 'unknown');
}

/** Each volume with its replicas. A silent node's replica is the last one that it reported. @param {Scene} scene */
export function volumesOf(scene) {
  /** @type {Map<string, {node: Api.Node, volume: Api.Volume, current: boolean}[]>} */
  const all = new Map();
  for (const node of scene.status.nodes) {
    const own = node.name === scene.status.node;
    for (const volume of own ? scene.status.volumes : scene.reports[node.name]?.volumes ?? []) {
      all.set(volume.name, [...(all.get(volume.name) ?? []), { node, volume, current: own || !!reportOf(scene, node) }]);
    }
  }
  return [...all].map(([name, replicas]) => {
    const states = replicas.filter((replica) => replica.current).map((replica) => replicaState(replica.volume));
    const worst = ['bad', 'busy', 'warn', 'ok'].flatMap((tone) => states.filter((state) => state[0] === tone))[0];
    return { name, replicas, state: worst ?? /** @type {State} */ (['off', t('unknown')]) };
  });
}

/** @param {Api.Volume} volume @returns {State} */
export function replicaState(volume) {
  if (volume.diverged) return ['bad', t('diverged')];
  if ((volume.frozen || volume.stalled) && volume.mounted) return ['bad', t('paused')];
  if (volume.resync) return ['busy', t('resync', volume.resync.done)];
  if (volume.contested || (volume.copy === 'in-sync' && volume.differing > 0)) return ['warn', t('differs')];
  return [volume.copy === 'in-sync' ? 'ok' : volume.copy === 'unusable' ? 'bad' : 'warn', word('copy', volume.copy)];
}
