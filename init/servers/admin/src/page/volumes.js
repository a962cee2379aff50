// The volumes, each with its usage and the state of its replicas.

import { replicaState, volumesOf } from './cluster.js';
import { h } from './dom.js';
import { bytes, english, t, word } from './language.js';
import { mark, panel } from './marks.js';

/** @param {Scene} scene */
export function volumes(scene) {
  const all = volumesOf(scene);
  return all.length > 0 && panel('volumes', h('h2', {}, t('volumes')), all.map(({ name, replicas }) => {
    const mounted = replicas.find(({ volume, current }) => current && volume.mounted);
    const volume = (mounted ?? replicas[0])?.volume;
    const used = mounted?.volume.used_percent;
    return h('div.volume', {},
      h('p', {}, h('b', {}, name), volume && h('span.soft', {}, `${word('volume', volume.kind)} · ${bytes(volume.size)}`),
        typeof used === 'number' && h('span.usage.soft', {}, t('used', used),
          h('svg', { 'aria-hidden': 'true' }, h('rect.area', { width: '100%', height: 6 }), h('rect', { width: `${used}%`, height: 6 })))),
      h('ul', {}, replicas.map(({ node, volume, current }) => h('li', {},
        node.name, mark(current ? replicaState(volume) : ['off', t('unknown')]),
        current && volume.mounted && h('span.soft', {}, t('mounted')),
        current && volume.problem && english(volume.problem)))));
  }));
}
