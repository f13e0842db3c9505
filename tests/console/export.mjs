// Exports a month with more values than one query returns, and more rows than one sheet holds.
//
//   node export.mjs ADDRESS ADMIN:PASSWORD FOLDER
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { expectErrors, OFFLINE } from './errors.mjs';
import { check, client } from './line.mjs';

const [address, login, folder] = process.argv.slice(2);
const { call } = client(address, login);
const EVERY_MS = 2400;
const DAY_ROWS = 36_000;
const now = new Date();
const [start, end] = [2, 1].map((ago) => Date.UTC(now.getUTCFullYear(), now.getUTCMonth() - ago));
const rows = (end - start) / EVERY_MS;
const day = (ms) => new Date(ms).toISOString().slice(0, 10);

// The first and the last event are outside the month.
for (let first = -1; first <= rows; first += 10_000) {
  const numbers = Array.from({ length: Math.min(10_000, rows + 1 - first) }, (_, at) => first + at);
  await call(
    'telemetry',
    numbers.map((n) => ({
      device: 'meter',
      ts: start + n * EVERY_MS,
      kwh: n + 1,
      ...(n % 1000 === 0 && { tariff: 'day' }),
    })),
  );
}

await check({ address, login, folder }, ({ page, open, button, picture }) => {
  const downloads = [];
  page.on('download', (download) => downloads.push(download));
  async function saved(count) {
    while (downloads.length < count) await page.waitForEvent('download', { timeout: 600_000 });
    const files = downloads.splice(0).sort((a, b) => a.suggestedFilename().localeCompare(b.suggestedFilename()));
    return Promise.all(files.map(async (file) => (await readFile(await file.path(), 'utf8')).trim().split('\r\n')));
  }
  return {
    'each reading is in the files once, although a request fails': async () => {
      await open('export');
      await page.getByLabel('First day').fill(day(start));
      await page.getByLabel('Last day').fill(day(end - 1));
      await page.getByLabel('kwh').check();
      await page.getByLabel('tariff').check();
      let fail;
      const seen = new Promise((resolve) => {
        fail = resolve;
      });
      expectErrors(...OFFLINE);
      await page.route(/cursor=/, (route) => seen.then(() => route.abort()), { times: 1 });
      await button('Export').click();
      await page.getByText('50,000 rows so far').waitFor();
      await picture('export');
      fail();
      const files = await saved(2);
      for (const lines of files)
        assert.equal(lines.shift(), 'time,device,kwh,tariff,notes,epoch_ms,kwh unit,tariff unit');
      assert.deepEqual(
        files.map((lines) => lines.length),
        [1_000_000, rows - 1_000_000],
      );
      const isWrong = (line, n) =>
        line.slice(20) !== `meter,${n + 1},${n % 1000 ? '' : 'day'},,${start + n * EVERY_MS},,`;
      assert.equal(files.flat().find(isWrong), undefined);
    },
    'each day has its increase': async () => {
      await page.getByLabel('tariff').uncheck();
      await page.getByLabel('A row for').selectOption('1d');
      await page.getByLabel('Value of each step').selectOption('increase');
      await button('Export').click();
      const [[, ...lines]] = await saved(1);
      assert.deepEqual(
        lines.map((line) => Number(line.split(',')[2])),
        Array(rows / DAY_ROWS).fill(DAY_ROWS),
      );
    },
  };
});
