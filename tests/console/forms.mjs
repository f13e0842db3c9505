// What forms make of typed text, and how the console writes records and tables. `npm test` in src/console runs this.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

process.env.TZ = 'Europe/Berlin';
const units = '../../src/console/node_modules/.units';
const { place, tidy, withAddress, withName, withUntouched } = await import(`${units}/setup/tidy.mjs`);
const { hintOf } = await import(`${units}/setup/schema.mjs`);
const { grouped } = await import(`${units}/setup/groups.mjs`);
const { asCsv, cellsOf, problemsByRow, withCells } = await import(`${units}/machines/table.mjs`);
const { parametersOf, proposedName, sourceOf } = await import(`${units}/machines/types.mjs`);
const { sentenceOf } = await import(`${units}/audit/sentence.mjs`);
const { head, parsedPage, writeRows } = await import(`${units}/export/table.mjs`);

test('an address gets the scheme of its kind', () => {
  const url = (kind, url) => withAddress({ kind, url }).url;
  assert.equal(url('modbus', ' 10.0.0.7 '), 'tcp://10.0.0.7');
  assert.equal(url('ethernet_ip', '10.0.0.12/3'), 'enip://10.0.0.12/3');
  assert.equal(url('modbus', '/dev/ttyUSB0'), 'rtu:///dev/ttyUSB0');
  assert.equal(url('opcua', 'plc:4841'), 'opc.tcp://plc:4841');
  assert.equal(url('mqtt', 'mqtt+tls://broker'), 'mqtt+tls://broker');
  assert.equal(url('webhook', '(secret)'), '(secret)');
});

test('a connection string keeps its encryption, and its password becomes a secret', () => {
  assert.deepEqual(withAddress({ kind: 'postgres', target: 'postgresql://me:p%40s@db:5433/plant?sslmode=require' }), {
    kind: 'postgres',
    target: 'postgres+tls://db:5433/plant',
    login: { user: 'me', password: 'p@s' },
  });
});

test('a label means its place, unless two have it', () => {
  const known = [
    { name: 'l1', label: 'Line 1' },
    { name: 'a', label: 'Press' },
    { name: 'b', label: 'Press' },
  ];
  assert.deepEqual(
    ['line 1', 'Press', 'a'].map((text) => place(text, known)),
    ['l1', 'Press', 'a'],
  );
  const schema = {
    properties: { label: {}, places: { items: {} }, cycles: { additionalProperties: {} } },
  };
  assert.deepEqual(tidy({ label: 'Line 1', places: ['Line 1'], cycles: { place: 'Line 1' } }, schema, known), {
    label: 'Line 1',
    places: ['l1'],
    cycles: { place: 'Line 1' },
  });
});

test('a name with spaces becomes the label, but a device keeps its name', () => {
  const schema = { properties: { label: {} } };
  assert.deepEqual(withName({ name: 'Straße Süd' }, 'places', schema), { name: 'strasse-sud', label: 'Straße Süd' });
  assert.deepEqual(withName({ name: 'Press 1' }, 'machines', schema), { name: 'Press 1' });
});

