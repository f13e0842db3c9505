// Lets a refused plug in, and makes a value of its messages their time.
//
//   node devices.mjs ADDRESS ADMIN:PASSWORD MQTT_ADDRESS FOLDER
//
// FOLDER gets pictures of both pages.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import mqtt from 'mqtt';
import { launch, logIn } from './browser.mjs';

const [address, admin, broker, folder] = process.argv.slice(2);
const CLIENT = '<img src=x onerror=alert(1)>';

async function call(path, body) {
  const headers = { Authorization: `Basic ${btoa(admin)}`, 'Content-Type': 'application/json' };
  const response = await fetch(address + path, { method: body ? 'POST' : 'GET', headers, body: JSON.stringify(body) });
  assert.ok(response.ok, `${path}: ${response.status}`);
  return response.json();
}

const browser = await launch();
let plug;
try {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  const press = (name) => page.getByRole('button', { name, exact: true }).click();
  const heading = (name) => page.getByRole('heading', { name, exact: true });

  const { token, token_hash } = await call('/v1/setup/secrets', {});
  const value = { name: 'plug', role: 'device', token_hash };
  await call('/v1/site/config', { changes: [{ kind: 'users', name: 'plug', value }] });
  await call('/v1/telemetry', { device: 'filler', flow: 1 });
  plug = mqtt.connect(`mqtt://${broker}`, {
    clientId: CLIENT,
    username: 'plug',
    password: token,
    will: { topic: 'tele/compressor/LWT', payload: 'Offline' },
    reconnectOnConnackError: true,
  });
  plug.on('error', () => {});
  const connected = new Promise((resolve) => plug.once('connect', resolve));

  await logIn(page, address, admin);
  await heading('A device is refused').waitFor();
  await page.getByText('tele/compressor/LWT').waitFor();
  assert.equal(await page.locator('img').count(), 0, 'a name has become an element');
  await page.screenshot({ path: join(folder, 'refused.png') });
  await press('Permit this topic');
  await connected;
  await heading('Everything works').waitFor();

  const hourAgo = Math.floor(Date.now() / 1000) - 3600;
  const send = (power) =>
    plug.publishAsync('devices/plug/telemetry', JSON.stringify({ zeit: hourAgo + power, power }), { qos: 1 });
  await send(1);
  await send(2);
  await page.goto(`${address}/#/setup/topics`);
  await heading('Times that are not used').waitFor();
  await page.screenshot({ path: join(folder, 'untimed.png') });
  await press('Use as the time');
  await heading('Times that are not used').waitFor({ state: 'detached' });
  await send(3);
  const { points } = await call(`/v1/query?device_id=plug&metric=power&start=0&end=${(hourAgo + 60) * 1000}`);
  assert.deepEqual(points, [[(hourAgo + 3) * 1000, 3]]);
} finally {
  plug?.end(true);
  await browser.close();
}
