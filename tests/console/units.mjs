// Tests of the console's decisions, without a browser: `npm test` in src/console.
import assert from 'node:assert/strict';
import { test } from 'node:test';

const units = '../../src/console/node_modules/.units';
const { deltaOf, parsedObject, patchOf } = await import(`${units}/device/patch.mjs`);
const { everyDefinition, hasComments, parsedDefinition, problemsIn, withValue, written } = await import(
  `${units}/definitions/text.mjs`
);
const { numbers, rounded, stepsOf, ticksOf, untilLastReading, withGaps } = await import(`${units}/points.mjs`);
const { atEachSite, inCloud } = await import(`${units}/sited.mjs`);
const { chosenOf, pinOf, recent } = await import(`${units}/operate/choice.mjs`);

test('a patch has only what differs, and null for removed keys', () => {
  const before = { speed: 4, mode: 'auto', light: { red: 1, green: 2 } };
  const after = { speed: 5, light: { red: 1, green: 3 }, list: [1] };
  assert.deepEqual(patchOf(before, after), { mode: null, speed: 5, light: { green: 3 }, list: [1] });
  assert.deepEqual(patchOf(before, before), {});
});

test('a delta has only desired keys that the device reports differently', () => {
  const reported = { speed: 4, firmware: '2.4', light: { red: 1, green: 2 } };
  assert.deepEqual(deltaOf(reported, { speed: 4, light: { green: 3 }, mode: 'auto' }), {
    light: { green: 3 },
    mode: 'auto',
  });
});

test('only JSON objects are states', () => {
  assert.deepEqual(parsedObject(' '), {});
  for (const text of ['[1]', '5', 'null', '{"speed":']) assert.equal(parsedObject(text), undefined, text);
});

test('problems belong to the fields that the server names', () => {
  const message =
    '`t1.for` is "abc", which is not a duration; rules[3].when.metric: the name is empty; unknown key `x` in `t1`';
  const { fields, others } = problemsIn(message, ['for', 'when.metric']);
  assert.deepEqual([...fields.keys()], ['for', 'when.metric']);
  assert.equal(fields.get('when.metric'), 'the name is empty');
  assert.deepEqual(others, ['unknown key `x` in `t1`']);
});

test('a problem of a list belongs to its field', () => {
  const { fields } = problemsIn('rules[3].device_types[0]: there is no device type `nope`', ['device_types']);
  assert.equal(fields.get('device_types'), 'there is no device type `nope`');
});

test('a form changes one key of a definition and keeps the others', () => {
  const text = 'shadow = true\nwhen = { type = "threshold", metric = "force", op = ">", value = 5 }';
  const changed = withValue(parsedDefinition(text), 'when.value', 7.5);
  const again = parsedDefinition(written(changed));
  assert.equal(again.shadow, true);
  assert.deepEqual({ ...again.when }, { type: 'threshold', metric: 'force', op: '>', value: 7.5 });
  assert.equal('when' in withValue({ when: 1 }, 'when', undefined), false);
});

test('definitions may be JSON, and comments are noticed', () => {
  assert.deepEqual(parsedDefinition('{"for":"5s"}'), { for: '5s' });
  assert.ok(hasComments('for = "5s"\n  # why'));
  assert.ok(!hasComments('message = "#1"'));
});

test('a definition replaces the configured one with its name', () => {
  const [a, b, old] = ['a', 'b', 'a'].map((name, at) => ({ name, text: String(at) }));
  assert.deepEqual(everyDefinition({ texts: [a], configured: [b, old] }), [a, b]);
});

test('a line is interrupted only where values are missing', () => {
  const every = (ms, from, count) => Array.from({ length: count }, (_, at) => [from + at * ms, 1]);
  const points = [...every(1000, 0, 100), ...every(1000, 200_000, 100)];
  const gaps = withGaps(points).filter(([, value]) => value === null);
  assert.deepEqual(gaps, [[100_000, null]]);
  // A device that sends more often from some time on has no gaps before it.
  const faster = [...every(60_000, 0, 60), ...every(1000, 3_600_000, 600)];
  assert.deepEqual(withGaps(faster), faster);
  const muchFaster = [...every(60_000, 0, 10), ...every(1000, 600_000, 1800)];
  assert.deepEqual(withGaps(muchFaster), muchFaster);
});

