// An operator uses a tablet at the line of line.mjs. The node is empty at first.
//
//   node operate.mjs ADDRESS ADMIN:PASSWORD FOLDER
import assert from 'node:assert/strict';
import { TRIES } from './browser.mjs';
import { expectErrors, OFFLINE } from './errors.mjs';
import { check, client, FILLER, MINUTE, ODD, REASONS, setUp, today } from './line.mjs';

const [address, admin, folder] = process.argv.slice(2);
const LANDSCAPE = { width: 1024, height: 768 };
const PORTRAIT = { width: 768, height: 1024 };
const TARGET_MIN = 48;

const node = client(address, admin);
await setUp(node);
const { token, token_hash } = await node.call('setup/secrets', {});
await node.change({ users: { olaf: { role: 'operator', token_hash } } });

/** For a field of a time. */
const minuteOf = (minute) => new Date(today + minute * MINUTE).toISOString().slice(0, 16);
const shift = () => node.call('plant/report?place=bottling');
/** The reasons of the filler's stops in this shift, by the minute of their start. */
async function reasons() {
  const given = (await shift()).stops.filter(({ reason }) => reason);
  return Object.fromEntries(given.map(({ start, reason }) => [(start - today) / MINUTE, reason]));
}

const screen = { viewport: LANDSCAPE, hasTouch: true };
await check({ address, login: `olaf:${token}`, folder, screen }, ({ page, dialog, region, button, picture }) => {
  const panel = region('Reason for the stop');
  const list = region('Stops');
  const output = region('Pieces of this shift');
  const save = async () => {
    await button('Save', dialog).tap();
    await dialog.waitFor({ state: 'detached' });
  };

  /** Measures everything that reacts to a touch, also in the frame, in both orientations. */
  async function hasLargeTargets(name) {
    for (const size of [PORTRAIT, LANDSCAPE]) {
      await page.setViewportSize(size);
      const targets = await page
        .locator('a, button, input, select, textarea, summary')
        .filter({ visible: true })
        .evaluateAll((all) => all.map((one) => ({ html: one.outerHTML, ...one.getBoundingClientRect().toJSON() })));
      assert.ok(targets.length > 10);
      assert.deepEqual(
        targets.filter(({ width, height }) => Math.min(width, height) < TARGET_MIN),
        [],
      );
      await picture(`${name}-${size.width}`);
    }
  }

  /** The element is whole within the screen, and nothing covers it. */
  const isInView = (one) => {
    const { left, top, right, bottom } = one.getBoundingClientRect();
    const corners = [document.elementFromPoint(left + 8, top + 2), document.elementFromPoint(right - 8, bottom - 2)];
    return corners.every((found) => one.contains(found));
  };

  return {
    'the start page shows the state, the present stop and the pieces against the target': async () => {
      await page.getByRole('heading', { name: 'Bottling' }).waitFor();
      await page
        .locator('header .state')
        .getByText(/^Jam for \d+ min/)
        .waitFor();
      await page
        .locator('.states li', { hasText: 'Capper' })
        .getByText(/^Running/)
        .waitFor();
      await panel.getByText('Since').waitFor();
      await output.getByText('2,016').waitFor();
      await output.getByText(/^[\d,]+ behind$/).waitFor();
    },

    'short stops and those of yesterday need no reason': async () => {
      await list.getByText('Without a reason (3)').waitFor();
    },

    'without a list, a text is offered again': async () => {
      await panel.getByText('An administrator adds a list').waitFor();
      await list.getByRole('button').last().tap();
      await button('Other reason').tap();
      await hasLargeTargets('text');
      await dialog.getByLabel('Reason').fill('Belt torn');
      await save();
      assert.deepEqual(await reasons(), { 20: 'Belt torn' });
      await page.reload();
      await button('Belt torn', panel).waitFor();
      await hasLargeTargets('no-list');
    },

    'the reasons of the line are on the first screen': async () => {
      await node.change({ reasons: REASONS });
      await page.reload();
      await button('No caps').waitFor();
      await output.waitFor();
      assert.equal(await button('Sheet stuck').count(), 0);
      for (const size of [PORTRAIT, LANDSCAPE]) {
        await page.setViewportSize(size);
        for (const one of await panel.getByRole('button').all()) assert.ok(await one.evaluate(isInView));
      }
      await hasLargeTargets('first');
    },

    'a reason takes one touch': async () => {
      // A touch at a position scrolls nothing into view.
      const { x, y, width, height } = await button('No caps').boundingBox();
      await page.touchscreen.tap(x + width / 2, y + height / 2);
      await panel.getByText('Saved: No caps').waitFor();
      assert.deepEqual(await reasons(), { 20: 'Belt torn', 115: 'No caps' });
    },

    'a second touch changes the reason of the same stop, and can be undone': async () => {
      await button(ODD, panel).tap();
      await panel.getByText(`Saved: ${ODD}`).waitFor();
      assert.deepEqual(await reasons(), { 20: 'Belt torn', 115: ODD });
      await button('Undo').tap();
      await panel.getByText('Saved: No caps').waitFor();
      await hasLargeTargets('saved');
      await list.getByRole('button', { name: 'Since' }).tap();
      await button('Remove the reason').tap();
      await panel.getByText('Why did it stop?').waitFor();
      assert.deepEqual(await reasons(), { 20: 'Belt torn' });
    },

    'the parts of a split stop have their own reasons': async () => {
      await list.getByRole('button', { name: 'Waiting' }).tap();
      await button('Split the stop').tap();
      await button('Later').tap();
      await button('Format change', dialog).tap();
      await hasLargeTargets('split');
      await save();
      await panel.getByText('· 9 min').waitFor();
      await button('No labels', panel).tap();
      await panel.getByText('Saved: No labels').waitFor();
      assert.deepEqual(await reasons(), { 20: 'Belt torn', 70: 'Format change', 81: 'No labels' });
      assert.equal((await shift()).rows[0].setup_s, 11 * 60);
    },

    'scrap counts once when its response is lost, and can be undone': async () => {
      await button('Enter scrap').tap();
      for (const step of ['+10', '+1', '+1']) await button(step).tap();
      await hasLargeTargets('scrap');
      expectErrors(...OFFLINE, /^shown: The node has not confirmed this entry/);
      const lose = (route) => route.fetch().then(() => route.abort());
      await page.route('**/scrap', lose, { times: TRIES });
      await button('Save', dialog).tap();
      await dialog.getByText('The node has not confirmed this entry').waitFor();
      await save();
      await output.getByText('2,004').waitFor();
      assert.equal((await shift()).rows[0].scrap, 12);
      await button('Undo 12 scrap').tap();
      await output.getByText('2,016').waitFor();
    },

    'implausible scrap is saved only when the operator insists': async () => {
      expectErrors(/^shown: Is this right/);
      await button('Enter scrap').tap();
      await dialog.getByLabel('Pieces of scrap').fill('50,000');
      await dialog.getByLabel('Reason', { exact: true }).fill(ODD);
      await button('Save', dialog).tap();
      await dialog.getByText('more scrap than its 2,016 pieces').waitFor();
      await hasLargeTargets('question');
      assert.equal((await shift()).rows[0].scrap, null);
      await button('Save anyway').tap();
      await dialog.waitFor({ state: 'detached' });
      assert.deepEqual((await shift()).scrap_reasons, [{ reason: ODD, pieces: 50_000 }]);
    },

    'after a reload, entries can be changed and removed, also those of another login': async () => {
      await node.call('devices/filler/scrap', { pieces: 7, at: today + 10 * MINUTE });
      await page.reload();
      await button('Edit scrap and orders').tap();
      await button('Change 50,000 scrap').waitFor();
      await hasLargeTargets('entries');
      await button('Change 50,000 scrap').tap();
      const change = page.getByRole('dialog', { name: 'Change 50,000 scrap' });
      await change.getByLabel('Pieces of scrap').fill('50');
      await change.getByLabel('Time').fill(minuteOf(40));
      await button('Save', change).tap();
      await button('Remove 7 scrap').tap();
      await button('Remove', page.getByRole('dialog', { name: 'Remove 7 scrap' })).tap();
      await button('Remove 7 scrap').waitFor({ state: 'detached' });
      await button('Close', dialog).tap();
      await output.getByText('1,966').waitFor();
      const { entries } = await node.call('plant/entries');
      assert.deepEqual(
        entries.map(({ pieces, reason, by, at }) => [pieces, reason, by, Math.floor((at - today) / MINUTE)]),
        [[50, ODD, 'olaf', 40]],
      );
    },

    'an order shows its progress, and keeps it when it is resumed': async () => {
      await button('Change order').tap();
      await dialog.getByLabel('Order', { exact: true }).fill('4711');
      await dialog.getByLabel('Quantity').fill('3,000');
      await dialog.getByLabel('Since').fill(minuteOf(0));
      await save();
      await output.getByText('1,966 of 3,000 good pieces').waitFor();
      await node.call('devices/filler/order', { order: '4712', at: today + 100 * MINUTE });
      await output.getByText('Order 4712').waitFor();
      await button('Change order').tap();
      await button('4711', dialog).tap();
      await hasLargeTargets('order');
      await dialog.getByLabel('Since').fill(minuteOf(110));
      await save();
      await output.getByText('1,726 of 3,000 good pieces').waitFor();
      await output.getByText('1,274 to go').waitFor();
      await hasLargeTargets('progress');
    },

    'a machine that keeps sending its product refuses a choice': async () => {
      expectErrors(/^400 POST \/v1\/devices\/filler\/entries\/check/, /^shown: The node has refused this entry/);
      await button('Change product').tap();
      await button('Juice').tap();
      await hasLargeTargets('product');
      await node.call(
        'telemetry',
        [2000, 1000].map((age) => ({ device: 'filler', ts: Date.now() - age, recipe: 'Water' })),
      );
      await button('Save', dialog).tap();
      await dialog.getByText('The node has refused this entry').waitFor();
    },

    'the operator changes the product of a machine that sends none': async () => {
      await node.change({ machines: { filler: { ...FILLER, product: undefined } } });
      await save();
      await output.getByText('Product Juice').waitFor();
    },

    'without a connection the page says so, and a reason is not shown as saved': async () => {
      await list.getByRole('button', { name: 'Since' }).tap();
      await page.context().setOffline(true);
      await page.getByText('No connection since').waitFor();
      await button('No caps', panel).tap();
      await panel.getByText('The node has not confirmed this entry').waitFor();
      assert.equal(await panel.getByText('Saved').count(), 0);
      await hasLargeTargets('offline');
      await page.context().setOffline(false);
      await page.getByText('No connection since').waitFor({ state: 'detached' });
      await button('No caps', panel).tap();
      await panel.getByText('Saved: No caps').waitFor();
    },

    'a new stop is chosen by itself': async () => {
      await node.call('telemetry', { device: 'capper', state: 'fault' });
      await panel.getByRole('heading', { name: 'Capper: fault' }).waitFor();
    },

    'sixteen reasons fit on the first screen': async () => {
      const more = Array.from({ length: 10 }, (_, at) => [`more-${at}`, { label: `Waiting for part ${at}` }]);
      await node.change({ reasons: Object.fromEntries(more) });
      await button('Waiting for part 9').waitFor();
      for (const one of await panel.getByRole('button').all()) assert.ok(await one.evaluate(isInView));
      await hasLargeTargets('many');
    },

    'with several lines the tablet remembers its own': async () => {
      await node.change({ machines: { press: { place: 'stamping', state: 'state' } } });
      await page.getByRole('link', { name: 'Other line' }).tap();
      await hasLargeTargets('lines');
      await page.getByRole('link', { name: 'Stamping' }).tap();
      await page.getByText('No stop lacks a reason').waitFor();
      await page.goto(address);
      await page.getByRole('heading', { name: 'Stamping' }).waitFor();
      await page.locator('header .state').getByText('No data').waitFor();
    },

    'the overview and the reports stay within reach': async () => {
      await page.getByRole('link', { name: 'Report', exact: true }).tap();
      await page.getByRole('link', { name: "Operator's page" }).waitFor();
      await page.getByRole('link', { name: 'Overview' }).tap();
      await page.getByText('Events per second').waitFor();
    },
  };
});
