// A simulated plant for the console: 90 days of history, then new values each second until Ctrl-C. For the pictures of the
// documentation, and to try changes of the console.
//
//   millpond site init plant-7 --node line-1 --data /tmp/plant
//   millpond edge --config tests/console/plant.toml --set node.data=/tmp/plant
//   node tests/console/plant.mjs 127.0.0.1:1883 127.0.0.1:8080 "admin:$(cat /tmp/plant/admin.token)"
import mqtt from 'mqtt';

const [mqttAddress, httpAddress, login] = process.argv.slice(2);
if (!login) {
  console.error('usage: plant.mjs MQTT_HOST:PORT HTTP_HOST:PORT ADMIN:PASSWORD');
  process.exit(2);
}
const [SECOND, MINUTE, HOUR, DAY] = [1000, 60_000, 3_600_000, 86_400_000];
const start = Date.now();

/** The same noise for the same device, metric and time: from -1 to 1, and smooth over `period`. */
function noise(name, ms, period) {
  const at = ms / period;
  const value = (step) => {
    let hash = 2166136261 ^ step;
    for (const letter of name) hash = Math.imul(hash ^ letter.charCodeAt(0), 16777619);
    hash = Math.imul(hash ^ (hash >>> 15), 2246822507);
    return ((hash ^ (hash >>> 13)) >>> 0) / 2 ** 31 - 1;
  };
  const [step, part] = [Math.floor(at), at - Math.floor(at)];
  const smooth = part * part * (3 - 2 * part);
  return value(step) * (1 - smooth) + value(step + 1) * smooth;
}

/** How hard the plant works, from 0 to 1: two shifts from Monday to Friday, with breaks. */
function load(ms) {
  const date = new Date(ms);
  const hour = date.getHours() + date.getMinutes() / 60;
  // The present is always a working day, so that the pictures show a plant that works.
  if (start - ms > DAY && (date.getDay() === 0 || date.getDay() === 6)) return 0.04;
  const edge = (at) => 1 / (1 + Math.exp(-(hour - at) * 6));
  return start - ms > 12 * HOUR ? 0.08 + 0.92 * (edge(6) - edge(22)) : 1;
}

const round = (value, digits = 1) => Number(value.toFixed(digits));
const wave = (name, metric, ms) =>
  noise(name + metric, ms, 3 * HOUR) * 0.6 +
  noise(name + metric, ms, 7 * MINUTE) * 0.3 +
  noise(metric + name, ms, 9 * SECOND) * 0.1;

/** A fault rises from 0 to 1 since `hours` before the start, and so it did some days at other times. */
const fault = (ms, hours) => Math.min(Math.max((ms - start + hours * HOUR) / (hours * HOUR), 0), 1);
const now = (ms) => Math.max(start - ms, 0);

/** Machines stop now and then. */
function stateOf(name, ms) {
  if (load(ms) < 0.5) return 'maintenance';
  const luck = noise(`${name} stops`, ms, 6 * MINUTE);
  if (luck > 0.82) return 'jam';
  return luck < -0.7 ? 'waiting' : 'running';
}

const runs = new Map();
/** How long a machine has run, in minutes. It is asked in the order of time. */
function worked(name, ms) {
  const [then, before] = runs.get(name) ?? [ms, 0];
  const minutes = before + (stateOf(name, then) === 'running' ? (ms - then) / MINUTE : 0);
  runs.set(name, [ms, minutes]);
  return minutes;
}

const machines = {
  press: (name, ms) => {
    const work = load(ms);
    const worn = name === 'press-04' ? fault(ms, 2) : 0;
    const old = name === 'press-07' ? Math.max(0, 1 - Math.abs(now(ms) - 9 * DAY) / (2 * DAY)) : 0;
    return {
      temperature: round(24 + 38 * work + 5 * wave(name, 't', ms) + 19 * worn + 17 * old * work),
      force: round(Math.max(0, 320 * work + 30 * work * wave(name, 'f', ms)), 0),
      vibration: round(0.3 + 2.4 * work + 0.5 * wave(name, 'v', ms) + 3.6 * worn + 3.1 * old * work, 2),
      strokes: Math.floor(worked(name, ms) * 24),
      rejects: Math.floor(worked(name, ms) * 0.4),
      state: stateOf(name, ms),
    };
  },
  oven: (name, ms) => ({
    temperature: round(60 + 165 * load(ms) + 6 * wave(name, 't', ms)),
    power: round(2 + 42 * load(ms) + 4 * wave(name, 'p', ms)),
    door_open: noise(name, ms, 2 * MINUTE) > 0.85,
  }),
  filler: (name, ms) => ({
    speed: round(Math.max(0, 410 * load(ms) + 25 * wave(name, 's', ms)), 0),
    pressure: round(3.4 + 0.3 * wave(name, 'p', ms) - (name === 'filler-02' ? 0.9 * fault(ms, 0.5) : 0), 2),
    bottles: Math.floor(worked(name, ms) * 400),
    state: stateOf(name, ms),
  }),
  compressor: (name, ms) => ({
    pressure: round(7.2 + 0.25 * wave(name, 'p', ms), 2),
    temperature: round(48 + 20 * load(ms) + 4 * wave(name, 't', ms)),
    power: round(6 + 48 * load(ms) + 5 * wave(name, 'w', ms)),
  }),
  conveyor: (name, ms) => ({
    speed: round(Math.max(0, 0.8 * load(ms) + 0.05 * wave(name, 's', ms)), 2),
    current: round(0.4 + 7 * load(ms) + 0.8 * wave(name, 'c', ms), 1),
  }),
  meter: (name, ms) => ({
    power: round(40 + 260 * load(ms) + 22 * wave(name, 'p', ms), 0),
    energy: Math.floor(((ms - start + 100 * DAY) / HOUR) * 180),
  }),
};