test('a chart shows the digits that its range lets see', () => {
  assert.equal(rounded(61.798412, 60), 61.8);
  assert.equal(rounded(2.4631, 0.4), 2.463);
  assert.equal(rounded(7_613_080.25, 25_000), 7_613_080);
  assert.equal(rounded(5.123, 0), 5.123);
});

test('steps of long ranges are multiples of five minutes or an hour', () => {
  const steps = [0.01, 1, 24, 168, 2160].map((hours) => stepsOf(0, hours * 3_600_000, 400, 'Asia/Tokyo'));
  assert.deepEqual(
    steps,
    ['1s', '9s', '300s', '1800s', '21600s'].map((step) => ({ step })),
  );
});

test('the steps of a year are days of the plant', () => {
  for (const count of [300, 400]) {
    assert.deepEqual(stepsOf(0, 365 * 86_400_000, count, 'Asia/Tokyo'), {
      step: '1d',
      tz: 'Asia/Tokyo',
      origin: '00:00',
    });
  }
});

test('a mean over time ends with the last step that has a reading', () => {
  const points = [0, 1, 2, 3].map((time) => [time, 4]);
  assert.deepEqual(untilLastReading({ points, known: [1, 0, 0.1, 0] }).points, points.slice(0, 3));
  assert.deepEqual(untilLastReading({ points }).points, points);
});

test('a bad reading interrupts a line', () => {
  const points = ['text', 180, -999, true].map((value, time) => [time, value]);
  const drawn = numbers({ points, quality: { uncertain: [1], bad: [2] } });
  assert.deepEqual(drawn.flat(), [1, 180, 2, null, 3, 1]);
});

test('the times of an axis are round on the local clock', () => {
  const hour = 3_600_000;
  const { step, times } = ticksOf(0, 8 * hour, 4, () => 5.5 * hour);
  assert.equal(step, 2 * hour);
  assert.deepEqual(times, [0.5 * hour, 2.5 * hour, 4.5 * hour, 6.5 * hour]);
});

const stop = (start, end, more = {}) => ({ device_id: 'press', start, end, reason: null, ...more });

test('a present stop comes before a newer one that has ended, also while it is short', () => {
  const present = stop(20_000, 90_000, { is_short: true });
  const ended = stop(30_000, 40_000);
  const others = [stop(50_000, 51_000, { is_short: true }), stop(0, 5000)];
  assert.deepEqual(recent([ended, present, ...others], 10_000, 90_000), [present, ended]);
});

test('an explained stop stays chosen for a minute, or until a new stop begins', () => {
  const older = stop(0, 1000);
  const explained = stop(2000, 3000, { reason: 'Jam' });
  const newer = stop(5000, 6000);
  const pin = pinOf(explained, 4000);
  assert.equal(chosenOf([explained, older], pin, 6000), explained);
  assert.equal(chosenOf([explained, older], pin, 65_000), older);
  assert.equal(chosenOf([newer, explained, older], pin, 6000), newer);
});

test('a new stop does not replace one that the operator is about to explain', () => {
  const touched = stop(0, 1000);
  assert.equal(chosenOf([stop(5000, 6000), touched], pinOf(touched, 4000), 6000), touched);
});

test('a name that two sites have is two devices', () => {
  const sitesOf = (sites, chosen) => atEachSite({ device_id: 'press', sites }, chosen).map(({ site }) => site);
  assert.deepEqual(sitesOf(['forge', 'mill']), ['forge', 'mill']);
  assert.deepEqual(sitesOf(undefined, 'mill'), ['mill']);
  assert.deepEqual(sitesOf(undefined), ['']);
});

test('the alarm of a site has the id and the site that its cloud gives it', () => {
  assert.deepEqual(inCloud({ id: 'a1' }, 'mill'), { id: 'mill~a1', site: 'mill' });
  assert.deepEqual(inCloud({ id: 'mill~a1', site: 'mill' }, 'cell'), { id: 'cell~mill~a1', site: 'cell/mill' });
});
