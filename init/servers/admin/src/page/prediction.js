// What a command would do: from the node's simulation, or for a drain from the status.

import { request } from './client.js';
import { h } from './dom.js';
import { english, keyOf, language, list, rich, t } from './language.js';
import { icon } from './marks.js';

/** @param {import('./marks.js').Tone} tone @param {import('./dom.js').Child[]} text */
export const remark = (tone, ...text) => h('p.remark', {}, icon(tone), h('span', {}, ...text));

/** @param {Command} command @returns {Promise<Api.Prediction>} */
export async function simulate(command) {
  /** @param {string} event @param {string} value */
  const ask = (event, value) => request('simulate', { query: { event, value } });
  switch (command.name) {
    case 'move': return ask('move', `${command.group}=${command.node}`);
    case 'standby': return ask(command.on ? 'standby' : 'online', command.node);
    case 'maintenance': return ask('maintenance', command.on ? 'on' : 'off');
    case 'drain': return { refused: null, steps: [] };
  }
}

/** @param {string} address */
const withoutPort = (address) => /^(?:([\d.]+)|\[(.+)\]):\d+$/.exec(address)?.slice(1).join('') ?? address;

/** The servers that remain in each balancer that has this one. @param {Scene} scene @param {string} address @param {boolean} on */
function afterDrain(scene, address, on) {
  // An address without a port stands for all ports.
  const isMeant = (/** @type {Api.Server} */ server) => [server.address, withoutPort(server.address)].includes(address);
  const affected = (scene.status.balancers ?? []).filter((balancer) => balancer.servers.some(isMeant));
  return [...affected.map(({ name, servers }) => {
    const remain = servers.filter((server) => !server.emergency && server.weight > 0 && (isMeant(server) ? !on : server.state === 'up'));
    const spare = servers.find((server) => server.emergency);
    if (remain.length) return remark('ok', rich('remain', name, list(remain.map((server) => server.address), 8)));
    return spare ? remark('warn', rich('onlyEmergency', name, spare.address)) : remark('bad', rich('noneRemain', name));
  }), remark('idle', on ? t('keepsConnections') : t('ifHealthy', address)),
  !on && withoutPort(address) !== address && remark('idle', t('wholeServer'), ' ', h('code', {}, `kodo balancer enable ${withoutPort(address)}`))];
}

/** @param {Scene} scene @param {Command} command @param {Api.Prediction} prediction */
export function effects(scene, command, { refused, steps }) {
  if (refused !== null) return [remark('bad', t('wouldRefuse'), ' ', english(refused))];
  if (command.name === 'drain') return afterDrain(scene, command.server, command.on);
  const untouched = scene.status.groups.map((group) => group.name).filter((name) => !steps.some((step) => step.group === name));
  return [
    steps.length === 0 ? remark('ok', t('noSteps')) : h('ol', {}, steps.map(({ action, group, node, text }) => {
      const key = keyOf('step', action);
      const plain = action === 'start' || action === 'stop';
      if (!key || (!plain && language() === 'en')) return h('li', {}, icon(action === 'down' ? 'bad' : 'warn'), english(text));
      return h('li', {}, !plain && icon(action === 'down' ? 'bad' : 'warn'), rich(key, group, node), h('p.soft', {}, english(text)));
    })),
    steps.length > 0 && untouched.length > 0 && remark('ok', t('untouched', list(untouched, 8))),
    command.name === 'maintenance' && command.on && remark('warn', t('noFailovers')),
  ];
}
