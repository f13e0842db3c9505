// The mill and the forge connect, and the forge looks at the mill's press-1. It has one of that name itself.
//
//   node neighbors.mjs MILL_ADDRESS TOKEN FORGE_ADDRESS TOKEN FOLDER
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { launch } from './browser.mjs';
import { expectErrors } from './errors.mjs';

const [millAddress, millToken, forgeAddress, forgeToken, folder] = process.argv.slice(2);
const browser = await launch();

async function open(address, token) {
  const page = await browser.newPage({ locale: 'en-US', viewport: { width: 1280, height: 1000 } });
  page.setDefaultTimeout(120_000);
  await page.goto(`${address}/#token=${token}`);
  await page.getByRole('navigation').waitFor();
  await page.goto(`${address}/#/setup`);
  return page;
}

const press = (page, name) => page.getByRole('button', { name, exact: true }).last().click();

/** The page before has a choice of sites too. */
async function showMill(page, route, title) {
  await page.goto(`${forgeAddress}/#/${route}`);
  await page.getByRole('heading', { name: title, level: 1 }).waitFor();
  const loaded = page.waitForResponse(/[?&]site=mill/);
  await page.getByRole('combobox', { name: 'Site' }).selectOption('mill');
  await loaded;
}

try {
  const mill = await open(millAddress, millToken);
  await press(mill, 'Invite another site');
  await mill.getByLabel('Events and shifts').check();
  expectErrors(/^400 POST \/v1\/site\//, /^shown: .*a mask begins with/);
  await mill.getByLabel('Hide these values').fill('hide:badge');
  await press(mill, 'Make a ticket');
  await mill.getByText('a mask begins with').waitFor();
  await mill.getByLabel('Hide these values').fill('drop:badge');
  await mill.screenshot({ path: join(folder, 'invite.png') });
  await press(mill, 'Make a ticket');
  const ticket = await mill.locator('.copyable pre').textContent();

  const forge = await open(forgeAddress, forgeToken);
  await press(forge, 'Enter a ticket');
  await forge.getByLabel('Ticket of the other site').fill(ticket);
  await press(forge, 'Connect');
  await forge.getByText('Gets: Alarms, Results of windows · all devices').waitFor();
  await mill.getByText('masks: 1').scrollIntoViewIfNeeded();
  await mill.screenshot({ path: join(folder, 'connected.png') });

  await showMill(forge, 'devices', 'Devices');
  await forge.getByRole('link', { name: 'press-1 at mill' }).click();
  await forge.locator('[data-metric="strokes"]', { hasText: '4,444,059' }).waitFor();
  assert.equal(await forge.locator('[data-metric="badge"]').count(), 0);
  await forge.screenshot({ path: join(folder, 'device.png') });

  await showMill(forge, 'export', 'Export');
  const ofMill = forge.waitForRequest(/\/v1\/query\?.*site=mill/);
  await forge.getByLabel('strokes').check();
  await forge.locator('form button[type="submit"]').click();
  await ofMill;
  // The page asks before it is left while an export runs.
  await forge.locator('form p[role="status"]').waitFor();
  await showMill(forge, 'alerts', 'Alarms');
  await forge.getByRole('heading', { name: 'at mill' }).waitFor();

  await press(mill, 'Disconnect');
  await mill.getByRole('dialog').waitFor();
  await mill.getByRole('dialog').getByRole('button', { name: 'Disconnect' }).click();
  await mill.getByText('masks: 1').waitFor({ state: 'detached' });
} finally {
  await browser.close();
}