const numbered = (type, count) =>
  Array.from({ length: count }, (_, at) => `${type}-${String(at + 1).padStart(2, '0')}`);
const names = [
  ...numbered('press', 12),
  ...numbered('oven', 6),
  ...numbered('filler', 8),
  ...numbered('compressor', 3),
  'conveyor-infeed-line-1',
  'conveyor-infeed-line-2',
  'conveyor-outfeed-palletizer-left',
  'conveyor-outfeed-palletizer-right',
  'meter-hall-1',
  'meter-hall-2',
  'meter-hall-3',
];
const reading = (name, ms) => machines[name.split('-')[0]](name, ms);

async function post(lines) {
  const response = await fetch(`http://${httpAddress}/v1/telemetry`, {
    method: 'POST',
    headers: { Authorization: `Basic ${btoa(login)}` },
    body: lines.join('\n'),
  });
  if (!response.ok) throw new Error(`${response.status}: ${await response.text()}`);
}

/** Values from `from` until `to` before the start, each `step`. */
async function history(from, to, step) {
  let lines = [];
  for (let ms = start - from; ms < start - to; ms += step) {
    for (const name of names) lines.push(JSON.stringify({ device: name, ts: ms, ...reading(name, ms) }));
    if (lines.length < 5000) continue;
    await post(lines);
    lines = [];
  }
  if (lines.length > 0) await post(lines);
}

await history(90 * DAY, DAY, 15 * MINUTE);
await history(DAY, 30 * MINUTE, MINUTE);
await history(30 * MINUTE, 0, 5 * SECOND);
console.log(`history: ${Date.now() - start} ms`);

const [username, ...password] = login.split(':');
const connect = (clientId) =>
  mqtt.connectAsync(`mqtt://${mqttAddress}`, { clientId, username, password: password.join(':'), protocolVersion: 5 });
const publish = (client, topic, value) =>
  client.publishAsync(topic, typeof value === 'string' ? value : JSON.stringify(value), { qos: 1 });

// One machine is switched off, so that the list of devices has all states.
for (const name of names.filter((name) => name !== 'filler-08')) {
  const client = await connect(name);
  await client.subscribeAsync(`devices/${name}/commands/+`, { qos: 1 });
  await publish(client, `devices/${name}/twin/reported`, { firmware: '2.4.1', recipe: 'standard', send_every_s: 1 });
  client.on('message', (topic) => void publish(client, `${topic}/result`, { done: true }));
  setInterval(() => void publish(client, `devices/${name}/telemetry`, reading(name, Date.now())), SECOND);
}

// One machine has not changed its recipe yet.
await fetch(`http://${httpAddress}/v1/devices/press-04/twin/desired`, {
  method: 'PATCH',
  headers: { Authorization: `Basic ${btoa(login)}` },
  body: JSON.stringify({ recipe: 'reduced speed', send_every_s: 1 }),
});

// Operators have explained most stops.
const headers = { Authorization: `Basic ${btoa(login)}` };
const { stops } = await (
  await fetch(`http://${httpAddress}/v1/plant/report?last=7d&place=stamping`, { headers })
).json();
const reasons = {
  fault: ['sheet', 'sheet', 'tool-broken'],
  idle: ['material', 'tool-change', 'container'],
};
for (const [at, { device_id, start, end, kind }] of stops.slice(3).entries()) {
  const body = JSON.stringify({ start, end, reason: reasons[kind]?.[at % 3] ?? 'orders' });
  await fetch(`http://${httpAddress}/v1/devices/${device_id}/stops`, { method: 'POST', headers, body });
}

// Messages that the node cannot use.
const others = await connect('gateway-hall-3');
setInterval(() => {
  void publish(others, 'hall/3/energy/l1', String(round(230 + noise('l1', Date.now(), MINUTE))));
  void publish(others, 'devices/oven-07/telemetry', { temperature: 'n/a' });
  void publish(others, 'devices/oven-03/telemetry', { temperature: 6553.5 });
}, 20 * SECOND);
console.log('running; Ctrl-C ends it');
