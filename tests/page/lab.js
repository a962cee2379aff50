// Operates a real pair through its page. The lab scenario cuts the power of node1 when this prints
// `cut`, and restores it at `restore`.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { DESKTOP, audit, launch, logIn, watchErrors } from './browser.js';

const [url, token, directory] = process.argv.slice(2);
assert(url && token && directory, 'usage: node lab.js URL_OF_NODE2 TOKEN SCREENSHOT_DIR');

const browser = await launch();
// The lab's authority is not in Chromium's store.
const page = await browser.newPage({ viewport: DESKTOP, locale: 'en-GB', ignoreHTTPSErrors: true });
page.setDefaultTimeout(30e3);
const errors = watchErrors(page);
const screenshot = (/** @type {string} */ name) => page.screenshot({ path: join(directory, `${name}.png`), fullPage: true });
const healthy = () => page.locator('[data-health=healthy]').waitFor({ timeout: 120e3 });
const www = (/** @type {string} */ node, /** @type {string} */ place) => page.locator(`[data-node=${node}] [data-group=www][data-place=${place}]`);

try {
  await page.goto(url);
  await logIn(page, token);
  await healthy();
  await www('node1', 'started').waitFor();
  await audit(page);
  await screenshot('healthy');

  console.log('cut');
  await www('node2', 'started').waitFor();
  const outage = page.locator('#failover .lane', { hasText: /down for [\d.]+ (ms|s)/ });
  await outage.filter({ hasText: 'www' }).filter({ hasText: 'node1' }).filter({ hasText: 'node2' }).waitFor();
  await page.locator('#failover .lane', { hasText: /node1.*found dead after/ }).waitFor();
  assert.match(await page.locator('h1').innerText(), /node1 is dead/);
  await page.locator('.event', { hasText: 'www fails over to node2' }).first().waitFor();
  await audit(page);
  await screenshot('failover');

  console.log('restore');
  await healthy();
  await www('node1', 'ready').getByRole('button', { name: 'Move here' }).click();
  const dialog = page.getByRole('dialog', { name: 'Move www to node1?' });
  await dialog.getByText('Stop www on node2').first().waitFor();
  await dialog.getByText('Start www on node1').first().waitFor();
  await audit(page);
  await screenshot('dialog');
  await dialog.getByRole('button', { name: 'Move' }).click();
  await www('node1', 'started').waitFor();
  await healthy();
  await screenshot('moved');
  assert.deepEqual(errors, []);
} catch (error) {
  console.error(errors.join('\n'), await page.locator('body').innerText());
  await screenshot('failed');
  throw error;
} finally {
  await browser.close();
}
