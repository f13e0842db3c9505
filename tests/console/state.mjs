// Shared state at a site, or the alarm of a stopped site at its cloud: state.mjs site|cloud ADDRESS TOKEN FOLDER
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { launch, TRIES } from './browser.mjs';
import { expectErrors } from './errors.mjs';

const [part, address, token, folder] = process.argv.slice(2);

/** The bodies are text, because JavaScript would round large numbers. */
async function call(method, path, body) {
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  const response = await fetch(`${address}/v1/state/${path}`, { method, headers, body });
  const text = await response.text();
  assert.ok(response.ok, text);
  return text;
}
const read = async (path) => JSON.parse(await call('GET', path));

const browser = await launch();
async function logIn(locale) {
  const context = await browser.newContext({ locale });
  const opened = await context.newPage();
  await opened.goto(`${address}/#token=${token}`);
  await opened.getByRole('navigation').waitFor();
  return opened;
}

const page = await logIn('en-US');
const dialog = page.getByRole('dialog');
const detail = page.locator('.detail');
const button = (name, within = page) => within.getByRole('button', { name, exact: true });
const row = (text) => page.getByRole('main').getByRole('link').filter({ hasText: text });
const picture = (name) => page.screenshot({ path: join(folder, `${name}.png`) });

async function submit(verb) {
  await button(verb, dialog).click();
  await dialog.waitFor({ state: 'detached' });
}

async function create(path, type, value) {
  await button('New path').click();
  await dialog.getByLabel('Path').fill(path);
  await dialog.getByLabel('Type').selectOption(type);
  if (value) await dialog.locator('textarea').fill(value);
  await submit('Create');
  await detail.getByRole('heading', { name: path }).waitFor();
}

async function choose(path, value) {
  await row(path).filter({ hasText: 'Conflict' }).click();
  await detail.getByRole('heading', { name: path }).waitFor();
  const concurrent = page.getByRole('region', { name: 'Concurrent values' });
  const values = concurrent.getByRole('listitem');
  assert.equal(await values.filter({ hasText: 'admin', has: page.locator('time') }).count(), 2);
  await picture(path.replace('/', '-'));
  await button('Choose', values.filter({ has: page.getByText(value, { exact: true }) })).click();
  await concurrent.waitFor({ state: 'detached' });
}

async function resolveConflicts() {
  await choose('line-1/speed', '"<b>slow</b>"');
  assert.equal((await read('line-1/speed')).value, '<b>slow</b>');
  await choose('line-1/recipe', '10');
  await button('Change salt').click();
  await dialog.locator('textarea').fill('2');
  await submit('Set field');
  assert.deepEqual((await read('line-1/recipe')).value, { salt: 2, sugar: 10 });
}

async function addOnceDespiteALostResponse() {
  expectErrors(/^failed POST \/v1\/state\/line-1\/scrap$/, /^shown: (No connection|The node cannot be reached)/);
  await create('line-1/scrap', 'Counter');
  const loseResponse = async (route) => {
    await route.fetch();
    await route.abort();
  };
  await page.route('**/v1/state/line-1/scrap', loseResponse, { times: TRIES });
  await button('Add', detail).click();
  await dialog.getByLabel('Amount').fill('5');
  await button('Add', dialog).click();
  await detail.locator('.figure').getByText('5').waitFor();
  await dialog.getByText('cannot be reached').waitFor();
  await submit('Add');
  assert.equal((await read('line-1/scrap')).value, 5);
}

async function changeMembers() {
  await create('line-1/tools', 'Set');
  await button('Insert member', detail).click();
  await dialog.getByLabel('Member').fill('"drill"');
  await submit('Insert member');
  // The page refreshes itself, and returns a number with all its digits.
  await call('POST', 'line-1/tools', '{"insert": [9007199254740993]}');
  await button('Remove 9007199254740993').click();
  await button('Remove 9007199254740993').waitFor({ state: 'detached' });
  assert.deepEqual((await read('line-1/tools')).value, ['drill']);
}

async function keepAnUnseenValueAndDelete() {
  expectErrors(/^412 POST \/v1\/state\/line-1\/order$/, /^shown: .*MP0226/);
  await create('line-1/order', 'Value', '{"parts": 1}');
  await button('Set value', detail).click();
  await call('PUT', 'line-1/order', '"newer"');
  await detail.locator('.payload').getByText('newer').waitFor();
  await button('Set value', dialog).click();
  await dialog.getByText('MP0226').waitFor();
  await submit('Cancel');
  assert.equal((await read('line-1/order')).value, 'newer');
  await button('Delete', detail).click();
  await submit('Delete');
  await page.getByText('This path does not exist').waitFor();
}

async function filterAndTurnPages() {
  await Promise.all(Array.from({ length: 51 }, (_, n) => call('PUT', `many/${100 + n}`, String(n))));
  await page.getByLabel('Path begins with').fill('many/');
  await row('many/149').waitFor();
  await button('Next page').click();
  await row('many/150').waitFor();
  assert.equal(await row('many/').count(), 1);
  await button('Previous page').click();
  await row('many/100').waitFor();
}

async function atSite() {
  await page.getByRole('navigation').getByRole('link', { name: 'Shared state' }).click();
  await resolveConflicts();
  await addOnceDespiteALostResponse();
  await changeMembers();
  await keepAnUnseenValueAndDelete();
  await filterAndTurnPages();
  const german = await logIn('de-DE');
  await german.goto(`${address}/#/state`);
  await button('Neuer Pfad', german).waitFor();
}

async function atCloud() {
  await page.goto(`${address}/#/state`);
  await page.locator('.empty a[href="#/help/guides/state"]').waitFor();
  await picture('empty');
  await page.getByLabel('Site').selectOption('All sites, joined');
  await page.getByText('This view is read-only').waitFor();
  assert.equal(await button('New path').count(), 0);

  await page.goto(`${address}/#/alerts`);
  await row('press').click();
  await button('Acknowledge', detail).click();
  await submit('Acknowledge');
  await button('Shelve', detail).click();
  await dialog.getByLabel('Reason').fill('new sensor');
  await submit('Shelve');
  for (const text of ['Acknowledgement waits for the site', 'Shelving waits for the site']) {
    for (const place of [row('press'), detail]) await place.getByText(text).waitFor();
  }
  assert.equal(await button('Acknowledge', detail).count(), 0);
  await picture('waiting');
}

try {
  await { site: atSite, cloud: atCloud }[part]();
} finally {
  await browser.close();
}
