// Invented clusters, as the API would describe them.

/** @typedef {{overview: Api.Overview, events: Api.Event[], history: Api.History}} Cluster */

const NOW = Date.UTC(2027, 2, 9, 10, 42, 17);
const PATHS = ['public', 'crossover', 'serial'];

/** A curve that differs for each seed. @param {number} seed @param {number} at */
const wave = (seed, at) => 1 + 0.3 * Math.sin(at / 9 + seed) + 0.15 * Math.sin(at * at * 0.37 + seed * 5);

/** @param {string} name @param {string[]} nodes @param {string[]} members @param {Partial<Api.Group>} more @returns {Api.Group} */
function group(name, nodes, members, more = {}) {
  const state = nodes.includes('node2') ? 'started' : 'stopped';
  return {
    name, nodes, state, managed: true, clones: null, holder: more.clones ? null : nodes[0] ?? null, promotes: null, stuck_on: null, failures: 0,
    placement: { planned: nodes, holders: nodes, banned: [] }, members: members.map((name) => ({ name, state })), ...more,
  };
}

/** @param {boolean} mounted @param {string} copy @returns {Api.Volume} */
const spool = (mounted, copy) => ({
  name: 'spool', kind: 'mirrored', copy, size: 64 * 2 ** 30, frozen: false, mounted, diverged: false, contested: false,
  differing: 0, resync: null, problem: null, used_percent: mounted ? 37 : null,
});

/** The group `mail` fails over from node1 to node2. @param {number} zero @returns {Api.Failover} */
function failover(zero) {
  /** @type {[number, string, string, string, string, string][]} */
  const story = [
    [41, 'warn', 'carrier-lost', 'crossover', '', 'path crossover has no carrier'],
    [452, 'warn', 'path-down', 'public', 'node1', 'path public to node1 is down'],
    [466, 'warn', 'path-down', 'serial', 'node1', 'path serial to node1 is down'],
    [603, 'alert', 'node-dead', '', 'node1', 'node1 is dead: no heartbeat for 603 ms on any path'],
    [655, 'warn', 'failover', 'mail', 'node1', 'starting mail: failover from node1'],
    [1190, 'info', 'member-started', 'spool', '', 'spool started'],
    [1610, 'info', 'member-started', 'imap', '', 'imap started'],
    [1634, 'info', 'member-started', 'mail-ip', '', 'mail-ip started'],
    [1634, 'info', 'group-started', 'mail', '', 'mail started in 979 ms'],
  ];
  const events = story.map(([ms, level, kind, subject, peer, text], seq) =>
    ({ node: 'node2', boot: zero.toString(16), seq, time_ms: zero + ms, level, kind, subject, peer, text }));
  return { group: 'mail', from: 'node1', to: 'node2', time_ms: zero, duration_ms: 1634, events };
}

/** A cluster as node2 sees it. @param {{size?: number, dead?: boolean}} options `dead`: node1 died 5 minutes ago. @returns {Cluster} */
export function cluster({ size = 2, dead = false } = {}) {
  const names = Array.from({ length: size }, (_, at) => `node${at + 1}`);
  const isDead = (/** @type {string} */ name) => dead && name === 'node1';
  const alive = names.filter((name) => !isDead(name));
  const groups = [group('www', ['node2'], ['www-ip']), group('mail', [dead ? 'node2' : 'node1'], ['spool', 'imap', 'mail-ip'])];
  if (size > 2) {
    groups.push(group('cache', alive, ['redis'], { clones: size }), group('primary', ['node3'], ['redis-role'], { promotes: 'cache' }));
    groups.push(...names.filter((_, at) => at % 7 === 4).map((name, at) => group(`queue${at + 1}`, [name], [`worker${at + 1}`])));
  }
  /** @type {Api.Server[]} */
  const servers = [11, 12, 13].map((host) => ({ address: `10.8.0.${host}:80`, state: 'up', emergency: false, weight: 1, connections: 200 + ((host * 37) % 50), reason: '' }));
  const samples = (/** @type {string} */ name, /** @type {number} */ seed) => Array.from({ length: isDead(name) ? 110 : 120 }, (_, at) => ({
    time_ms: NOW - (119 - at) * 30e3, cpu: Math.round(24 * wave(seed, at)), memory: 31 + seed,
    network: Math.round(4e6 * wave(seed + 2, at)), disk: Math.round(9e5 * wave(seed + 4, at)),
  }));
  const history = {
    nodes: Object.fromEntries(names.map((name, at) => [name, samples(name, at)])),
    servers: Object.fromEntries(servers.map(({ address }, seed) => [`web ${address}`, Array.from({ length: 120 }, (_, at) => Math.round(200 * wave(seed, at)))])),
  };
  const failovers = [...(dead ? [failover(NOW - 310e3)] : []), failover(NOW - 3.2 * 86400e3)];
  return {
    history,
    events: [...failovers].reverse().flatMap(({ events }) => events),
    overview: {
      user: 'akiko', operator: true, failovers,
      addresses: Object.fromEntries(names.map((name, at) => [name, [`198.51.100.${at + 11}`]])),
      members: {
        'www-ip': { kind: 'vip', detail: '198.51.100.80' }, 'mail-ip': { kind: 'vip', detail: '198.51.100.93' }, spool: { kind: 'volume', detail: '' },
        imap: { kind: 'service', detail: '993' }, redis: { kind: 'service', detail: '6379' }, 'redis-role': { kind: 'role', detail: '' },
      },
      candidates: Object.fromEntries(groups.map(({ name }) => [name, name === 'mail' ? names.slice(0, 2) : names])),
      reports: Object.fromEntries(names.map((name) => [name, {
        age_ms: isDead(name) ? 310e3 : 400, uptime_ms: 3.1 * 86400e3, members: {}, failures: {},
        volumes: name === 'node1' ? [spool(true, 'in-sync')] : [], load: history.nodes[name]?.at(-1) ?? null,
      }])),
      status: {
        cluster: 'office', node: 'node2', release: '0.2.0', uptime_ms: 58 * 86400e3, file: '5be09a41c7d2f318', health: dead ? 'degraded' : 'healthy',
        concerns: dead ? ['node1 is dead', 'the replica of spool on node2 is the only current one'] : [], notes: [],
        view: { epoch: 7, members: alive }, reachable: true, witness: null, watchdog: { timeout_ms: 3000 }, maintenance: false,
        clock: { time_ms: NOW, synchronized: true }, certificate_days: 790, groups,
        volumes: [spool(dead, dead ? 'alone' : 'in-sync')],
        balancers: [{ name: 'web', proxy: false, address: '198.51.100.80:80', method: 'tcp, nat, wlc', servers }],
        nodes: names.map((name) => ({
          name, role: isDead(name) ? 'dead' : 'active', standby: false, quarantined: false, quarantine_waived: false, health: 'green',
          silent_ms: isDead(name) ? 310e3 : 20, placement: { reachable: true }, table: { connections: 682, complete: true },
          paths: PATHS.slice(0, name === 'node2' ? 0 : size > 2 ? 2 : 3).map((path) => ({ name: path, state: isDead(name) ? 'down' : 'up' })),
        })),
      },
    },
  };
}
