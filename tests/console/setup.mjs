// Sets a plant up in the console of an empty node, without a file or a restart.
//
//   node setup.mjs ADDRESS ADMIN:PASSWORD SECOND_ADDRESS ADMIN:PASSWORD MQTT_PORT MODBUS_PORT SMTP_PORT TICKET FOLDER
//
// The Modbus server is ../connectors/modbus_server.py, and TICKET is that of a cloud. FOLDER gets a picture of the last page.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import mqtt from 'mqtt';
import { launch, logIn } from './browser.mjs';
import { expectErrors, LOGGED_OUT, OFFLINE } from './errors.mjs';

const [address, admin, second, secondAdmin, mqttPort, modbusPort, smtpPort, ticket, folder] = process.argv.slice(2);
const ODD = '<img src=x onerror=alert(1)>';
const ZONE = 'Europe/Berlin';
const local = (ms) => new Date(ms).toLocaleString('sv', { timeZone: ZONE }).replace(' ', 'T');

const browser = await launch();
async function newPage() {
  const page = await browser.newPage({ locale: 'de-DE', timezoneId: ZONE });
  // German numbers with English texts.
  await page.addInitScript(() => localStorage.setItem('millpond.language', 'en'));
  page.setDefaultTimeout(Number(process.env.WAIT_MS ?? 120_000));
  return page;
}
let page = await newPage();
const press = (name) => page.getByRole('button', { name, exact: true }).last().click();
const follow = (name) => page.getByRole('main').getByRole('link', { name }).first().click();
const open = (name) => page.getByRole('navigation').getByRole('link', { name }).click();
const tile = (name) => page.getByRole('region', { name, exact: true });
const copied = () => page.locator('.copyable pre').innerText();
const titles = () => page.locator('.tile h2').allInnerTexts();
async function sees(text) {
  await page.getByText(text).filter({ visible: true }).first().waitFor();
  assert.equal(await page.locator('img').count(), 0, 'a name has become an element');
}
async function fill(fields) {
  for (const [name, value] of Object.entries(fields)) {
    const field = page
      .getByLabel(name, { exact: true })
      .or(page.getByRole('combobox', { name, exact: true }))
      .filter({ visible: true })
      .last();
    await ((await field.evaluate((one) => one.tagName)) === 'SELECT' ? field.selectOption(value) : field.fill(value));
  }
}
async function begin(kind, fields) {
  await open('Setup');
  await follow(new RegExp(`^${kind} `));
  await follow(/^New /);
  await fill(fields);
}
async function save() {
  await press('Save');
  await page.getByRole('link', { name: /^New / }).waitFor();
}
const add = (kind, fields) => begin(kind, fields).then(save);

