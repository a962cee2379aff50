// A cluster of any size: a table of groups by nodes, and a tile for each node.

import { holders, moveTargets, placeOf, stateOf } from './cluster.js';
import { h } from './dom.js';
import { list, t } from './language.js';
import { commandButton, icon, mark, panel } from './marks.js';
import { groupRemarks, load, nodeHeading, tree } from './parts.js';

/** With more nodes than this, their names stand upright. */
const WIDE_COLUMNS = 6;

/** @param {Scene} scene @param {Api.Group} group */
function row(scene, group) {
  const { nodes } = scene.status;
  const holder = nodes.find((node) => node.name === holders(group)[0]);
  const [target] = moveTargets(scene, group);
  return h('tr', { 'data-key': group.name },
    h('th', { scope: 'row' }, h('div.group', {},
      h('details', {},
        h('summary', {}, h('b', {}, group.name), ' ',
          group.nodes.length ? h('span.soft', {}, group.clones === null && list(group.nodes)) : mark(stateOf('state', holder ? placeOf(scene, group, holder) : 'stopped')),
          ' ', groupRemarks(scene, group, holder)),
        tree(scene, group, holder)),
      target && commandButton(scene, 'move', { name: 'move', group: group.name, node: target, choose: true }, group.name))),
    nodes.map((node) => {
      const place = placeOf(scene, group, node);
      const [tone, text] = stateOf('state', place);
      return h(`td.${tone}`, { title: `${node.name}: ${text}` }, place === 'excluded' ? h('span.hidden', {}, text) : icon(tone, text));
    }));
}

/** @param {Scene} scene */
export function matrix(scene) {
  const { nodes, groups } = scene.status;
  const legend = ['started', 'starting', 'ready', 'unavailable'].map((place) => mark(stateOf('state', place)));
  return panel('groups', [h('h2', {}, t('groups')), h('span.legend', {}, legend)],
    h('div.scroll', { tabindex: 0, role: 'group', 'aria-label': t('groups') },
      h(`table.matrix.${nodes.length > WIDE_COLUMNS ? 'dense' : ''}`, {},
        h('thead', {}, h('tr', {},
          h('th', { scope: 'col' }, h('span.hidden', {}, t('groups'))),
          nodes.map((node) => h('th', { scope: 'col' }, h(`span.column.${node.role === 'dead' ? 'bad' : ''}`, {}, node.name))))),
        h('tbody', {}, groups.map((group) => row(scene, group))))));
}

/** @param {Scene} scene */
export const tiles = (scene) => panel('nodes', h('h2', {}, t('nodes')),
  h('div.tiles', {}, scene.status.nodes.map((node) =>
    h(`div.node.${node.role === 'dead' ? 'dead' : ''}`, { 'data-key': node.name, 'data-node': node.name },
      nodeHeading(scene, node),
      h('p.paths', {}, node.paths.map((path) => {
        const [tone, text] = stateOf('path', path.state);
        return h('span', {}, icon(tone, text), path.name);
      })),
      load(scene, node, ['cpu', 'memory'])))));
