// Edits the plant of ../connectors/test_changes.py, reads the consequences, and takes changes back.
//
//   node changes.mjs ADDRESS ADMIN:PASSWORD FOLDER
//
// FOLDER gets pictures of the dialog with consequences, and of the last page.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { launch, logIn } from './browser.mjs';
import { expectErrors, OFFLINE } from './errors.mjs';

const [address, admin, folder] = process.argv.slice(2);
const browser = await launch();
const page = await browser.newPage();
page.setDefaultTimeout(60_000);
const dialog = page.getByRole('dialog');
const press = (name, within = page) => within.getByRole('button', { name, exact: true }).first().click();
const open = (hash) => page.goto(`${address}/#/${hash}`);
const card = (title) => page.locator('.card', { has: page.getByRole('heading', { name: title }) });

async function confirm(verb, text) {
  await dialog.getByText(text).first().waitFor({ state: 'attached' });
  await press(verb, dialog);
  await dialog.waitFor({ state: 'detached' });
}

try {
  await logIn(page, address, admin);
  await open('setup/machines/press-1');
  await page.getByLabel('Place', { exact: true }).fill('line-2');
  await press('Save');
  await dialog.getByText('the login tablet no longer sees press-1').waitFor();
  await page.screenshot({ path: join(folder, 'consequences.png') });
  await confirm('Save', 'lead-1 no longer gets the alarms of press-1');

  await open('setup');
  await card('Last changes').getByText('changed place from line-1 to line-2').waitFor();
  await press('Undo', card('Last changes'));
  await confirm('Undo', 'lead-1 gets the alarms of press-1');

  await open('setup/machines/press-1');
  await press('Rename');
  await dialog.getByLabel('New name').fill('big');
  await press('Preview', dialog);
  await confirm('Rename', 'Adds machines/big');

  // All tries of the first Delete lose their responses, and the user presses it again.
  await page.getByRole('link', { name: /^big/ }).click();
  await press('Delete');
  await dialog.getByText('the polling of big ends').waitFor();
  expectErrors(...OFFLINE);
  await page.evaluate(() => Object.assign(window, { losesResponses: 4 }) && null);
  await press('Delete', dialog);
  await dialog.getByText('cannot be reached').waitFor();
  await confirm('Delete', 'the polling of big ends');
  await page.evaluate(() => Object.assign(window, { losesResponses: 1 }) && null);
  await press('Restore', card('Deleted'));
  await confirm('Restore', 'Adds machines/big');
  await page.getByRole('link', { name: /^big/ }).waitFor();

  await open('rules/device_types/press');
  const text = page.getByRole('textbox', { name: 'TOML' });
  const rule = '\n[[rules]]\nname = "dry"\nwhen = { type = "threshold", metric = "oil", op = "<", value = 1.0 }\n';
  assert.match(await text.inputValue(), /10s/);
  await text.fill((await text.inputValue()).replace('10s', '8s') + rule);
  await press('Save');
  await confirm('Save', 'the figures of big change from the running shift on');
  await open('rules');
  await page.getByRole('link', { name: /dry.*of the type press/ }).waitFor();
} finally {
  await page.screenshot({ path: join(folder, 'last.png') });
  await browser.close();
}
