// The home page, the groups of the navigation, and what the page of a device leaves out. The node is empty at first.
//
//   node home.mjs ADDRESS ADMIN:PASSWORD FOLDER
import assert from 'node:assert/strict';
import { logIn } from './browser.mjs';
import { expectErrors, LOGGED_OUT } from './errors.mjs';
import { check, client, setUp } from './line.mjs';

const [address, login, folder] = process.argv.slice(2);
const DESKTOP = { width: 1366, height: 768 };
const TABLET = { width: 1024, height: 768 };
const PHONE = { width: 390, height: 844 };
const TWIN = 'Desired and reported state';
const node = client(address, login);

await check({ address, login, folder, screen: { viewport: DESKTOP } }, ({ page, dialog, open, button, picture }) => {
  const nav = page.getByRole('navigation');
  const main = page.getByRole('main');
  const notice = page.locator('.node-notice');
  const heading = (name) => page.getByRole('heading', { name, exact: true });
  const isOpen = (name) => nav.locator('[aria-current=page]', { hasText: name }).waitFor();
  const linksOf = (name) => nav.getByRole('list', { name }).locator('a > span').allInnerTexts();
  const titles = () => nav.locator('small').allTextContents();

  async function logInAs(name, user) {
    const { token, token_hash } = await node.call('setup/secrets', {});
    await node.change({ users: { [name]: { ...user, token_hash } } });
    expectErrors(LOGGED_OUT);
    await button('Log out').click();
    await page.getByLabel('User').waitFor();
    await logIn(page, address, `${name}:${token}`);
  }

  async function reportHealth(status, reasons) {
    const overview = await node.call('overview');
    await page.route('**/v1/overview', (route) => route.fulfill({ json: { ...overview, status, reasons } }));
  }

  return {
    'without a plant, home has the first steps': async () => {
      await heading('Connect the first device').waitFor();
      await isOpen('Overview');
    },

    'the first machine does not replace the open page': async () => {
      await setUp(node);
      await nav.getByRole('link', { name: 'Operate' }).waitFor();
      await page.getByText('Events per second').first().waitFor();
      await isOpen('Overview');
    },

    'with a plant, home is the plant': async () => {
      await nav.getByRole('link', { name: 'Alarms' }).click();
      await isOpen('Alarms');
      await page.getByRole('banner').getByRole('link').click();
      await isOpen('Plant');
      await page.reload();
      await main.getByRole('link', { name: 'Bottling' }).first().waitFor();
      await isOpen('Plant');
      await picture('home');
    },

    'the pages are in groups, production first': async () => {
      assert.deepEqual(await titles(), ['Production', 'Analysis', 'Setup', 'System']);
      assert.deepEqual(await linksOf('Production'), ['Plant', 'Operate', 'Alarms']);
      assert.deepEqual(await linksOf('Analysis'), ['Reports', 'Trends', 'Export']);
      assert.deepEqual(await linksOf('Setup'), ['Setup', 'Devices', 'Rules', 'Sources', 'Sinks', 'Firmware']);
      assert.deepEqual(await linksOf('System'), ['Overview', 'Shared state', 'Updates', 'Audit', 'Actors']);
      assert.ok(await nav.evaluate((all) => all.scrollHeight <= all.clientHeight), 'a laptop hides links');
    },

    'the keyboard reaches the pages in that order': async () => {
      await nav.getByRole('link', { name: 'Alarms' }).focus();
      await page.keyboard.press('Tab');
      await page.keyboard.press('Enter');
      await isOpen('Reports');
    },

    'a small screen shows the link of the open page': async () => {
      for (const size of [TABLET, PHONE]) {
        await page.setViewportSize(size);
        for (const view of ['audit', '']) {
          await open(view);
          await isOpen(view ? 'Audit' : 'Plant');
          await page.waitForFunction(() => {
            const link = document.querySelector('nav [aria-current]');
            const { x, y, width, height } = link.getBoundingClientRect();
            return link.contains(document.elementFromPoint(x + width / 2, y + height / 2));
          });
        }
        assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), size.width);
        await picture(`home-${size.width}`);
      }
      await page.setViewportSize(DESKTOP);
    },

    'home shows a problem of the node': async () => {
      await reportHealth('ok', []);
      await notice.waitFor({ state: 'detached' });
      await reportHealth('degraded', ['the disk is almost full']);
      await notice.getByText('the disk is almost full').waitFor();
      await picture('degraded');
      await notice.getByRole('link').click();
      await heading('The node works, with limits').waitFor();
      await page.unrouteAll({ behavior: 'wait' });
    },

    'a machine has no sections that it does not use': async () => {
      const loaded = ['twin', 'commands'].map((part) => page.waitForResponse(new RegExp(`/filler/${part}`)));
      await open('devices/filler');
      await Promise.all(loaded);
      await page.getByText('Last event').waitFor();
      await page.locator('.chart canvas').waitFor();
      for (const name of [TWIN, 'Commands', 'Messages', 'Alarms']) assert.equal(await heading(name).count(), 0, name);
      assert.doesNotMatch(await main.innerText(), /JSON/);
      assert.equal(await main.getByRole('link', { name: 'Trend' }).getAttribute('href'), '#/explore?machine=filler');
      await picture('device');
    },

    'one click opens each of them': async () => {
      await button('Messages').click();
      await heading('Messages').waitFor();
      await button('Commands').click();
      await page.getByLabel('Command', { exact: true }).fill('restart');
      await button('Send').click();
      await main.getByText('restart', { exact: true }).waitFor();
      await button(TWIN).click();
      await button('Change').click();
      await dialog.getByRole('textbox').fill('{"speed": 5}');
      await button('Save', dialog).click();
      await page.getByRole('rowheader', { name: 'speed' }).waitFor();
      await picture('opened');
    },

    'a section that is in use needs no click': async () => {
      await page.reload();
      await heading(TWIN).waitFor();
      await heading('Commands').waitFor();
      assert.equal(await heading('Messages').count(), 0);
    },

    'a viewer reads only that the node fails': async () => {
      await logInAs('vera', { role: 'viewer' });
      await isOpen('Plant');
      await reportHealth('failing', ['the disk is full']);
      await notice.getByText('The node does not work properly').waitFor();
      assert.doesNotMatch(await notice.innerText(), /disk/);
      await page.unrouteAll({ behavior: 'wait' });
    },

    'an operator of one line begins at its page, and has no empty group': async () => {
      await logInAs('olaf', { role: 'operator', places: ['bottling'] });
      await isOpen('Operate');
      assert.deepEqual(await titles(), ['Production', 'Analysis', 'Setup']);
      assert.deepEqual(await linksOf('Setup'), ['Devices']);
      for (const size of [TABLET, PHONE]) {
        await page.setViewportSize(size);
        await picture(`operator-${size.width}`);
      }
    },
  };
});
