// A cluster of two: the clients' network, both nodes with their groups, and the cables between them.

import { isOccupied, placeOf, stateOf, volumesOf } from './cluster.js';
import { h } from './dom.js';
import { t } from './language.js';
import { commandButton, icon, mark } from './marks.js';
import { groupRemarks, load, nodeHeading, tree } from './parts.js';

/** @param {Scene} scene @param {Api.Group} group @param {Api.Node} node */
function slot(scene, group, node) {
  const place = placeOf(scene, group, node);
  const [tone, text] = stateOf('state', place);
  const occupied = isOccupied(place);
  return h(occupied ? 'div.slot' : 'div.slot.empty', { 'data-key': group.name, 'data-group': group.name, 'data-place': place },
    h('div.name', {}, h('b', {}, icon(tone), group.name), h(`span.${tone}`, {}, text), groupRemarks(scene, group, node)),
    occupied && tree(scene, group, node),
    place === 'ready' && group.clones === null &&
      commandButton(scene, 'moveHere', { name: 'move', group: group.name, node: node.name }, `${group.name} → ${node.name}`));
}

/** The cable to the clients, with the VIPs that the node answers for. @param {Scene} scene @param {Api.Node} node */
function uplink(scene, node) {
  const reaches = node.name === scene.status.node ? scene.status.reachable : node.placement?.reachable !== false;
  const tone = node.role === 'dead' ? 'off' : reaches ? 'ok' : 'bad';
  const vips = scene.status.groups.filter((group) => placeOf(scene, group, node) === 'started').flatMap((group) =>
    group.members.map((member) => scene.members[member.name]).map((info) => info?.kind === 'vip' && h('span.vip', {}, `${group.name} ${info.detail}`)));
  return h(`div.uplink.${tone}`, {}, tone === 'bad' && mark(['bad', t('unreachable')]), vips);
}

/** @param {Scene} scene */
function cables(scene) {
  const { nodes } = scene.status;
  const tables = nodes.flatMap((node) => node.table ?? []);
  const complete = tables.length === 2 && tables.every((table) => table.complete) && nodes.every((node) => node.role !== 'dead');
  /** @param {string} name @param {import('./marks.js').State} state */
  const flow = (name, state) => h('li.flow', {}, h('span', {}, name), mark(state));
  return h('ul.cables', {},
    nodes.flatMap((node) => node.paths).map((path) => {
      const state = stateOf('path', path.state);
      return h(`li.cable.${state[0]}`, {}, h('span', {}, path.name), mark(state));
    }),
    tables.length > 0 && flow(t('table'), complete
      ? ['ok', t('tableComplete', Math.min(...tables.map((table) => table.connections)))]
      : ['warn', t('tableIncomplete')]),
    volumesOf(scene).map((volume) => flow(volume.name, volume.state)));
}

/** @param {Scene} scene */
export function pair(scene) {
  const { nodes, groups } = scene.status;
  return h('section.panel', { id: 'pair' },
    h('h2.hidden', {}, t('nodes')),
    h('p.clients', {}, t('clients')),
    h('div.pair', { style: `--rows: ${groups.length + 2};` },
      nodes.map((node, side) => [
        h(`div.side${side}`, {}, uplink(scene, node)),
        h(`div.node.side${side}.${node.role === 'dead' ? 'dead' : ''}`, { 'data-key': node.name, 'data-node': node.name },
          nodeHeading(scene, node),
          groups.map((group) => slot(scene, group, node)),
          h('div.hour', {}, h('p.soft', {}, t('lastHour')), load(scene, node, ['cpu', 'memory', 'network', 'disk']))),
      ]),
      cables(scene)));
}
