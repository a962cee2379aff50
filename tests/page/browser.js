// Starts Chromium, and holds the checks that every state of the page must pass.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import axe from 'axe-core';
import { chromium } from 'playwright-core';

/** @typedef {import('playwright-core').Page} Page */

export const DESKTOP = { width: 1440, height: 900 };

export function launch() {
  const executablePath = (process.env.PATH ?? '').split(delimiter).map((directory) => join(directory, 'chromium')).find(existsSync);
  assert(executablePath, 'chromium is not on PATH: install the Debian package chromium');
  return chromium.launch({ executablePath });
}

/** Collects exceptions of the page, and violations of its content policy. @param {Page} page */
export function watchErrors(page) {
  /** @type {string[]} */
  const errors = [];
  page.on('pageerror', (error) => errors.push(String(error.stack)));
  page.on('console', (message) => /Content.Security.Policy/i.test(message.text()) && errors.push(message.text()));
  return errors;
}

/** @param {Page} page @param {string} token */
export async function logIn(page, token) {
  await page.locator('#token').fill(token);
  await page.keyboard.press('Enter');
}

/** @param {Page} page */
export async function assertFits(page) {
  const excess = await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
  assert.equal(excess, 0, `the page is wider than ${page.viewportSize()?.width} px`);
}

/** Demands that axe-core has no finding, and that the page fits the window. @param {Page} page */
export async function audit(page) {
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axe.source);
  /** @type {import('axe-core').Result[]} */
  const violations = await page.evaluate('axe.run({ preload: false, resultTypes: ["violations"] }).then((result) => result.violations)');
  assert.deepEqual(violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id} at ${node.target}: ${node.failureSummary}`)), []);
  await assertFits(page);
}