let plug;
try {
  await logIn(page, address, admin);
  await follow('The time zone');
  await press('Save');
  await sees(`At present: ${ZONE}`);

  await open('Overview');
  await follow('A PLC or meter');
  await fill({ Name: 'plc', Address: `127.0.0.1:${modbusPort}`, Every: 'often' });
  await press('Browse');
  await page.locator('.offered button').first().click();
  await fill({ Name: 'count' });
  const list = Buffer.from(
    `Adresse;Bezeichnung;Datentyp;Faktor;Einheit\n40103;Öl;INT16;0,1;°C\n30001;Mode;UINT16;-;-\n${ODD};x;UINT16;-;-\n`,
    'latin1',
  );
  await page.getByLabel('CSV or xlsx file').setInputFiles({ name: 'list.csv', mimeType: 'text/csv', buffer: list });
  await fill({ 'The list counts': 'prefixed' });
  await press('Import');
  await sees('Line 4 is left out');
  expectErrors(/^400 POST \/v1\/site\/config/, /^shown: .*often/);
  await press('Check');
  await page.locator('.field.wrong', { hasText: 'Every' }).waitFor();
  await fill({ Every: '0,5 s' });
  await press('Save and test');
  await sees(/mode \d/);

  await begin('Users', { Name: 'plug', Role: 'device', Publish: 'tele/#' });
  await press('Save');
  plug = await mqtt.connectAsync(`mqtt://127.0.0.1:${mqttPort}`, { username: 'plug', password: await copied() });
  const reading = () => JSON.stringify({ Time: local(Date.now()), ENERGY: { Voltage: 230, Current: 6.5 } });
  setInterval(() => plug.publish(`tele/${ODD}/SENSOR`, reading()), 500).unref();
  await open('Overview');
  await page.getByText(`tele/${ODD}/SENSOR`).click();
  await follow('Store these messages');
  await save();

  await add('Lines and areas', { Name: 'line-1', 'Display name': 'Line 1' });
  await begin('Machines', {
    Device: 'plc',
    'Display name': `Press ${ODD}`,
    Place: 'line-1',
    'Metric of the state': 'mode',
    'Counter of pieces': 'count',
  });
  await press('Add to states');
  await fill({ Value: '1', 'Display name': `Jam ${ODD}`, Kind: 'fault' });
  await save();
  await open('Devices');
  await follow(/^Sending <img/);
  await follow('Name and place');
  await fill({ 'Display name': 'Cooling', Place: 'line-1' });
  await save();
  expectErrors(/^shown: .*is taken/);
  await begin('Lines and areas', { Name: 'line-1' });
  await press('Save');
  await sees('is taken');
  page.once('dialog', (discard) => discard.accept());

  expectErrors(/^shown: .*did you mean `ENERGY.Current`/);
  await begin('Computed metrics', {
    Name: 'power',
    Devices: ODD,
    Expression: 'ENERGY.Voltage * ENERGY.Curent',
    Unit: 'W',
  });
  await press('Preview');
  await sees('did you mean `ENERGY.Current`');
  await fill({ Expression: 'ENERGY.Voltage * ENERGY.Current' });
  await press('Preview');
  await sees('would be 1.495 W');
  await save();

  await begin('Streams', { Name: 'busy', Condition: 'ENERGY.Voltage > 1.0', 'Results go to': 'busy.{device}' });
  await press('Preview');
  await page.getByRole('table', { name: 'Preview' }).getByText(`busy.${ODD}`).first().waitFor();
  await fill({ Condition: 'ENERGY.Voltag > 1.0' });
  await press('Preview');
  await sees('did you mean `ENERGY.Voltage`');
  await fill({ Condition: 'ENERGY.Voltage > 1000.0' });
  await save();

  await begin('Receivers', {
    Name: 'office',
    Server: '127.0.0.1',
    Port: smtpPort,
    Encryption: 'none',
    From: 'node@example.com',
    To: 'office@example.com',
  });
  await press('Save and test');
  await sees('Delivered');
  await add('Reports by mail', { Name: 'shift', Receiver: 'office', Place: 'line-1', After: '0s' });
  await add('Users', { Name: 'guest', Places: 'line-1', 'New password': 'first password' });
  await begin('Schemas', { Name: 'oven' });
  await press('Add to metrics');
  await fill({ Metric: 'heat', Type: 'f64', Max: '400,5' });
  await save();
  await add('Device types', { Name: 'oven', Devices: 'oven-*, kiln-*', Schema: 'oven' });
  await begin('Sinks', { Name: 'copy', Target: 'copy.ndjson' });
  await press('Save and test');
  await page.locator('p.good').waitFor();

  await open('Plant');
  await press('New dashboard');
  await fill({ Dashboard: 'Hall' });
  for (const Kind of ['value', 'chart', 'timeline', 'bars', 'table', 'alerts']) {
    await press('Add a tile');
    const of = {
      value: { Device: ODD, Metric: 'power' },
      chart: { Device: ODD, Metric: 'power' },
      timeline: { Device: 'plc', Metric: 'mode' },
    };
    await fill({ Kind, ...(of[Kind] ?? { Place: 'line-1' }), Title: Kind });
    await press('Apply');
  }
  await page.getByLabel('Move or resize value').focus();
  for (const key of ['ArrowRight', 'Shift+ArrowRight']) await page.keyboard.press(key);
  await tile('timeline').locator('h2').dragTo(tile('chart').locator('h2'));
  await tile('timeline').locator('.corner').dragTo(tile('timeline').locator('h2'));
  await press('Save');
  await page.getByRole('heading', { name: 'Hall' }).waitFor();
  const board = new URL(page.url()).hash;
  async function isTheBoard() {
    for (const text of ['1.495 W', `Jam ${ODD}`]) await sees(text);
    assert.deepEqual(await titles(), ['timeline', 'chart', 'value', 'bars', 'table', 'alerts']);
    assert.match(await tile('value').getAttribute('style'), /width: 4/);
    assert.match(await tile('timeline').getAttribute('style'), /height: 1/);
  }
  await isTheBoard();
  await follow('Wall');
  await page.locator('.wall .figure-table').waitFor();
  await page.goBack();
  await page.locator('main .figure-table').waitFor();
  await press('Link for a screen');
  await press('Create the link');
  const wall = await copied();

  await open('Reports');
  await press('Give a reason');
  await fill({ Reason: `Tool ${ODD}` });
  await press('Save');
  await page.locator('.ranking').getByText(`Tool ${ODD}`).waitFor();
  await sees(`Tool ${ODD}`);

  await open('Setup');
  await fill({ 'Invitation of a site, or ticket of a cloud': ticket });
  await press('Join');
  await sees('now delivers to');
  await press('Invite a node');
  const invitation = await copied();
  const hours = [Date.now() - 3_600_000, Date.now()].map((ms) => local(ms).slice(11)).join('-');
  await add('Shifts', { Name: 'early', Hours: hours });

  page = await newPage();
  await logIn(page, second, secondAdmin);
  await open('Setup');
  // The node restarts.
  expectErrors(...OFFLINE, /^503 GET \/v1\/overview$/);
  await fill({ 'Invitation of a site, or ticket of a cloud': invitation });
  await press('Join');
  await sees('restarts as a member');
  await open('Plant');
  await follow('Hall');
  await isTheBoard();

  page = await newPage();
  await logIn(page, second, 'guest:first password');
  await page.goto(`${second}/${board}`);
  await isTheBoard();
  assert.equal(await page.getByRole('button', { name: 'Edit' }).count(), 0);
  // A new password ends the login.
  expectErrors(LOGGED_OUT);
  await press('Change your password');
  await fill({ 'Present password': 'first password', 'New password': 'second password' });
  await press('Save');
  await page.getByRole('dialog', { name: 'Change your password' }).waitFor({ state: 'detached' });
  await logIn(await newPage(), second, 'guest:second password');

  page = await newPage();
  await page.goto(wall);
  await isTheBoard();
  await page.context().setOffline(true);
  await sees('No connection since');
  await page.context().setOffline(false);
  await page.getByText('No connection since').waitFor({ state: 'detached' });
  await page.locator('.chart canvas').waitFor();
} finally {
  await page.screenshot({ path: join(folder, 'last.png') });
  plug?.end(true);
  await browser.close();
}
