// A table of servers for each balancer and each route of a proxy.

import { stateOf } from './cluster.js';
import { h } from './dom.js';
import { english, t } from './language.js';
import { SAMPLES, commandButton, icon, panel, sparkline } from './marks.js';

/** @param {Scene} scene @param {Api.Balancer} balancer @param {Api.Server} server @param {boolean} commands */
function row(scene, balancer, server, commands) {
  const { address, state } = server;
  const [tone, text] = stateOf('server', state);
  const history = scene.history.servers[`${balancer.name} ${address}`] ?? [];
  const on = state !== 'drained';
  return h('tr', { 'data-key': address },
    h('th', { scope: 'row' }, h('span.address', {}, icon(tone, state === 'up' ? text : undefined), address),
      (state !== 'up' || server.emergency) && h('p.soft', {},
        server.emergency && `${t('emergency')} · `, h(`span.${tone}`, {}, text), server.reason && [': ', english(server.reason)])),
    h('td', {}, String(server.weight)),
    h('td.trend', {}, sparkline(history.map((value, at) => [SAMPLES + 1 - history.length + at, value]))),
    h('td', {}, String(server.connections)),
    commands && h('td', {}, !server.emergency && commandButton(scene, on ? 'drain' : 'resume', { name: 'drain', server: address, on }, address)));
}

/** @param {Scene} scene */
export const balancers = (scene) => (scene.status.balancers ?? []).map((balancer, index) => {
  const commands = scene.operator && !scene.stale;
  return panel(`balancer${index}`,
    [h('h2', {}, t(balancer.proxy ? 'proxy' : 'balancer', balancer.name)), h('span.soft', {}, `${balancer.address} · ${balancer.method}`)],
    h('table.servers', {},
      h('thead', {}, h('tr', {},
        h('th', {}, t('server')), h('th', {}, t('weight')), h('th.trend', {}, t('lastHour')), h('th', {}, t('connections')),
        commands && h('th', {}, h('span.hidden', {}, t('command'))))),
      h('tbody', {}, balancer.servers.map((server) => row(scene, balancer, server, commands)))));
});
