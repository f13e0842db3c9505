// Checks the audit trail in the console, the console for a role that allows only some routes, and many alerts.
//
//   node roles.mjs http://127.0.0.1:8080 ADMIN:PASSWORD USER:PASSWORD FOLDER
//
// The role of USER allows only queries and alerts. FOLDER gets pictures of the pages.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { launch, logIn } from './browser.mjs';
import { expectErrors, LOGGED_OUT } from './errors.mjs';

const [address, admin, limited, folder] = process.argv.slice(2);
const ODD = '<img src=x onerror=alert(1)>';
const send = (method, path, body, login = admin) =>
  fetch(`${address}/v1/${path}`, { method, headers: { authorization: `Basic ${btoa(login)}` }, body });
const rule = (limit) => `when = { type = "threshold", metric = "t", op = ">", value = ${limit}.5 }`;

for (let count = 0; count < 50; count++) await send('POST', 'devices/hot-press/commands', '{"name":"stop"}');
for (const limit of [50, 51]) await send('PUT', 'site/definitions/rules/hot', rule(limit));
await send('POST', 'alerts', JSON.stringify({ device_id: 'press-1', rule: 'door', message: 'The door is open' }));
await send('DELETE', `devices/${encodeURIComponent(ODD)}`, undefined, limited);

const browser = await launch();
const page = await browser.newPage();
const open = (name) => page.getByRole('navigation').getByRole('link', { name }).click();
const rows = (count) => page.waitForFunction((n) => document.querySelectorAll('.audit details').length === n, count);
const picture = (name) => page.screenshot({ path: join(folder, `${name}.png`) });
try {
  await logIn(page, address, admin);
  await open('Audit');
  await page.getByText(`lena tried to delete the device ${ODD}`).click();
  await picture('audit');
  await page.getByLabel('Outcome').selectOption('refused');
  await rows(1);
  await page.getByLabel('Outcome').selectOption('');
  await page.getByLabel('Object').fill('hot');
  await rows(50);
  await page.getByRole('button', { name: 'Older' }).click();
  await rows(2);
  await page.getByLabel('Until').fill('2020-01-01T00:00');
  await page.getByText('No records').waitFor();

  await page.goto(`${address}/#/rules/rules/hot`);
  await page.locator('.audit summary').first().click();
  await page.locator('details[open] figure', { hasText: 'Before' }).getByText(rule(50)).waitFor();
  await page.locator('details[open] figure', { hasText: 'After' }).getByText(rule(51)).waitFor();
  await picture('history');

  await open('Actors');
  await page.getByRole('listitem').filter({ hasText: 'pipeline › alerts' }).getByText('restarts 0').waitFor();
  expectErrors(LOGGED_OUT);
  await page.getByRole('button', { name: 'Log out' }).click();
  await page.getByLabel('User').waitFor();

  expectErrors(/^403 GET /, /^shown: .*MP0\d+$/);
  await logIn(page, address, limited);
  await page.reload();
  await page.getByText('Your role does not allow the overview').waitFor();
  await page.getByText('The door is open').waitFor();
  await picture('overview');
  assert.equal(await page.getByRole('link', { name: 'Audit' }).count(), 0);
  for (const view of ['devices', 'devices/press-1', 'explore', 'rules', 'rules/rules/hot', 'firmware', 'audit']) {
    await open('Overview');
    await page.getByText('The node refuses these requests').waitFor({ state: 'detached' });
    await page.goto(`${address}/#/${view}`);
    await page.getByText('The node refuses these requests').waitFor();
    await page.locator('.loading').first().waitFor({ state: 'detached' });
  }
  await page.goto(`${address}/#/devices/press-1`);
  await page.getByText('The door is open').click();
  await page.getByRole('button', { name: 'Acknowledge', exact: true }).waitFor();
  await picture('alert');

  // The alert about the door is now older than all that the list shows.
  const link = page.url();
  const jam = (press) => JSON.stringify({ device_id: `press-${press}`, rule: 'jam', message: 'Stuck' });
  await Promise.all(
    [0, 1, 2, 3].map(async (line) => {
      for (let press = 0; press < 130; press++) await send('POST', 'alerts', jam(`${line}-${press}`));
    }),
  );
  await open('Alarms');
  await page.getByText('200 of 521 are shown').waitFor();
  await page.getByLabel('Search alarms').fill('OPEN door');
  await page.getByText('The door is open').waitFor();
  await page.getByLabel('Search alarms').fill('jam');
  await page.getByRole('button', { name: 'Acknowledge all 520' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Acknowledge', exact: true }).click();
  await page.getByRole('dialog').waitFor({ state: 'detached', timeout: 120_000 });
  const left = await (await send('GET', 'alerts?acknowledged=false')).json();
  assert.deepEqual([left.total, left.alerts[0].rule], [1, 'door']);
  await page.goto(link);
  await page.locator('.detail', { hasText: 'The door is open' }).waitFor();
} finally {
  await picture('last');
  await browser.close();
}
