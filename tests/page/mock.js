// A node's HTTP server on the loopback: the real page and content policy, and invented answers.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, readdirSync } from 'node:fs';
import { createServer } from 'node:http';
import { extname } from 'node:path';
import { json } from 'node:stream/consumers';

const SOURCES = new URL('../../init/servers/admin/src/', import.meta.url);
const PAGE = new URL('page/', SOURCES);
/** @type {Record<string, string>} */
const TYPES = { '.html': 'text/html', '.css': 'text/css', '.js': 'text/javascript' };

export const TOKEN = 'token-of-the-test';

function contentPolicy() {
  const sources = readdirSync(SOURCES, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.rs'));
  const code = sources.map((name) => readFileSync(new URL(name, SOURCES), 'utf8')).join();
  const policy = /"(default-src [^"]+script-src[^"]+)"/.exec(code)?.[1];
  assert(policy, 'init/servers/admin/src has no string that begins with default-src');
  return policy.replace(/\\\n\s*/g, '');
}

/** Tests may change the fields of the result while it serves. @param {import('./clusters.js').Cluster} cluster */
export async function serve(cluster) {
  const policy = contentPolicy();
  const server = createServer(async (request, response) => {
    const url = new URL(request.url ?? '', node.url);
    /** @param {number} status @param {unknown} body */
    const answer = (status, body) => void response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
    const file = url.pathname.slice(1) || 'index.html';
    if (readdirSync(PAGE).includes(file)) {
      response.writeHead(200, { 'content-type': `${TYPES[extname(file)]}; charset=utf-8`, 'content-security-policy': policy });
      return void response.end(readFileSync(new URL(file, PAGE)));
    }
    if (node.hangs) await once(server, 'resume');
    if (request.headers.authorization !== `Bearer ${TOKEN}`) return answer(401, { error: 'unknown token', hint: '' });
    if (request.method === 'POST') {
      node.commands.push([url.pathname, await json(request)]);
      return node.refusal ? answer(409, { error: node.refusal, hint: 'try later' }) : answer(200, { nodes: 2, of: 2, warning: '' });
    }
    switch (url.pathname) {
      case '/v1/overview': return answer(200, node.cluster.overview);
      case '/v1/events': return answer(200, { events: node.cluster.events });
      case '/v1/history': return answer(200, node.cluster.history);
      case '/v1/simulate':
        node.simulations.push([...url.searchParams.values()].join(' '));
        return answer(200, node.prediction);
      default: return answer(404, { error: 'no such endpoint', hint: '' });
    }
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const node = {
    url: `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}/`,
    cluster,
    hangs: false,
    refusal: '',
    /** @type {Api.Prediction} */
    prediction: { refused: null, steps: [
      { action: 'stop', group: 'mail', node: 'node1', text: 'node1 stops mail' },
      { action: 'start', group: 'mail', node: 'node2', text: 'node2 starts mail' },
    ] },
    /** @type {[string, unknown][]} */
    commands: [],
    /** @type {string[]} */
    simulations: [],
    resume() {
      node.hangs = false;
      server.emit('resume');
    },
    close() {
      server.close();
      server.closeAllConnections();
    },
  };
  return node;
}
