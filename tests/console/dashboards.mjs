// Runs every query of the dashboards in deploy/grafana as Grafana's Prometheus data source does, and checks that each panel
// has data. A Prometheus with the same values must give the same answers.
//
//   node dashboards.mjs http://127.0.0.1:8080 ADMIN_TOKEN FOLDER
//
// The node has the configuration in plant.toml and no devices. `prometheus` and `promtool` are on PATH.
import { execFileSync, spawn } from 'node:child_process';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';

const [node, token, folder] = process.argv.slice(2);
if (!folder) {
  console.error('usage: dashboards.mjs NODE ADMIN_TOKEN FOLDER');
  process.exit(2);
}
const [SECOND, MINUTE, HOUR] = [1000, 60_000, 3_600_000];
const WAIT_MS = 60_000;
/** Values are between the times of the points, so that it does not matter to which point a value at the edge belongs. */
const END = Math.floor(Date.now() / MINUTE) * MINUTE;
const VALUES = 6 * 60;
const DEVICES = ['press-01', 'press-02', 'press-03.left', 'press-04', 'oven-01', 'oven-02', 'oven-03 (new)'];

/** One press has been too hot for half an hour, so that there is an alert. */
const temperature = (device, minute) =>
  40 +
  DEVICES.indexOf(device) * 5 +
  ((minute * 7 + DEVICES.indexOf(device)) % 60) / 10 +
  (device === 'press-02' && minute < 30 ? 40 : 0);
const timeOf = (minute) => END - minute * MINUTE - 20 * SECOND;
const typeOf = (device) => device.split('-')[0];
const minutes = Array.from({ length: VALUES }, (_, at) => VALUES - 1 - at);

const authorization = { Authorization: `Bearer ${token}` };

async function json(url, init = {}) {
  const response = await fetch(url, { ...init, headers: { ...authorization, ...init.headers } });
  if (!response.ok) throw new Error(`${url} ${init.body ?? ''}: ${response.status} ${await response.text()}`);
  return response.json();
}

/** A data source: the node or a Prometheus. `interval` is its setting "Scrape interval". */
class Source {
  constructor(address, interval) {
    this.address = address;
    this.interval = interval;
  }

  /** Grafana sends queries as forms. */
  async ask(route, form) {
    const answer = await json(`${this.address}/api/v1/${route}`, { method: 'POST', body: new URLSearchParams(form) });
    return answer.data.result;
  }

  /** The values of a variable: `label_values(label)` or `label_values(selector, label)`. */
  async variable(query, range) {
    const [, selector, label] = /^label_values\((?:(.*),\s*)?([\w]+)\)$/.exec(query);
    const params = new URLSearchParams({ start: range.start / 1000, end: range.end / 1000 });
    if (selector) params.set('match[]', selector);
    return (await json(`${this.address}/api/v1/label/${label}/values?${params}`)).data;
  }

  async panel({ expr, instant }, variables, { start, end, width }) {
    const step = Math.max(this.interval, (end - start) / width);
    const rate = Math.max(step + this.interval, 4 * this.interval);
    const query = filled(expr, { ...variables, __interval: `${step / 1000}s`, __rate_interval: `${rate / 1000}s` });
    const aligned = (ms) => (Math.floor(ms / step) * step) / 1000;
    return instant
      ? { query, result: await this.ask('query', { query, time: end / 1000 }) }
      : {
          query,
          result: await this.ask('query_range', { query, start: aligned(start), end: aligned(end), step: step / 1000 }),
        };
  }
}

const filled = (text, variables) => text.replace(/\$(\w+)/g, (all, name) => variables[name] ?? all);

