// The page in Chromium, against the mock of a node. `KODO_SCREENSHOTS=DIR` keeps a picture of each state.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { DESKTOP, assertFits, audit, launch, logIn, watchErrors } from './browser.js';
import { cluster } from './clusters.js';
import { TOKEN, serve } from './mock.js';

/** @typedef {import('playwright-core').Page} Page */

const PHONE = { width: 390, height: 844 };
const browser = await launch();
after(() => browser.close());

/** Runs `body` on the login form of a new node.
 * @param {string} name @param {import('./clusters.js').Cluster} data @param {import('playwright-core').BrowserContextOptions} options
 * @param {(page: Page, node: Awaited<ReturnType<typeof serve>>) => Promise<void>} body */
function scenario(name, data, options, body) {
  test(name, async (context) => {
    const node = await serve(data);
    const page = await browser.newPage({ viewport: DESKTOP, locale: 'en-GB', timezoneId: 'UTC', ...options });
    context.after(() => page.close().finally(node.close));
    page.setDefaultTimeout(20e3);
    const errors = watchErrors(page);
    await page.goto(node.url);
    await body(page, node).finally(() => assert.deepEqual(errors, []));
  });
}

/** @param {Page} page */
async function enter(page) {
  await logIn(page, TOKEN);
  await page.locator('.event').first().waitFor();
  await page.locator('.spark .line[d^=M]').first().waitFor({ state: 'attached' });
}

/** @param {Page} page @param {string} name */
async function inspect(page, name) {
  const directory = process.env.KODO_SCREENSHOTS;
  if (directory) await page.screenshot({ path: join(directory, `${name}.png`), fullPage: true });
  await audit(page);
}

/** @param {Page} page @param {string} name */
const button = (page, name) => page.getByRole('button', { name, exact: true });
/** @param {Page} page */
const confirm = (page) => page.locator('dialog .primary').click();

scenario('login, and a healthy pair at every width', cluster(), {}, async (page) => {
  await logIn(page, 'wrong');
  await page.getByText('does not accept the token').waitFor();
  await inspect(page, 'login');
  await enter(page);
  assert.match(await page.locator('.banner').innerText(), /healthy[^]*nodes 2\/2 · paths 3\/3/);
  await inspect(page, 'light');
  for (const width of [320, 701, 1151, 1920]) {
    await page.setViewportSize({ width, height: 900 });
    await assertFits(page);
  }
  await page.reload();
  await button(page, 'Log out').click();
  assert.equal(await page.evaluate(() => sessionStorage.length + localStorage.length), 0);
});

const outage = cluster({ dead: true });
outage.overview.status.problems = [{ reason: 'group-down', subject: 'www', severity: 'critical' }];
scenario('the headline takes an outage from the problems', outage, {}, async (page) => {
  await enter(page);
  assert.equal(await page.locator('.banner.bad h1').innerText(), 'Not running on any node: www.');
});

const waiting = cluster({ dead: true });
waiting.overview.status.view = null;
waiting.overview.status.problems = [{ reason: 'replica', subject: 'mail', severity: 'critical' }];
scenario('the headline names the volume that keeps a group down', waiting, {}, async (page) => {
  await enter(page);
  assert.equal(await page.locator('.banner.bad h1').innerText(), 'mail waits for its volume on node2.');
});

scenario('a failover in the dark, on a phone and in Japanese', cluster({ dead: true }), { colorScheme: 'dark' }, async (page) => {
  await enter(page);
  assert.match(await page.locator('h1').innerText(), /^node1 is dead/);
  const notes = await page.locator('.lane .note').allTextContents();
  assert.deepEqual([notes[0], notes[4], notes[6]], ['down for 1.6 s', 'found dead after 603 ms', 'started in 535 ms']);
  assert.equal(await page.getByRole('button', { name: 'Move here' }).count(), 0);
  await inspect(page, 'dark');
  await page.emulateMedia({ colorScheme: 'light' });
  await page.setViewportSize(PHONE);
  await inspect(page, 'phone');
  await page.setViewportSize(DESKTOP);
  await button(page, '日本語').click();
  await page.locator('html[lang=ja] .event', { hasText: 'mail を node2 へフェイルオーバー' }).first().waitFor();
  await inspect(page, 'japanese');
  await page.locator('#failover select').selectOption({ index: 1 });
  await page.getByText('3 日前のフェイルオーバー').waitFor();
});

scenario('32 nodes, and a move to a chosen one', cluster({ size: 32, dead: true }), {}, async (page, node) => {
  await enter(page);
  await inspect(page, '32-nodes');
  assert.equal(await button(page, 'Move: cache').count(), 0);
  await page.setViewportSize({ width: 320, height: 700 });
  await assertFits(page);
  await button(page, 'Move: www').click();
  await page.getByLabel('Target node').selectOption('node17');
  await page.getByLabel('preferred').check();
  await confirm(page);
  await page.getByText('Command accepted').waitFor();
  assert.equal(node.simulations.at(-1), 'move www=node17');
  assert.deepEqual(node.commands, [['/v1/move', { group: 'www', node: 'node17', once: false }]]);
});

