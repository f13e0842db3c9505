// A cloud whose site forge, with the node south, was healthy and has stopped.
//
//   node disconnected.mjs CLOUD_ADDRESS ADMIN:PASSWORD FOLDER
import { check } from './line.mjs';

const [address, login, folder] = process.argv.slice(2);

await check({ address, login, folder }, ({ page, picture }) => ({
  'the overview names a disconnected site': () => page.getByText('1 site is disconnected').waitFor(),
  'the nodes of a disconnected site have no health': async () => {
    await page.locator('summary.site', { hasText: /Disconnected\s*forge/ }).click();
    await page.getByRole('row', { name: 'south' }).getByRole('cell', { name: 'unknown' }).waitFor();
    await picture('disconnected');
  },
}));
