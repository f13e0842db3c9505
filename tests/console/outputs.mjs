// Trends, exports and paper have the plant's days, a mean over time, units, and whole lists.
//
//   node outputs.mjs ADDRESS ADMIN:PASSWORD FOLDER
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { check, client, MINUTE } from './line.mjs';

const [address, login, folder] = process.argv.slice(2);
const { call, change } = client(address, login);
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const ZONE = 'Asia/Tokyo';
const OFFSET = 9 * HOUR;
const now = Date.now();
/** The start of the plant's yesterday. */
const midnight = Math.floor((now + OFFSET) / DAY) * DAY - DAY - OFFSET;
const times = (count, make) => Array.from({ length: count }, (_, at) => make(at));

await call('site/config', { changes: [{ kind: 'settings', name: 'ingest.time_zone', value: { value: ZONE } }] });
await call('telemetry', [
  { device: 'freezer', ts: midnight, temperature: -20 },
  ...times(60, (at) => ({ device: 'freezer', ts: midnight + 4 * HOUR + at * 10_000, temperature: 4 })),
  { device: 'freezer', ts: midnight + 4 * HOUR + 10 * MINUTE, temperature: -20 },
  ...times(200, (at) => ({ device: `sensor-${at}`, ts: now - MINUTE, level: at, mode: 'running' })),
  ...times(26, (at) => ({ device: 'oven', ts: midnight + (at - 1) * HOUR, meter: (at + 100) * 10_000 })),
  ...times(26, (at) => ({ device: 'kiln', ts: midnight + (at - 1) * HOUR, meter: (at + 100) * 10 })),
  ...times(17, (at) => ({
    device: 'press',
    ts: now - (17 - at) * MINUTE,
    state: 'running',
    parts: at * 5,
    job: `job-${at}`,
  })),
  { device: 'panel', ts: now, ...Object.fromEntries(times(30, (at) => [`tag-${at}`, at])) },
]);
await change({
  places: { hall: {} },
  dashboards: {
    long: {
      tiles: [
        { kind: 'table', place: 'hall', width: 12 },
        { kind: 'timeline', place: 'hall', width: 12 },
      ],
    },
  },
  machines: {
    ...Object.fromEntries(times(80, (at) => [`sensor-${at}`, { place: 'hall', state: 'mode' }])),
    press: { state: 'state', pieces: 'parts', order: 'job' },
    oven: { energy: 'meter', energy_unit: 'Wh' },
    kiln: { energy: 'meter', energy_unit: 'kWh' },
  },
});

for (const at of times(12, (at) => now - (14 - at) * MINUTE)) {
  await call('devices/press/scrap', { pieces: 1, reason: 'Burr', at });
}

await check({ address, login, folder }, ({ page, open, button, picture, exported }) => {
  const responseTo = async (aggregate, action) => {
    const wanted = page.waitForResponse(new RegExp(`/v1/query.*aggregate=${aggregate}&`));
    await action();
    const { points, series } = await (await wanted).json();
    return points ?? series[0].points;
  };
  /** Runs a check as the page is on paper, where nothing scrolls. */
  const onPaper = async (look) => {
    await page.emulateMedia({ media: 'print' });
    await page.evaluate(() => dispatchEvent(new Event('beforeprint')));
    await look();
    await page.waitForFunction(() =>
      [...document.querySelectorAll('main *')].every(
        (box) => getComputedStyle(box).overflowY !== 'auto' || box.scrollHeight <= box.clientHeight + 1,
      ),
    );
    await page.evaluate(() => dispatchEvent(new Event('afterprint')));
    await page.emulateMedia({ media: 'screen' });
  };
  return {
    'a trend of a year has the mean over time of the days of the plant': async () => {
      await page.getByText(ZONE).waitFor();
      const [[start, mean]] = await responseTo('time_mean', () =>
        open('explore?metric0=temperature&of0=freezer&range=365d'),
      );
      assert.deepEqual([start, mean.toFixed(1)], [midnight, '-19.8']);
      await page.locator('.u-series', { hasText: 'freezer' }).waitFor();
      await picture('freezer');
    },
    'the file of a trend has the same days': async () => {
      const file = await page.request.get(
        address + (await page.getByRole('link', { name: 'CSV' }).getAttribute('href')),
      );
      assert.match(await file.text(), /T00:00:00[.0]*\+09:00,-19\.8/);
    },
    'the mean of readings can be chosen': async () => {
      const [[, mean]] = await responseTo('mean', () => button('Mean of readings').click());
      assert.equal(mean.toFixed(1), '3.2');
    },
    'a trend says where it continues an old reading': async () => {
      await open('explore?metric0=temperature&of0=freezer&range=24h');
      await page.getByText('the curve continues the last one').waitFor();
    },
    'the chart of a device has the mean over time': async () => {
      await open('devices/freezer?range=7d');
      await page.getByRole('figure').getByText('Mean over time').waitFor();
    },
    'a trend of many devices names its faster mean': async () => {
      await open('explore?metric0=level&by0=none');
      await page.getByText('the curve is the mean of readings').waitFor();
      await responseTo('time_mean', () => button('Mean over time').click());
    },
    'an export names the unit of each machine': async () => {
      const day = new Date(midnight + OFFSET).toISOString().slice(0, 10);
      await open(`export?devices=oven,kiln&metrics=meter&step=1d&aggregate=last&first=${day}&last=${day}`);
      assert.deepEqual(
        (await exported()).map(([time, device, meter, , , unit]) => [time, device, meter, unit].join()),
        ['time,device,meter,meter unit', `${day} 00:00:00,oven,1240000,Wh`, `${day} 00:00:00,kiln,1240,kWh`],
      );
    },
    'a trend has the same units': async () => {
      await open('explore?metric0=meter&of0=oven,kiln&by0=device&range=7d');
      for (const name of ['oven · meter (Wh)', 'kiln · meter (kWh)']) await page.getByText(name).waitFor();
    },
    'a printed report has all orders and entries': async () => {
      await open('reports?place=press&last=24h');
      for (const total of [17, 12]) await page.getByText(`10 of ${total} are shown.`).waitFor();
      await onPaper(async () => {
        await page.locator('.orders > li').nth(16).waitFor();
        await page.getByText('scrap · Burr').nth(11).waitFor();
      });
    },
    'a printed device has all its values': async () => {
      await open('devices/panel');
      await onPaper(() => page.locator('[data-metric]').nth(29).waitFor());
    },
    'a printed dashboard has all its machines': async () => {
      await open('plant/long');
      await page.locator('.tile tbody tr').nth(79).waitFor();
      await page.locator('.cells > li').nth(79).waitFor();
      await onPaper(() => page.pdf({ path: join(folder, 'dashboard.pdf') }));
    },
    'a printed list of devices says that it is cut': async () => {
      await open('devices');
      await onPaper(() => page.getByText('There may be more.').waitFor());
    },
  };
});