scenario('a move by keyboard, while polling keeps the focus and the dialog', cluster(), {}, async (page, node) => {
  await enter(page);
  await button(page, 'Move here: mail → node2').focus();
  node.cluster.overview.status.notes = ['a new remark'];
  node.cluster.overview.status.groups.reverse().pop();
  await page.getByText('a new remark').waitFor();
  assert.equal(await page.locator(':focus').count(), 1);
  await page.keyboard.press('Enter');
  await page.getByText('Start mail on node2').waitFor();
  node.cluster = cluster();
  await page.getByText('Not affected: www').waitFor();
  await inspect(page, 'dialog');
  assert.deepEqual(node.commands, []);
  await page.keyboard.press('Tab');
  await page.keyboard.press('Enter');
  await page.getByText('Command accepted').waitFor();
  assert.deepEqual(node.commands, [['/v1/move', { group: 'mail', node: 'node2', once: true }]]);
  assert.equal(await page.locator(':focus').getAttribute('aria-label'), 'Move here: mail → node2');
});

scenario('drain, standby and maintenance, and their refusal', cluster(), {}, async (page, node) => {
  await enter(page);
  await button(page, 'Drain: 10.8.0.12:80').click();
  await page.getByText('web sends new clients to 10.8.0.11:80, 10.8.0.13:80.').waitFor();
  await confirm(page);
  await button(page, 'Standby: node1').click();
  await confirm(page);
  await page.getByText('Command accepted').waitFor();
  node.refusal = 'nodes run different files';
  await button(page, 'Maintenance…').click();
  await confirm(page);
  await page.getByText('The command was refused. nodes run different files; try later').waitFor();
  await page.keyboard.press('Escape');
  node.prediction = { refused: 'no quorum', steps: [] };
  await button(page, 'Standby: node2').click();
  await page.getByText('would refuse this command. no quorum').waitFor();
  assert(await page.locator('dialog .primary').isDisabled());
  assert.deepEqual(node.simulations, ['standby node1', 'maintenance on', 'standby node2']);
  assert.deepEqual(node.commands, [
    ['/v1/drain', { server: '10.8.0.12:80', on: true }], ['/v1/standby', { node: 'node1', on: true }], ['/v1/maintenance', { on: true }],
  ]);
});

scenario('stale data is marked, and allows no command', cluster(), {}, async (page, node) => {
  await enter(page);
  await button(page, 'Standby: node1').click();
  node.hangs = true;
  await page.getByText('no command can be sent').waitFor();
  assert(await page.locator('dialog .primary').isDisabled());
  await page.keyboard.press('Escape');
  assert.match(await page.locator('h1').innerText(), /^No data from node2/);
  assert.equal(await page.locator('main button').count(), 0);
  assert.equal(await page.getByRole('link', { name: 'node1' }).getAttribute('href'), node.url.replace('127.0.0.1', '198.51.100.11'));
  await inspect(page, 'stale');
  node.resume();
  await button(page, 'Standby: node1').waitFor();
});

const HOSTILE = '<img src=x onerror=alert(1)>{0}$&';
const hostile = JSON.stringify(cluster({ dead: true })).replace(/node1|mail|spool|office|akiko|crossover|web/g, (name) => name + HOSTILE);

scenario('hostile text stays text, and a viewer has no buttons', JSON.parse(hostile), { viewport: PHONE }, async (page, node) => {
  node.cluster.overview.operator = false;
  await enter(page);
  assert.equal(await page.locator('img').count(), 0);
  for (const part of ['header', 'h1', '.concerns', '#pair', '#failover', '#balancer0', '#volumes', '#events']) {
    assert((await page.locator(part).innerText()).includes(HOSTILE), part);
  }
  assert.equal(await page.locator('main button').count(), 0);
  await assertFits(page);
});

test('every kind of event has a text, and both languages have the same arguments', async () => {
  const read = (/** @type {string} */ path) => readFileSync(new URL(`../../init/${path}`, import.meta.url), 'utf8');
  /** @type {{WORDS: Record<string, string[]>}} */
  const { WORDS } = await import(`data:text/javascript,${encodeURIComponent(read('servers/admin/src/page/words.js'))}`);
  const kinds = /pub enum EventKind \{([^}]+)\}/.exec(read('core/node/src/fact.rs'))?.[1]?.match(/(?<=^ {4})\w+(?=,$)/gm) ?? [];
  assert.deepEqual(kinds.filter((kind) => !(`event${kind.replace(/[A-Z]/g, '-$&').toLowerCase()}` in WORDS)), ['Other', 'Unknown']);
  for (const [key, texts] of Object.entries(WORDS)) {
    const [en, ja] = texts.map((text) => text.match(/\{\d\}/g)?.sort());
    assert.deepEqual(ja, en, key);
  }
});
