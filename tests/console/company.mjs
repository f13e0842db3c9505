// The report of a whole plant has the pieces of each machine.
//
//   node company.mjs ADDRESS ADMIN_TOKEN START_MS END_MS PIECES_BY_LABEL
import assert from 'node:assert/strict';
import { launch, logIn } from './browser.mjs';

const [address, token, start, end, pieces] = process.argv.slice(2);
const browser = await launch();
try {
  const page = await browser.newPage({ viewport: { width: 1920, height: 1080 }, locale: 'en-US' });
  page.setDefaultTimeout(120_000);
  await logIn(page, address, `admin:${token}`);
  await page.goto(`${address}/#/reports?from=${start}&to=${end}`);
  const totals = page.locator('.card').first();
  for (const [label, expected] of Object.entries(JSON.parse(pieces))) {
    const row = totals.locator('tr', { has: page.getByText(label, { exact: true }) });
    const shown = await row.locator('[data-title="Pieces"]').innerText();
    assert.equal(shown.match(/[\d,]+/)?.[0], expected.toLocaleString('en-US'), label);
  }
} finally {
  await browser.close();
}
