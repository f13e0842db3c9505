// Does one task of ../connectors/test_machine_types.py in the console. Prints how many clicks it has taken.
//
//   node machine-types.mjs ADDRESS TOKEN FOLDER TASK [MODBUS_ADDRESS]
//
// FOLDER gets pictures.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { launch, logIn } from './browser.mjs';
import { expectErrors, LOGGED_OUT } from './errors.mjs';

const [address, token, folder, task, modbus] = process.argv.slice(2);
const browser = await launch();
const page = await browser.newPage({ permissions: ['clipboard-read', 'clipboard-write'] });
page.setDefaultTimeout(Number(process.env.WAIT_MS ?? 120_000));

const dialog = page.getByRole('dialog');
const button = (name, within = page) => within.getByRole('button', { name, exact: true });
const field = (name, within = page) => within.getByLabel(name, { exact: true }).filter({ visible: true });
const section = (title) => page.locator('details.section', { has: page.locator('summary', { hasText: title }) });
const follow = (name) => page.getByRole('main').getByRole('link', { name }).first().click();
const sees = (text, within = page) => within.getByText(text).filter({ visible: true }).first().waitFor();
const picture = (name) => page.screenshot({ path: join(folder, `${name}.png`) });
const saved = () => page.getByRole('link', { name: /^New / }).waitFor();

/** Discards what a form has. */
async function open(view) {
  await page.goto('about:blank');
  await page.goto(`${address}/#/${view}`);
}

async function setUp(kind, name) {
  await page.getByRole('navigation').getByRole('link', { name: 'Setup' }).click();
  await follow(new RegExp(`^${kind} `));
  await follow(name);
}

async function type(input, text) {
  await input.click();
  await page.keyboard.type(text);
}

async function paste(input, rows) {
  await page.evaluate(
    (text) => navigator.clipboard.writeText(text),
    rows.map((row) => `${row.join('\t')}\r\n`).join(''),
  );
  await input.click();
  await page.keyboard.press('ControlOrMeta+V');
}

/** The edit of another user. */
async function put(kind, name, value) {
  const response = await fetch(`${address}/v1/site/config`, {
    method: 'POST',
    headers: { Authorization: `Bearer ${token}`, 'Content-Type': 'application/json' },
    body: JSON.stringify({ changes: [{ kind, name, value }] }),
  });
  assert.ok(response.ok, await response.text());
}

async function forty() {
  await setUp('Sources', 'press-1');
  await button('Make a type of this machine').click();
  assert.equal(await field('Name of the type').inputValue(), 'press');
  await button('Make the type').click();
  await follow('Add machines');
  const numbers = Array.from({ length: 39 }, (_, at) => at + 2);
  const rows = numbers.map((number) => [`press-${number}`, `Press ${number}`, 'Hall 2', modbus, 2 - (number % 2)]);
  await paste(field('Name in row 1'), rows);
  await picture('table');
  await button('Preview').click();
  await sees('39 machines: added', dialog);
  await sees('New lines: Hall_2', dialog);
  await button('Add machines', dialog).click();
  await sees('Machines of this type (40)');
}

async function register() {
  await setUp('Device types', 'press');
  await button('Add to registers').click();
  const row = section('Source').getByRole('row').last();
  await type(field('Name', row), 'oil');
  await type(field('Address', row), '102');
  await button('Save').click();
  await sees('40 machines: added source.registers.oil', dialog);
  await picture('affected');
  await button('Save', dialog).click();
  await saved();
}

async function overrideTheType() {
  await open('setup/machines/press-1');
  assert.equal(await field('Ideal cycle time').getAttribute('placeholder'), '10s');
  assert.equal(await field('Unit').getAttribute('placeholder'), '1');
  await field('Ideal cycle time').fill('8 s');
  await field('Unit').fill('7');
  await button('Override').click();
  assert.equal(await field('Upper limit').getAttribute('placeholder'), '70');
  await field('Upper limit').fill('75');
  await button('Add to attributes').click();
  await field('Name').fill('year');
  await field('Value').fill('2019');
  await field('crew').check();
  await page.locator('form > details > summary').click();
  await field('Latitude').fill('52.5');
  await field('Longitude').fill('13.4');
  await picture('machine');
  await button('Save').click();
  await saved();
}

