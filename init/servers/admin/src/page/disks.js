// The disks of each node, with their partitions and health.

import { reportOf } from './cluster.js';
import { h } from './dom.js';
import { bytes, english, t } from './language.js';
import { mark, panel } from './marks.js';

/** @param {Scene} scene @param {Api.Disk} disk @returns {import('./marks.js').State} */
function diskState(scene, disk) {
  if (disk.error) return ['bad', t('diskUnreadable')];
  if (disk.progress !== null) return ['busy', t('diskWriting', disk.progress)];
  const isFailing = scene.status.problems?.some(({ reason, cause, subject }) => (cause ?? reason) === 'disk-health' && subject === disk.serial);
  if (isFailing) return ['bad', t('diskFailing')];
  return disk.health ? ['ok', t('diskHealthy')] : ['off', t('diskNoSmart')];
}

/** The image's own partitions are shown as one. @param {Api.Disk} disk */
function contents(disk) {
  const names = disk.partitions.map(({ name, volume, content }) => volume ?? (name.startsWith('kodo-') ? 'kodo' : name || content));
  return [...new Set(names)].join(', ') || disk.content;
}

/** @param {Scene} scene */
export function disks(scene) {
  const nodes = scene.status.nodes.map((node) => ({ name: node.name, all: reportOf(scene, node)?.disks ?? [] })).filter(({ all }) => all.length > 0);
  return nodes.length > 0 && panel('disks', h('h2', {}, t('disks')), nodes.map(({ name, all }) => h('div.volume', {},
    h('p', {}, h('b', {}, name)),
    h('ul', {}, all.map((disk) => h('li.disk', {},
      h('p', {}, disk.serial, mark(diskState(scene, disk)), disk.has_running_image && t('diskBoots')),
      h('p.soft', {}, [disk.model, bytes(disk.size)].filter(Boolean).join(' · '), english(contents(disk)))))))));
}
