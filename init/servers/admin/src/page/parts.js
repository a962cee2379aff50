// The parts of a node and of a group that the pair's picture and the table both show.

import { memberState, nodeState, reportOf, stateOf } from './cluster.js';
import { h } from './dom.js';
import { age, bytes, t, word } from './language.js';
import { SAMPLES, commandButton, icon, mark, sparkline } from './marks.js';

/** @param {Scene} scene @param {Api.Node} node */
export function nodeHeading(scene, node) {
  const { name } = node;
  const own = name === scene.status.node;
  const report = reportOf(scene, node);
  const uptime = own ? scene.status.uptime_ms : report && report.uptime_ms + report.age_ms;
  const silence = node.role === 'dead' && node.silent_ms !== null && t('silent', age(node.silent_ms));
  const held = node.standby || node.quarantined;
  return h('div.title', {},
    h('h3', {}, name), mark(nodeState(node)),
    (held || node.role !== 'dead') && commandButton(scene, held ? 'online' : 'standby', { name: 'standby', node: name, on: !held }, name),
    h('p.soft', {}, [silence, uptime && t('uptime', age(uptime)), scene.addresses[name]?.[0], own && t('thisNode')].filter(Boolean).join(' · ')));
}

/** @param {Scene} scene @param {Api.Node} node @param {('cpu' | 'memory' | 'network' | 'disk')[]} measures */
export function load(scene, node, measures) {
  const newest = reportOf(scene, node)?.load;
  const samples = scene.history.nodes[node.name] ?? [];
  return h('div.load', {}, measures.map((measure) => {
    const percent = measure === 'cpu' || measure === 'memory';
    /** @type {[number, number][]} */
    const points = samples.map((sample) => [Math.min(SAMPLES, SAMPLES - Math.round((scene.nowMs - sample.time_ms) / 30e3)), sample[measure]]);
    return h('div', {},
      h('span.soft', {}, t(measure)), ' ',
      h('b', {}, !newest ? '–' : percent ? `${newest[measure]} %` : `${bytes(newest[measure])}/s`),
      sparkline(points.filter(([x]) => x >= 0), percent ? 100 : undefined));
  }));
}

/** What is special about a group. @param {Scene} scene @param {Api.Group} group @param {Api.Node} [node] */
export function groupRemarks(scene, group, node) {
  const failures = node && (node.name === scene.status.node ? group.failures : reportOf(scene, node)?.failures[group.name]);
  return h('span.remarks', {},
    group.clones !== null && h('span.soft', {}, t('clone', group.nodes.length, group.clones)),
    group.promotes && h('span.soft', {}, t('promotes', group.promotes)),
    !group.managed && mark(['warn', t('unmanaged')]),
    !!failures && mark(['warn', t('failures', failures)]));
}

/** The members of a group, with their states on a node. @param {Scene} scene @param {Api.Group} group @param {Api.Node} [node] */
export const tree = (scene, group, node) => h('ul.tree', {}, group.members.map((member) => {
  const info = scene.members[member.name];
  const [tone, text] = stateOf('state', node ? memberState(scene, group, member, node) : 'stopped');
  const detail = info && (info.kind === 'service' && /^\d+$/.test(info.detail) ? `:${info.detail}` : info.detail);
  return h('li', {},
    h('span', {}, icon(tone), member.name),
    h('span.soft', {}, info && `${word('kind', info.kind)} ${detail}`),
    h(`span.state.${tone}`, {}, text));
}));
