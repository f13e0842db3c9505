// Opens the link of the demo, and corrects the counter that it points to.
//
//   node demo.mjs LINK FOLDER
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { launch } from './browser.mjs';

const [link, folder] = process.argv.slice(2);
const browser = await launch();
const page = await browser.newPage({ viewport: { width: 1920, height: 1080 }, colorScheme: 'dark', locale: 'en-US' });
page.setDefaultTimeout(Number(process.env.WAIT_MS ?? 180_000));
const button = (name) => page.getByRole('button', { name, exact: true });
try {
  await page.goto(link);
  await page.getByText('Its counter jumped yesterday').waitFor();
  await page.waitForFunction(
    () => document.querySelectorAll('.strip:not(:empty)').length === 6 && !document.querySelector('.loading'),
  );
  await page.screenshot({ path: join(folder, 'wall.png') });
  assert.equal(await page.getByText('without data').count(), 0);

  await page.getByRole('link', { name: 'Press shop' }).click();
  await page.getByRole('navigation').getByRole('link', { name: 'Setup' }).waitFor();
  await page.getByRole('navigation').getByRole('link', { name: 'Reports' }).click();
  await button('7 d').click();
  await page.waitForURL(/7d/);
  const doubt = page.locator('.type', { hasText: /Press 2: .*counter/ });
  await doubt.getByRole('button', { name: 'Correct' }).click();
  await page.getByLabel('Amount').fill('200');
  await page.getByLabel('What was wrong').fill('The PLC was reloaded');
  await page.screenshot({ path: join(folder, 'correction.png') });
  await button('Save').click();
  await page.getByText('Some values are corrected.').waitFor();
  await doubt.waitFor({ state: 'detached' });
} finally {
  await page.screenshot({ path: join(folder, 'last.png') });
  await browser.close();
}
