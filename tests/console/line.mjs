// A bottling line with known figures, for operate.mjs, tiles.mjs and reports.mjs. Its one shift of four hours began two hours ago.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { launch, logIn } from './browser.mjs';

export const ODD = '<img src=x onerror=alert(1)>';
export const MINUTE = 60_000;
const SHIFT = 240 * MINUTE;
export const today = (Math.floor(Date.now() / MINUTE) - 120) * MINUTE;
export const yesterday = today - 1440 * MINUTE;

/** The states of the filler, each from a minute of its shift. */
const YESTERDAY = { 0: 'running', 30: 'jam', 31: 'running', 60: 'jam', 70: 'change', 90: 'running', 270: 'off' };
const TODAY = {
  0: 'running',
  20: 'jam',
  30: 'running',
  50: 'jam',
  51: 'running',
  70: 'waiting',
  90: 'running',
  115: 'jam',
};
const PIECES_PER_MINUTE = { Water: 24, Juice: 16 };

export const FILLER = {
  label: 'Filler',
  place: 'bottling',
  state: 'state',
  states: {
    running: { kind: 'running', label: 'Running' },
    jam: { kind: 'fault', label: 'Jam' },
    waiting: { kind: 'idle', label: 'Waiting' },
    change: { kind: 'setup', label: 'Changeover' },
    off: { kind: 'idle', label: 'Off' },
  },
  pieces: 'bottles',
  product: 'recipe',
  cycle: '2s',
  cycles: { Water: '2s', Juice: '3s' },
  short_stop: '2m',
  target: 75,
  max_gap: '1h',
  metrics: { temperature: { label: 'Temperature', unit: 'Cel', decimals: 0, high: 80, target: 60 } },
};
export const REASONS = {
  bottle: { label: 'Bottle fell over' },
  caps: { label: 'No caps' },
  cleaning: { label: 'Cleaning', kind: 'planned_stop' },
  format: { label: 'Format change', kind: 'setup' },
  labels: { label: 'No labels' },
  odd: { label: ODD },
  sheet: { label: 'Sheet stuck', places: ['stamping'] },
};

export function client(address, login) {
  const call = async (path, body) => {
    const response = await fetch(`${address}/v1/${path}`, {
      headers: { authorization: `Basic ${btoa(login)}` },
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
    const text = await response.text();
    assert.ok(response.ok, `${path}: ${text}`);
    return text && JSON.parse(text);
  };
  const change = (entries) => {
    const changes = Object.entries(entries).flatMap(([kind, named]) =>
      Object.entries(named).map(([name, value]) => ({ kind, name, value: value && { name, ...value } })),
    );
    return call('site/config', { changes });
  };
  return { call, change };
}

function history() {
  const events = [];
  let bottles = 0;
  let state;
  for (let ts = yesterday; ts <= today + 120 * MINUTE; ts += MINUTE) {
    const minute = (ts - (ts < today ? yesterday : today)) / MINUTE;
    state = (ts < today ? YESTERDAY : TODAY)[minute] ?? state;
    const recipe = ts < today && minute >= 80 && minute < 600 ? 'Juice' : 'Water';
    const temperature = ts < today ? 60 : 55 + minute / 4;
    events.push({ device: 'filler', ts, state, bottles, recipe, temperature, pressure: 3 + (minute % 20) / 50 });
    events.push({ device: 'capper', ts, state: minute < 60 ? 'Running' : 'running', temperature: 40 });
    if (state === 'running') bottles += PIECES_PER_MINUTE[recipe];
  }
  return events;
}

export async function setUp({ call, change }) {
  const clock = (ms) => new Date(ms).toISOString().slice(11, 16);
  await call('telemetry', history());
  await change({
    places: { bottling: { label: 'Bottling', lead: 'filler' }, stamping: { label: 'Stamping' } },
    shifts: { day: { label: 'Day', hours: `${clock(today)}-${clock(today + SHIFT)}` } },
    machines: { filler: FILLER, capper: { label: 'Capper', place: 'bottling', state: 'state', max_gap: '1h' } },
  });
}

/** Runs named checks in their order, in one browser. `folder` gets their pictures. */
export async function check({ address, login, folder, screen }, checks) {
  const browser = await launch();
  const context = await browser.newContext({ locale: 'en-US', timezoneId: 'UTC', ...screen });
  const page = await context.newPage();
  page.setDefaultTimeout(Number(process.env.WAIT_MS ?? 120_000));
  const tools = {
    page,
    dialog: page.getByRole('dialog'),
    open: (view) => page.goto(`${address}/#/${view}`),
    region: (name) => page.getByRole('region', { name, exact: true }),
    button: (name, within = page) => within.getByRole('button', { name, exact: true }),
    /** Starts the export of the page, and returns the cells of its file. */
    exported: async () => {
      const download = page.waitForEvent('download');
      await tools.button('Export').click();
      const text = await readFile(await (await download).path(), 'utf8');
      return text
        .trim()
        .split('\r\n')
        .map((line) => line.split(','));
    },
    picture: async (name) => {
      for (const colorScheme of ['dark', 'light']) {
        await page.emulateMedia({ colorScheme });
        await page.screenshot({ path: join(folder, `${name}-${colorScheme}.png`) });
      }
    },
  };
  try {
    await logIn(page, address, login);
    for (const [name, run] of Object.entries(checks(tools))) {
      console.log(name);
      await run();
      assert.equal(await page.locator('img').count(), 0, 'a text has become an element');
    }
  } catch (error) {
    await page.screenshot({ path: join(folder, 'failure.png') });
    throw error;
  } finally {
    await browser.close();
  }
}