test('no hint speaks of unset keys', () => {
  const hints = [];
  JSON.parse(readFileSync(new URL('../../deploy/millpond.schema.json', import.meta.url), 'utf8'), (key, value) => {
    if (key === 'description' && typeof value === 'string') hints.push(hintOf({ description: value }));
    return value;
  });
  assert.ok(hints.length > 100);
  assert.deepEqual(
    hints.filter((hint) => /Default:|unset|`/.test(hint)),
    [],
  );
});

test('a record of the audit trail is a sentence', () => {
  const said = (operation, object, more) => sentenceOf('anna', { operation, object, outcome: 'done', ...more });
  assert.equal(said('apply', 'users/bert', { after: {} }), 'anna added the user bert');
  assert.equal(said('reload', 'device_types/oven', { before: {} }), 'anna deleted the device type oven');
  assert.equal(
    said('PUT /v1/site/definitions/{kind}/{name}', 'rules/hot', { before: 'a', after: 'b' }),
    'anna changed the rule hot',
  );
  assert.equal(
    said('POST /v1/devices/{device}/commands', 'devices/a', { request: { name: 'stop' } }),
    'anna sent the command stop to a',
  );
  assert.equal(
    said('DELETE /v1/devices/{device}', 'devices/$&', { outcome: 'refused' }),
    'anna tried to delete the device $&',
  );
});

async function exported(pages, hasComma) {
  const rows = [];
  await writeRows(
    { site: '', device: 'press', units: Object.keys(pages).map(() => 'Wh') },
    { metrics: Object.keys(pages), hasSite: false, hasComma },
    async (metric, cursor = 0) => pages[metric][cursor],
    (row) => rows.push(row.trim()),
  );
  return rows;
}

test('an export joins pages by time, and keeps readings of the same time', async () => {
  const a = [
    {
      points: [
        [0, 1.5],
        [1000, 2],
      ],
      cursor: '1',
    },
    { points: [[1000, -3]], quality: { bad: [0] } },
  ];
  const b = [{ points: [], cursor: '1' }, { points: [[1000, '=1;2']] }];
  assert.deepEqual(await exported({ a, b }, true), [
    '1970-01-01 01:00:00;press;1,5;;;0;Wh;Wh',
    `1970-01-01 01:00:01;press;2;"'=1;2";;1000;Wh;Wh`,
    '1970-01-01 01:00:01;press;-3;;a: bad;1000;Wh;Wh',
  ]);
});

test('the units and the site of an export follow its older columns', () => {
  const titles = head({ metrics: ['a', 'b'], hasSite: true, hasComma: false }).trim();
  assert.equal(titles, 'time,device,a,b,notes,epoch_ms,a unit,b unit,site');
});

test('an export fails when a node cuts a series without a cursor', async () => {
  await assert.rejects(exported({ a: [{ points: [[0, 1]], truncated: true }] }), /cannot return all values/);
});

test('an export keeps all digits of a large counter', () => {
  const { points } = parsedPage('{"points":[[1,9007199254740993],[2,",9007199254740993]"]]}');
  assert.deepEqual(
    points.map(([, value]) => value),
    ['9007199254740993', ',9007199254740993]'],
  );
});

test('what a user has not touched is sent as it was loaded', () => {
  const loaded = { cycle: '1H', source: { url: 'plc', every: '1s' }, scrap: 'bad' };
  const unedited = { cycle: '1h', source: { url: 'tcp://plc', every: '1s' }, scrap: 'bad' };
  const edited = { cycle: '1h', source: { url: 'tcp://plc', every: '2s' } };
  assert.deepEqual(withUntouched(edited, unedited, loaded), { cycle: '1H', source: { url: 'plc', every: '2s' } });
});

test('a type is named like its machine without the number', () => {
  assert.deepEqual(['press-1', 'Oven 12', 'saw', 'hall.mill_2', '7'].map(proposedName), [
    'press',
    'Oven',
    'saw',
    'hall-mill',
    'machine',
  ]);
});

test('parameters fill the source of a type, and keep their types', () => {
  const type = { source: { url: `tcp://\${address}/\${name}`, unit_id: `\${unit}` }, parameters: { unit: 1 } };
  assert.deepEqual(parametersOf(type), ['address', 'unit']);
  assert.deepEqual(sourceOf(type, { name: 'p1', parameters: { address: 'plc' } }), { url: 'tcp://plc/p1', unit_id: 1 });
});

test('pasted cells may be quoted, empty, or separated by semicolons', () => {
  assert.deepEqual(cellsOf('a\t\t"12"" saw"\r\nb\t"two\nlines"\t3" pipe\r\n'), [
    ['a', '', '12" saw'],
    ['b', 'two lines', '3" pipe'],
  ]);
  assert.deepEqual(cellsOf('a;1,5\nb;2,5'), [
    ['a', '1,5'],
    ['b', '2,5'],
  ]);
  assert.deepEqual(cellsOf('Press 1, left\n'), [['Press 1, left']]);
});

test('pasted cells go to the columns of their titles, or else start at the chosen cell', () => {
  const empty = { titles: ['name', 'label', 'address'], rows: [] };
  const csv = (text, row, column) => asCsv(withCells(empty, cellsOf(text), row, column));
  assert.equal(
    csv('Address\tMachine\tYear\nplc\tp1\t2019', 0, 1),
    '"name","label","address","Year"\n"p1",,"plc","2019"\n',
  );
  assert.equal(csv('Big\tplc\tmore', 1, 1), '"name","label","address",\n,,,\n,"Big","plc","more"\n');
});

test('a problem of a table finds its row by the line or by the name', () => {
  const table = { rows: [['p1'], ['p2']] };
  const rows = (message) => problemsByRow(message, table).map(([row]) => row);
  assert.deepEqual(rows('line 3: the name is missing'), [1]);
  assert.deepEqual(rows('sources p2, from the type press: no; machines p1: no; and 3 more'), [1, 0, -1]);
});

test('machines with the same changes are one group', () => {
  const affected = [
    { machine: 'p10', changes: ['a', 'b'] },
    { machine: 'p2', changes: ['c', 'a', 'b'] },
  ];
  assert.deepEqual(grouped(affected, 'changes'), [
    { machines: ['p2', 'p10'], words: ['a', 'b'] },
    { machines: ['p2'], words: ['c'] },
  ]);
});
