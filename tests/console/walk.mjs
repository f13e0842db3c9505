// Uses the console like a person, and checks what it shows.
//
//   node walk.mjs http://127.0.0.1:8080 USER:PASSWORD VIEWER:PASSWORD FOLDER
//
// USER is an administrator and VIEWER a viewer. The caller keeps publishing, and has many devices, of which:
//   press-1                        sends `temperature` around 20 that changes each second, has done so for 90 days, and answers
//                                  commands
//   <img src=x onerror=alert(1)>   has sent an event
// The node has firmware for the type `press`.
// The script makes a rule and deletes it. A failure leaves a picture in FOLDER and exits with 1.
import { mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { launch, logIn } from './browser.mjs';
import { expectErrors, LOGGED_OUT } from './errors.mjs';

const [address, login, viewer, folder] = process.argv.slice(2);
if (!folder) {
  console.error('usage: walk.mjs ADDRESS USER:PASSWORD VIEWER:PASSWORD FOLDER');
  process.exit(2);
}
const ODD = '<img src=x onerror=alert(1)>';
const RULE = `walk-${Date.now()}`;
const WAIT_MS = 30_000;

await mkdir(folder, { recursive: true });
const browser = await launch();
const context = await browser.newContext({ acceptDownloads: true });
const page = await context.newPage();
page.setDefaultTimeout(WAIT_MS);

const button = (name) => page.getByRole('button', { name, exact: true });
const link = (name) => page.getByRole('link', { name });
const open = (name) => page.getByRole('navigation').getByRole('link', { name }).click();
const until = (check, value) => page.waitForFunction(check, value, { polling: 100 });
const expect = (condition, message) => {
  if (!condition) throw new Error(message);
};

const DAY_MS = 86_400_000;

/** The values that the chart draws after an action that selects so many days. Queries of the range before may still end. */
async function drawnAfter(action, least, most) {
  const isSelected = (url) => {
    const { pathname, searchParams: asked } = new URL(url);
    const days = (asked.get('end') - asked.get('start')) / DAY_MS;
    return pathname === '/v1/query' && asked.get('metric') === 'temperature' && days > least && days < most;
  };
  const [response] = await Promise.all([page.waitForResponse((response) => isSelected(response.url())), action()]);
  return (await response.json()).points;
}

const steps = {
  'a wrong password is refused': async () => {
    expectErrors(/^401 POST \/v1\/session$/, /^shown: The name, password or token is wrong/);
    await page.goto(address);
    await page.getByLabel('User').fill(login.split(':')[0]);
    await page.getByLabel('Password', { exact: true }).fill('wrong');
    await button('Log in').click();
    await page.getByRole('alert').waitFor();
  },
  'the login opens the overview': async () => {
    await logIn(page, address, login);
    await page.getByText('Events per second').first().waitFor();
  },
  'typing finds one of many devices': async () => {
    await open('Devices');
    await page.getByRole('searchbox').fill('PRESS-1');
    await until(() => document.querySelector('.devices')?.children.length < 20);
    await page.getByRole('searchbox').press('Enter');
    await page.getByRole('heading', { name: 'press-1', exact: true }).waitFor();
  },
  'its value changes live': async () => {
    const value = page.locator('[data-metric=temperature]');
    const before = await value.textContent();
    await until((before) => document.querySelector('[data-metric=temperature]')?.textContent !== before, before);
  },
  'dragging zooms into 90 days, and a range button returns': async () => {
    await page.locator('[data-metric=temperature]').click();
    const days = (points) => (points.at(-1)[0] - points[0][0]) / DAY_MS;
    const covered = days(await drawnAfter(() => button('90 d').click(), 89, 91));
    expect(covered > 85, `the chart covers ${covered} of 90 days`);
    const chart = page.getByRole('figure', { name: 'temperature of press-1' });
    await chart.getByText('Mean').waitFor();
    const box = await chart.locator('.u-over').boundingBox();
    const y = box.y + box.height / 2;
    await page.mouse.move(box.x + box.width * 0.5, y);
    await page.mouse.down();
    await page.mouse.move(box.x + box.width * 0.9, y, { steps: 5 });
    const zoomed = days(await drawnAfter(() => page.mouse.up(), 1, 89));
    expect(zoomed > 30 && zoomed < 40, `the selection has ${zoomed} days`);
    await page.waitForURL(/from=\d+&to=\d+/);
    await button('15 min').click();
    await page.waitForURL(/range=15m/);
  },
  'a pinned metric is on the overview': async () => {
    await button('Show on the overview').click();
    await open('Overview');
    await page.reload();
    const pinned = page.getByRole('region', { name: 'Pinned metrics' });
    await pinned.getByText(/^2\d(\.\d)?/).waitFor();
    await pinned.getByRole('link', { name: /press-1/ }).click();
    await page.locator('.chart canvas').waitFor();
  },
  'a CSV file has the values': async () => {
    const [download] = await Promise.all([page.waitForEvent('download'), link('CSV').click()]);
    const file = join(folder, 'values.csv');
    await download.saveAs(file);
    const lines = (await readFile(file, 'utf8')).trim().split('\n');
    expect(lines.length > 1 && lines[1].split(',').length > 1, `the file has no values: ${lines[0]}`);
  },
  'the device answers a command': async () => {
    await button('Commands').click();
    await page.getByLabel('Command', { exact: true }).fill('restart');
    await button('Send').click();
    await page.getByText('Done', { exact: true }).waitFor();
  },
  'the server explains a wrong rule at its field': async () => {
    await open('Rules');
    await link('New rule').click();
    await page.getByLabel('Name', { exact: true }).fill(RULE);
    await page.getByLabel('Metric', { exact: true }).fill('temperature');
    await page.getByLabel('Limit', { exact: true }).fill('0');
    expectErrors(/^400 (PUT|POST) \/v1\/site\//, /^shown: .*soon/);
    await page.getByLabel('For at least').fill('soon');
    await button('Save').click();
    await page.locator('.field.wrong', { hasText: 'For at least' }).waitFor();
  },
  'the preview shows what the rule would have done': async () => {
    await page.getByLabel('For at least').fill('0s');
    await button('Preview the last 7 days').click();
    await page.locator('.preview .chart canvas').waitFor();
  },
  'the new rule raises an alert': async () => {
    await button('Save').click();
    await link(RULE).waitFor();
    await open('Alarms');
    const alerts = page.locator('.card', { hasText: 'Active alarms' });
    await alerts.getByRole('link', { name: `press-1 · ${RULE}` }).click();
    // Notifications link to an alert by this address.
    await page.waitForURL(/#\/alerts\/\w+$/);
    await page.reload();
    await page.locator('.detail').getByText(RULE).waitFor();
  },
  'the alert is acknowledged with a note': async () => {
    await button('Acknowledge').click();
    await page.getByLabel('Note').fill('on my way');
    await page.getByRole('dialog').getByRole('button', { name: 'Acknowledge' }).click();
    await page.locator('.detail').getByText('on my way').waitFor();
  },
  'the rule is deleted': async () => {
    await open('Rules');
    await link(RULE).click();
    await button('Delete').click();
    await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
    await link('New rule').waitFor();
    await link(RULE).waitFor({ state: 'detached' });
  },
  'a sequence with a command is saved, and opens as it was typed': async () => {
    const fields = { First: 'closed', Then: 'clamped', Within: '45s', Command: 'stop' };
    const field = (name) => page.getByLabel(name, { exact: true });
    await link('New rule').click();
    await field('Name').fill(RULE);
    await page.getByLabel('Alarm when').selectOption('then_no');
    for (const [name, text] of Object.entries(fields)) await field(name).fill(text);
    await button('Save').click();
    await page.getByText('closed, then not clamped within').waitFor();
    await link(RULE).click();
    for (const [name, text] of Object.entries(fields))
      expect((await field(name).inputValue()) === text, `${name} is not ${text}`);
    await button('Delete').click();
    await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
    await link('New rule').waitFor();
    await link(RULE).waitFor({ state: 'detached' });
  },
  'a device with HTML as its name is text': async () => {
    await open('Devices');
    await page.getByRole('searchbox').fill('onerror');
    await page.getByRole('link', { name: ODD }).click();
    await page.getByRole('heading', { name: ODD, exact: true }).waitFor();
    await page.reload();
    await page.getByRole('heading', { name: ODD, exact: true }).waitFor();
    await page.locator('[data-metric]').first().waitFor();
    expect((await page.locator('img').count()) === 0, 'the name of a device became an element');
  },
  'a rollout of firmware shows why it failed': async () => {
    const report = (more) =>
      fetch(`${address}/v1/devices/press-1/firmware`, {
        method: 'POST',
        headers: { authorization: `Basic ${btoa(login)}` },
        body: JSON.stringify({ type: 'press', version: '1', ...more }),
      });
    await report({});
    await open('Firmware');
    await button('Roll out').click();
    await page.getByRole('dialog').getByRole('button', { name: 'Roll out' }).click();
    await page.getByText('it has not asked for firmware').waitFor();
    await report({});
    await report({ step: 'failed', reason: ODD });
    for (const text of ['Rolled back', '0 % successful', ODD])
      await page.getByText(text, { exact: true }).first().waitFor();
  },
  'after logging out the login is needed': async () => {
    expectErrors(LOGGED_OUT);
    await button('Log out').click();
    await page.getByLabel('User').waitFor();
    await page.reload();
    await page.getByLabel('User').waitFor();
  },
  'a viewer sees no button that it may not press': async () => {
    const desired = await fetch(`${address}/v1/devices/press-1/twin/desired`, {
      method: 'PATCH',
      headers: { authorization: `Basic ${btoa(login)}` },
      body: JSON.stringify({ speed: 5 }),
    });
    expect(desired.ok, `the desired state is refused with ${desired.status}`);
    await logIn(page, address, viewer);
    await page.goto(`${address}/#/devices/press-1`);
    await page.locator('[data-metric=temperature]').waitFor();
    await page.getByRole('heading', { name: 'Desired and reported state' }).waitFor();
    for (const name of ['Commands', 'Send', 'Change', 'Quarantine', 'Delete'])
      expect((await button(name).count()) === 0, `a viewer sees ${name}`);
    await open('Rules');
    await page.getByRole('heading', { name: 'Rules' }).first().waitFor();
    expect((await link('New rule').count()) === 0, 'a viewer sees New rule');
    await open('Alarms');
    await page.locator('.alerts a').first().click();
    await page.locator('.detail').waitFor();
    for (const name of ['Acknowledge', 'Take out of service', 'Shelve'])
      expect((await button(name).count()) === 0, `a viewer sees ${name}`);
  },
  'a link with a token logs in and opens the overview': async () => {
    await context.clearCookies();
    await page.goto('about:blank');
    await page.goto(`${address}/#token=${login.split(':')[1]}`);
    await page.getByText('Events per second').first().waitFor();
    expect(!page.url().includes('token'), 'the token is still in the address');
  },
  'a page says what an answer lacks': async () => {
    const message = 'devices of south may be missing: it does not respond';
    await page.route(/\/v1\/devices\?/, async (route) => {
      const answer = await (await route.fetch()).json();
      await route.fulfill({ json: { ...answer, warnings: [{ node: 'south', missing: 'devices', message }] } });
    });
    await open('Devices');
    await page.getByText(message).waitFor();
    await page.unrouteAll({ behavior: 'wait' });
    await open('Firmware');
    await page.getByText(message).waitFor({ state: 'detached' });
  },
};

let failed = false;
for (const [name, step] of Object.entries(steps)) {
  const start = Date.now();
  try {
    await step();
    console.log(`ok: ${name}, ${Date.now() - start} ms`);
  } catch (error) {
    failed = true;
    const picture = join(folder, 'failure.png');
    await page.screenshot({ path: picture }).catch(() => undefined);
    console.error(`failed: ${name}\n${error.message}\nat ${page.url()}, see ${picture}`);
    break;
  }
}
await browser.close();
process.exitCode = failed ? 1 : 0;