async function addWithProblems() {
  expectErrors(/^400 POST /, /^shown: .*(needs the parameter `address`|the name is missing)/);
  await open('setup/device_types/press/add');
  await paste(field('Place in row 1'), [
    ['Address', 'Machine', 'vendor'],
    ['', 'press-2', 'Acme'],
  ]);
  await button('Preview').click();
  await sees(/^Row 1: .*needs the parameter `address`/);
  const choose = (text) =>
    field('CSV or xlsx file').setInputFiles({ name: 'presses.csv', mimeType: 'text/csv', buffer: Buffer.from(text) });
  await choose(`name;address\n;${modbus}\n`);
  await sees('line 2: the name is missing');
  await choose(`name;address;vendor\npress-2;${modbus};Acme\n`);
  await button('Add machines', dialog).click();
  await sees('Machines of this type (2)');
}

async function editTheType() {
  await field('Schema on trial').fill('strict');
  await field('Every', section('Source')).first().fill('2 s');
  await field('Ideal cycle time').fill('9s');
  await section('Computed metrics').locator('summary').click();
  await button('Add to computed metrics').click();
  await field('Metric', section('Computed metrics')).fill('double');
  await field('Expression', section('Computed metrics')).fill('oil * 2.0');
  await button('Add a rule').click();
  const rule = section('Alarm rules').locator('.card').last();
  await field('Name of the rule').fill('hot');
  await field('Metric', rule).fill('oil');
  await field('Limit', rule).fill('90');
  await rule.getByText('More settings').click();
  await button('Add to attributes', rule).click();
  await field('Name', rule).fill('vendor');
  await field('Value', rule).fill('Acme');
  await picture('type');
  await button('Save').click();
  await sees('1 machine: changed cycle from 10s to 9s', dialog);
  await sees('1 machine keeps its own value of cycle', dialog);
  await button('Save', dialog).click();
  await saved();
}

async function forms() {
  await overrideTheType();
  await addWithProblems();
  await editTheType();
  for (const view of ['setup/device_types/press', 'setup/schemas/strict']) {
    await open(view);
    await sees('The schema strict would have rejected 0 of 0 events');
  }
}

async function scratch() {
  await open('setup/device_types?new=1');
  await field('Name').fill('meter');
  await section('Source').locator('summary').click();
  await field('Kind of source').selectOption('modbus');
  await field('Unit ID').fill(`\${unit}`);
  await field('Unit', section('Parameters')).fill('2');
  const list = Buffer.from('Address;Name;Type\n102;flow;UINT16\n');
  await field('CSV or xlsx file').setInputFiles({ name: 'list.csv', mimeType: 'text/csv', buffer: list });
  await page.getByRole('combobox', { name: 'The list counts' }).selectOption('zero');
  await button('Import').click();
  await sees('Imported registers: 1');
  await button('Save').click();
  await saved();

  await open('setup/machines?new=1');
  await field('Device').fill('meter-1');
  await field('Place').fill('hall');
  await field('Type').selectOption('meter');
  await field('Address').fill(modbus);
  await button('Save').click();
  await saved();

  await open('setup/places/hall');
  await page.getByText('More settings').click();
  await button('Add to attributes').click();
  await field('Name').last().fill('floor');
  await field('Value').fill('north');
  await button('Save').click();
  await sees('1 machine: set attributes.floor to north', dialog);
  await button('Save', dialog).click();
  await saved();

  await open('rules/windows/minute');
  await page.getByRole('combobox', { name: 'Together' }).selectOption('attribute');
  await field('Attribute').fill('floor');
  await button('Save').click();
  await saved();

  await open('devices/meter-1');
  await sees('north', page.locator('.facts'));
}

