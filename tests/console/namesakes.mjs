// A cloud whose sites mill and forge each have a device press-1, and the rule `hot` for oil above 70.
//
//   node namesakes.mjs CLOUD_ADDRESS LOGIN MILL_ADDRESS LOGIN FORGE_ADDRESS LOGIN FOLDER
import assert from 'node:assert/strict';
import { check, client, MINUTE } from './line.mjs';

const [address, login, millAddress, millLogin, forgeAddress, forgeLogin, folder] = process.argv.slice(2);
const mill = client(millAddress, millLogin);
const forge = client(forgeAddress, forgeLogin);
const now = Date.now();

await mill.call('telemetry', [
  { device: 'press-1', ts: now - 10 * MINUTE, oil: 80, meter: 1000 },
  { device: 'oven', ts: now - 10 * MINUTE, oil: 20 },
]);
await forge.call('telemetry', [{ device: 'press-1', ts: now - 40 * MINUTE, oil: 90, meter: 2 }]);
await mill.change({ machines: { 'press-1': { energy: 'meter', energy_unit: 'Wh' } } });
await forge.change({ machines: { 'press-1': { energy: 'meter', energy_unit: 'kWh' } } });

await check({ address, login, folder }, ({ page, dialog, open, button, picture, exported }) => {
  const main = page.getByRole('main');
  const link = (name) => main.getByRole('link', { name });
  const curve = (name) => page.locator('.u-series', { hasText: name });
  page.on('request', (request) => {
    const { pathname, searchParams: asked } = new URL(request.url());
    const isBare = asked.get('device_id') === 'press-1' && !asked.has('site') && asked.get('by') !== 'device';
    assert.ok(pathname !== '/v1/query' || !isBare, request.url());
  });
  return {
    'the overview has the sites, and does not ask for the first device': async () => {
      await page.getByText('Events per second').waitFor();
      await page.locator('summary.site', { hasText: 'forge' }).waitFor();
    },
    'each device is listed with its site': async () => {
      await open('devices');
      for (const name of ['press-1 at mill', 'press-1 at forge', 'oven at mill']) await link(name).waitFor();
      await picture('devices');
    },
    'the page of a shared name asks for the site': async () => {
      await open('devices/press-1?metric=oil');
      await link('press-1 at forge').click();
      await page.locator('[data-metric="oil"]', { hasText: '90' }).waitFor();
    },
    'a pin of a shared name has no value': async () => {
      await page.evaluate(() => localStorage.setItem('millpond.pins', '[{"device":"press-1","metric":"oil"}]'));
      await open('overview');
      await page.reload();
      await page.getByText('Several sites have a device press-1: forge, mill').waitFor();
    },
    'a trend has a curve for each site': async () => {
      await open('explore?metric0=oil&of0=press-1');
      for (const site of ['mill', 'forge']) await curve(`${site}/press-1 · oil`).waitFor();
      await picture('trend');
    },
    'an alarm of the chosen site is opened and acknowledged': async () => {
      await open('alerts?site=forge');
      await link(/forge · press-1 · hot/).click();
      await page.locator('.detail dd', { hasText: /^forge$/ }).waitFor();
      await button('Acknowledge').click();
      await button('Acknowledge', dialog).click();
      await page.locator('.detail').getByText('by admin').waitFor();
      await picture('alarm');
    },
    'each device is listed with the time of its own last event': async () => {
      await open('devices');
      for (const [site, minutes] of Object.entries({ mill: 10, forge: 40 })) {
        const time = new Date(now - minutes * MINUTE).toISOString();
        await link(`press-1 at ${site}`).locator(`time[datetime="${time}"]`).waitFor();
      }
    },
    'each curve has the unit of its site': async () => {
      await open('explore?metric0=meter&of0=press-1');
      await curve('mill/press-1 · meter (Wh)').waitFor();
      await curve('forge/press-1 · meter (kWh)').waitFor();
    },
    'an export has the unit and the site of each figure': async () => {
      const day = (ms) => new Date(ms).toISOString().slice(0, 10);
      await open(`export?devices=press-1&metrics=meter&first=${day(now - 60 * MINUTE)}&last=${day(now)}`);
      assert.deepEqual(
        (await exported()).map(([, device, meter, , , unit, site]) => [device, meter, unit, site].join()),
        ['device,meter,meter unit,site', 'press-1,2,kWh,forge', 'press-1,1000,Wh,mill'],
      );
    },
  };
});
