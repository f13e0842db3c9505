// An administrator confirms an upgrade: upgrade.mjs ADDRESS TOKEN FOLDER
import { join } from 'node:path';
import { launch } from './browser.mjs';

const [address, token, folder] = process.argv.slice(2);
const browser = await launch();
try {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  await page.goto(`${address}/#token=${token}`);
  const notice = page.getByText('the nodes can return to version');
  await notice.scrollIntoViewIfNeeded();
  await page.screenshot({ path: join(folder, 'upgrade.png') });
  await page.getByRole('button', { name: 'Confirm the upgrade' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Confirm', exact: true }).click();
  await notice.waitFor({ state: 'detached' });
} finally {
  await browser.close();
}
