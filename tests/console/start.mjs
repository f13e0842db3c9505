// Reads the four steps of Start in the help of a new node, and does what they say. It knows their verbs, and nothing of the console.
//
//   node start.mjs ADDRESS PASSWORD FOLDER NAMESPACE
//
// NAMESPACE is the file of the node's network namespace. FOLDER gets a picture, and `copied.json` with what the steps have copied.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { launch } from './browser.mjs';

const [address, password, folder, namespace] = process.argv.slice(2);
const FIRST_VIEW_BYTES_MAX = 150_000;
const browser = await launch();
async function newPage() {
  const page = await browser.newPage({ locale: 'en-US' });
  page.setDefaultTimeout(Number(process.env.WAIT_MS ?? 120_000));
  page.on('dialog', (dialog) => assert.fail(`a step has opened a dialog: ${dialog.message()}`));
  return page;
}

const help = await newPage();
let page;
const copied = [];
let script;

async function open(url) {
  page = await newPage();
  await page.goto(url);
}

const text = (words) =>
  page
    .getByText(new RegExp(`^${words}(?![a-z -])|^${words} ·`))
    .filter({ visible: true })
    .first();
const field = (name) =>
  page
    .getByLabel(name, { exact: true })
    .or(page.getByRole('combobox', { name, exact: true }))
    .first();

function run(code) {
  script = spawn('nsenter', [`--net=${namespace}`, 'bash', '-c', code], {
    stdio: ['pipe', 'ignore', 'inherit'],
  });
  script.stdin.write(`${copied.at(-1)}\n`);
}

/** What a step can say. Names of the console are between stars, and what to type is in backticks. */
const VERBS = [
  [/Open the address/y, () => open(address)],
  [/Open the link/y, () => open(copied.at(-1))],
  [
    /(?:[Cc]hoose|then) \*([^*]+)\*/y,
    (name) =>
      page
        .locator('a, button')
        .filter({ has: text(name) })
        .or(page.locator('a, button').getByText(name, { exact: true }))
        .first()
        .click(),
  ],
  [/`([^`]+)` as \*([^*]+)\*/y, (value, name) => field(name).fill(value)],
  [/your password as \*([^*]+)\*/y, (name) => field(name).fill(password)],
  [/\*([^*]+)\* as \*([^*]+)\*/y, (label, name) => field(name).selectOption({ label })],
  [/You see \*([^*]+)\*/y, (words) => page.getByText(words).filter({ visible: true }).first().waitFor()],
  [
    /Copy the \w+/y,
    async () => {
      copied.push(await page.locator('pre').innerText());
    },
  ],
  [/~~~(.*)~~~/sy, run],
];

async function carryOut(step) {
  console.log(step);
  let actions = 0;
  for (let at = 0; at < step.length;) {
    for (const [pattern] of VERBS) pattern.lastIndex = at;
    const [match, action] =
      VERBS.map(([pattern, action]) => [pattern.exec(step), action]).find(([match]) => match) ?? [];
    assert.ok(match || !'*`'.includes(step[at]), `no verb for: ${step.slice(at)}`);
    at += match?.[0].length ?? 1;
    actions += match ? 1 : 0;
    await action?.(...match.slice(1));
  }
  assert.ok(actions > 0, `nothing to do in: ${step}`);
}

const stepsOfPage = () =>
  help.locator('article ol > li').evaluateAll((steps) => {
    const marks = { EM: '*', CODE: '`', PRE: '~~~' };
    const written = (node) =>
      node.nodeValue ?? ['', [...node.childNodes].map(written).join(''), ''].join(marks[node.nodeName] ?? '');
    return steps.map(written);
  });

try {
  await help.goto(`${address}/#/help`);
  await help.getByRole('link', { name: 'Step 1' }).click();
  for (const number of [1, 2, 3, 4]) {
    await help.getByRole('heading', { name: `Step ${number}` }).waitFor();
    await help.locator('article img').evaluate((image) => image.decode());
    for (const step of await stepsOfPage()) await carryOut(step);
    if (number < 4) await help.locator('p', { hasText: 'Next:' }).getByRole('link').click();
  }
  await page
    .locator('.wall .tile', { hasText: 'OEE' })
    .getByText(/\d\s?%/)
    .first()
    .waitFor();

  // The screen has begun with an empty cache. Later polls of an address are no part of its first view.
  const sizes = await page.evaluate(() =>
    performance
      .getEntries()
      .filter((entry) => entry.transferSize)
      .map((entry) => [entry.name.split('?')[0], entry.transferSize]),
  );
  const bytes = [...new Map(sizes).values()].reduce((sum, size) => sum + size);
  console.log(`first view: ${bytes} bytes`);
  assert.ok(bytes < FIRST_VIEW_BYTES_MAX && !/help\.js|manual/.test(sizes.join()), sizes.join('\n'));
} finally {
  script?.kill();
  writeFileSync(join(folder, 'copied.json'), JSON.stringify(copied));
  await page?.screenshot({ path: join(folder, 'last.png') });
  await browser.close();
}
