// Starts Chromium for the scripts of this folder.
import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';
import playwright from 'playwright-core';
import { watch } from './errors.mjs';

const FLAGS = [
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--disable-quic',
  '--no-first-run',
];

function chromium() {
  const names = ['chromium', 'chromium-browser', 'google-chrome'];
  for (const folder of (process.env.PATH ?? '').split(delimiter)) {
    for (const name of names) {
      try {
        accessSync(join(folder, name), constants.X_OK);
        return join(folder, name);
      } catch {
        // The next folder may have it.
      }
    }
  }
  throw new Error(`none of ${names.join(', ')} is on PATH`);
}

/**
 * Runs in the page. It loses the first response to each write that the node has carried out. The console must send the request
 * again, and get that response instead of a second effect. `losesResponses` says how many tries of a request are lost.
 */
function loseResponses(writes) {
  const fetchOnce = window.fetch;
  const tries = new Map();
  window.losesResponses = 1;
  window.fetch = async (url, init) => {
    const response = await fetchOnce(url, init);
    const request = `${init?.method} ${String(url).split('?')[0]}`;
    const isDryRun = /dry_run(=|":)true/.test(`${url} ${init?.body}`);
    // The end of a login cannot be repeated with it.
    if (!response.ok || isDryRun || !new RegExp(writes).test(request) || request.includes('/v1/session'))
      return response;
    const key = init.headers['Idempotency-Key'];
    const before = tries.get(key) ?? 0;
    tries.set(key, before + 1);
    if (!key || (before > 0 && !response.headers.has('Idempotent-Replayed'))) console.error(`not once: ${request}`);
    if (before < window.losesResponses) throw new TypeError('the response is lost');
    return response;
  };
}

/** The console sends a write so often before it shows an error. */
export const TRIES = 4;

/** The requests that may write: all but those that only read with POST, and the pieces of a file. */
const WRITES = '^(POST|PUT|PATCH|DELETE) /v1/(?!scan$|sql$|ota/pieces$|setup/|.*/(preview|check)$)';

/** An error on any of its pages fails the script, unless the script expects it: see errors.mjs. */
export async function launch() {
  const browser = await playwright.chromium.launch({ executablePath: chromium(), args: FLAGS });
  const newContext = browser.newContext.bind(browser);
  // `newPage` calls it too.
  browser.newContext = async (options) => {
    const context = await newContext(options);
    await watch(context);
    await context.addInitScript(loseResponses, WRITES);
    return context;
  };
  return browser;
}

export async function logIn(page, address, login) {
  const [user, ...password] = login.split(':');
  await page.goto(address);
  await page.getByLabel('User').fill(user);
  await page.getByLabel('Password', { exact: true }).fill(password.join(':'));
  await page.getByRole('button', { name: 'Log in', exact: true }).click();
  await page.getByRole('navigation').waitFor();
}
