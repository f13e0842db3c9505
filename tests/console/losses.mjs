// An operator acknowledges a loss: losses.mjs ADDRESS TOKEN TEXT FOLDER
import { join } from 'node:path';
import { launch } from './browser.mjs';

const [address, token, text, folder] = process.argv.slice(2);
const browser = await launch();
try {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  await page.goto(`${address}/#token=${token}`);
  const loss = page.getByText(text, { exact: true });
  await loss.waitFor();
  await page.screenshot({ path: join(folder, 'losses.png') });
  const acknowledged = page.waitForResponse('**/v1/losses/acknowledge');
  await page.getByRole('button', { name: 'Acknowledge the losses' }).click();
  await acknowledged;
  await loss.waitFor({ state: 'detached' });
} finally {
  await browser.close();
}