/** One or several chosen values, as the data source writes them into a regular expression. */
function chosen(values) {
  const escaped = values.map((value) => value.replace(/\\/g, '\\\\\\\\').replace(/[$^*{}[\]'+?.()|]/g, '\\\\$&'));
  return escaped.length > 1 ? `(${escaped.join('|')})` : escaped[0];
}

const dashboard = async (name) =>
  JSON.parse(await readFile(new URL(`../../deploy/grafana/${name}.json`, import.meta.url), 'utf8'));
const panelsOf = (board) =>
  board.panels.flatMap((panel) => [panel, ...(panel.panels ?? [])]).filter((panel) => panel.targets);
const pointsOf = (series) => series.values ?? [series.value];
const hasData = (result) =>
  result.some((series) => pointsOf(series).some(([, value]) => Number.isFinite(Number(value))));

const problems = [];
const check = (condition, message) => condition || problems.push(message);

async function publish() {
  const rows = minutes.flatMap((minute) =>
    DEVICES.map((device) => JSON.stringify({ device, ts: timeOf(minute), temperature: temperature(device, minute) })),
  );
  await json(`${node}/v1/telemetry`, { method: 'POST', body: rows.join('\n') });
}

/** Writes the same values as Prometheus has after it scraped them. */
async function backfill(data) {
  const lines = DEVICES.flatMap((device) =>
    minutes.map(
      (minute) =>
        `temperature{device="${device}",type="${typeOf(device)}"} ${temperature(device, minute)} ${timeOf(minute) / 1000}`,
    ),
  );
  const file = join(folder, 'values.txt');
  await writeFile(file, `# TYPE temperature gauge\n${lines.join('\n')}\n# EOF\n`);
  execFileSync('promtool', ['tsdb', 'create-blocks-from', 'openmetrics', file, data], { stdio: 'ignore' });
}

/** A Prometheus that scrapes the node, and has the values of the devices. */
async function prometheus() {
  const data = join(folder, 'prometheus');
  await mkdir(data, { recursive: true });
  await backfill(data);
  const config = join(folder, 'prometheus.yml');
  const job = {
    job_name: 'millpond',
    static_configs: [{ targets: [new URL(node).host] }],
    authorization: { credentials: token },
  };
  // JSON is YAML.
  await writeFile(config, JSON.stringify({ global: { scrape_interval: '1s' }, scrape_configs: [job] }));
  const port = await freePort();
  const args = [`--config.file=${config}`, `--storage.tsdb.path=${data}`, `--web.listen-address=127.0.0.1:${port}`];
  const child = spawn('prometheus', args, { stdio: 'ignore' });
  return { child, source: new Source(`http://127.0.0.1:${port}`, SECOND) };
}

const freePort = () =>
  new Promise((done) => {
    const server = createServer().listen(0, '127.0.0.1', () => {
      const { port } = server.address();
      server.close(() => done(port));
    });
  });

async function until(what, attempt) {
  for (const start = Date.now(); ;) {
    const found = await attempt().catch(() => undefined);
    if (found) return found;
    if (Date.now() - start > WAIT_MS) throw new Error(`waited a minute for ${what}`);
    await new Promise((done) => setTimeout(done, 200));
  }
}

/** All panels of the devices, with everything chosen, one type, and devices whose names have special characters. */
async function devices(peer) {
  const source = new Source(`${node}/prometheus`, MINUTE);
  const board = await dashboard('devices');
  const range = { start: END - 6 * HOUR, end: END, width: 800 };
  const variables = { metric: 'temperature', type: '.*' };
  for (const { name, type, query } of board.templating.list) {
    if (type !== 'query') continue;
    const values = await source.variable(filled(query.query, variables), range);
    const expected = { metric: 'temperature', type: 'press', device: 'oven-03 (new)' }[name];
    check(values.includes(expected), `variable ${name} has no ${expected}: ${values}`);
  }
  const choices = [
    { type: '.*', device: '.*' },
    { type: chosen(['press']), device: '.*' },
    { type: '.*', device: chosen(['press-02', 'press-03.left', 'oven-03 (new)']) },
  ];
  for (const choice of choices) {
    for (const panel of panelsOf(board)) {
      for (const target of panel.targets) {
        const { query, result } = await source.panel(target, { ...variables, ...choice }, range);
        check(hasData(result), `${panel.title}: no data for ${query}`);
        if (!query.includes('ALERTS')) await compare(peer, target, query, result, range);
      }
    }
  }
}

/** The same expression at the same times. Prometheus 2 wants the metric before the braces. */
async function compare(peer, { instant }, query, result, { start, end }) {
  const theirs = query.replace(/\{"(\w+)",/g, '$1{');
  const answer = instant
    ? await peer.ask('query', { query: theirs, time: end / 1000 })
    : await peer.ask('query_range', { query: theirs, start: start / 1000, end: end / 1000, step: 60 });
  const table = (series) =>
    new Map(
      series.flatMap(({ metric, ...one }) => {
        const name = metric.device ?? metric.type;
        return pointsOf(one).map(([time, value]) => [`${name} at ${time}`, Number(value)]);
      }),
    );
  const [ours, others] = [table(result), table(answer)];
  const differing = [...new Set([...ours.keys(), ...others.keys()])].filter(
    (key) => !(Math.abs(ours.get(key) - others.get(key)) < 1e-9),
  );
  const [first] = differing;
  check(
    differing.length === 0,
    `${query}: ${differing.length} of ${others.size} points differ from Prometheus: ${first}: ${ours.get(first)}, not ${others.get(first)}`,
  );
}

/** The panels about the node, from what Prometheus scraped. */
async function nodes(source) {
  const board = await dashboard('millpond');
  await until('some scrapes', async () => {
    await json(`${node}/v1/telemetry`, { method: 'POST', body: '{"device":"press-01","temperature":40}' });
    const [series] = await source.ask('query', { query: 'count_over_time(millpond_events_accepted_total[1m])' });
    return Number(series?.value[1]) > 5;
  });
  const range = { start: Date.now() - MINUTE, end: Date.now(), width: 60 };
  for (const { type, query } of board.templating.list) {
    if (type !== 'query') continue;
    check((await source.variable(query.query, range)).length > 0, `${query.query} is empty`);
  }
  for (const panel of panelsOf(board)) {
    for (const target of panel.targets) {
      const { query, result } = await source.panel(target, { instance: '.*' }, range);
      check(hasData(result), `${panel.title}: no data for ${query}`);
    }
  }
}

await publish();
const { child, source } = await prometheus();
try {
  await until('Prometheus', () => source.ask('query', { query: 'temperature' }));
  await devices(source);
  await nodes(source);
} finally {
  child.kill();
}
for (const problem of problems) console.error(problem);
process.exitCode = problems.length > 0 ? 1 : 0;