async function concurrent() {
  expectErrors(/^(400|409|412) (POST|PUT) \/v1\/site\//, /^shown: .*another user has changed/i);
  const press = { state: 'state', pieces: 'parts' };
  await open('setup/machines/press');
  await field('Display name').fill('Big press');
  await put('machines', 'press', { ...press, cycle: '8s' });
  await button('Save').click();
  await saved();

  await follow('Big press');
  assert.equal(await field('Ideal cycle time').inputValue(), '8s');
  await field('Ideal cycle time').fill('9s');
  await put('machines', 'press', { ...press, label: 'Big press', cycle: '7s' });
  await button('Save').click();
  await sees('another user has changed `cycle` to 7s');
  assert.equal(await field('Ideal cycle time').inputValue(), '9s');
  await button('Delete').click();
  await sees('another user has changed cycle from 8s to 7s', dialog);

  await put('windows', 'minute', { size: '1m' });
  await open('rules/windows/minute');
  await field('Length').fill('3m');
  await put('windows', 'minute', { size: '2m' });
  await button('Save').click();
  await sees('Another user has changed or deleted this definition');
  assert.equal(await field('Length').inputValue(), '3m');

  await put('dashboards', 'hall', { label: 'Hall', tiles: [] });
  await open('plant/hall');
  await button('Edit').click();
  await field('Dashboard').fill('Big hall');
  await put('dashboards', 'hall', { label: 'Hall', tiles: [{ kind: 'alerts' }] });
  await button('Save').click();
  await page.getByRole('heading', { name: 'Big hall' }).waitFor();
}

async function history() {
  const edits = page.getByRole('list', { name: 'History' }).getByRole('listitem');
  const shows = async (label, value) => assert.equal(await field(label).inputValue(), value);
  await open('setup/machines/press');
  await button('Restore', edits.filter({ hasText: 'admin changed cycle from 10s to 8s' })).click();
  await button('Restore', dialog).click();
  await dialog.waitFor({ state: 'detached' });
  await sees('admin changed cycle from 6s to 8s', edits.first());
  await shows('Ideal cycle time', '8s');
  await picture('history');

  await open('rules/windows/minute');
  await button('Undo', edits.filter({ hasText: 'changed size from 1m to 2m' })).click();
  await button('Restore', dialog).click();
  await dialog.waitFor({ state: 'detached' });
  await shows('Length', '1m');
}

async function past() {
  for (const [name, answer] of [
    ['old', 'It has always been so'],
    ['new', 'From now on'],
  ]) {
    await open(`setup/machines/${name}`);
    await page.getByRole('combobox', { name: 'Kind', exact: true }).selectOption('amount');
    await button('Save').click();
    await field(answer).check();
    await picture('past');
    await button('Save', dialog).click();
    await saved();
  }
}

async function guess() {
  await open('devices/press');
  await page.getByText('How tags are read (2)').click();
  await sees('“order” is read as text: a guess');
  await sees('Digits in quotes of “batch” are read as numbers: a guess');
  await button('Read as text').click();
  await sees(/^“batch” is read as text$/);
  await picture('guess');

  // The console finds out in this way that a role has no overview.
  expectErrors(LOGGED_OUT, /^403 GET \/v1\/overview$/);
  await button('Log out').click();
  await logIn(page, address, 'guest:first password');
  await open('devices/oven');
  await sees('Last event');
  assert.equal(await page.locator('.incomplete').count(), 0);
}

async function kinds() {
  for (const metric of ['total', 'order', 'left', 'grid_kwh', 'used_kwh']) {
    await open(`devices/press?metric=${metric}`);
    await sees(/looks like/);
    await picture('kind');
    await button('Count it that way').click();
    await button('Count it that way').waitFor({ state: 'detached' });
  }
}

try {
  await logIn(page, address, `admin:${token}`);
  let clicks = 0;
  await page.exposeFunction('clicked', () => clicks++);
  await page.evaluate(() => addEventListener('mousedown', () => window.clicked(), true));
  await { forty, register, forms, scratch, concurrent, history, past, guess, kinds }[task]();
  console.log(clicks);
} finally {
  await picture('last');
  await browser.close();
}
