// The page of a cloud's sites. The site mill has the node north, and permits diagnostics.
//
//   node sites.mjs CLOUD_ADDRESS ADMIN:PASSWORD FOLDER
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { check } from './line.mjs';

const [address, login, folder] = process.argv.slice(2);
const screen = { viewport: { width: 1280, height: 1000 } };

await check({ address, login, folder, screen }, ({ page, open, button, picture }) => ({
  'a site lists its nodes, and checks one': async () => {
    await open('cloud');
    await page.locator('summary.site', { hasText: 'mill' }).click();
    await button('Check', page.getByRole('row', { name: 'north' })).click();
    await page.locator('pre.diagnostics', { hasText: 'disk' }).waitFor();
    await picture('site');
  },
  'the support file can be saved': async () => {
    await button('Support file').click();
    const saved = page.waitForEvent('download');
    await page.getByRole('link', { name: 'Save the support file' }).click();
    assert.match(gunzipSync(readFileSync(await (await saved).path())).toString(), /north/);
  },
}));
