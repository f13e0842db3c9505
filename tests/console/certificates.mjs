// Trusts an OPC UA server in the console, and saves the site's certificate.
//
//   node certificates.mjs ADDRESS ADMIN:PASSWORD SOURCE THUMBPRINT FILE
import { launch, logIn } from './browser.mjs';

const [address, login, source, thumbprint, file] = process.argv.slice(2);
const browser = await launch();
try {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  await logIn(page, address, login);
  await page.goto(`${address}/#/setup/sources/${source}`);
  await page.getByRole('button', { name: 'Show certificates' }).click();
  await page.getByText(thumbprint.toUpperCase().match(/.{4}/g).join(' ')).waitFor();
  await page.getByRole('button', { name: 'Trust this server' }).click();
  await page.getByRole('button', { name: 'Withdraw trust' }).waitFor();
  const download = page.waitForEvent('download');
  await page.getByRole('link', { name: 'Download' }).click();
  await (await download).saveAs(file);
} finally {
  await browser.close();
}
