// Bundles the console into built/, which the server embeds, or into the folder built/ below its argument. The same sources give the
// same files.
import { copyFile, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import { build } from 'esbuild';

/** With the first responses of the API, the first view must stay under 150 kB. */
const BYTES_MAX = 135_000;
const bundled = ['@preact/signals', 'marked', 'minisearch', 'preact', 'smol-toml', 'uplot'];

const here = new URL('.', import.meta.url);
const built = new URL('built/', process.argv[2] ? pathToFileURL(`${process.argv[2]}/`) : here);
await rm(built, { recursive: true, force: true });
const options = {
  absWorkingDir: here.pathname,
  outdir: fileURLToPath(built),
  bundle: true,
  format: 'esm',
  target: ['es2022', 'safari15.4'],
  minify: true,
  legalComments: 'none',
  banner: { js: '/* Licenses of the included packages: LICENSES.txt */' },
};
// The editors become a file of their own, and so does the code that they share with the other pages.
await build({ ...options, entryPoints: { app: 'main.tsx' }, splitting: true });
await build({ ...options, entryPoints: { help: 'help/manual.ts' } });
await copyFile(new URL('index.html', here), new URL('index.html', built));

async function licenseOf(name) {
  const folder = new URL(`node_modules/${name}/`, here);
  const file = (await readdir(folder)).find((file) => file.startsWith('LICENSE'));
  return `${name}\n\n${await readFile(new URL(file, folder), 'utf8')}`;
}
const licenses = await Promise.all(bundled.map(licenseOf));
await writeFile(new URL('LICENSES.txt', built), licenses.join('\n\n'));

let total = 0;
const shared = (await readdir(built)).filter((name) => name.startsWith('chunk-'));
for (const name of ['index.html', 'app.js', 'app.css', ...shared]) {
  const bytes = gzipSync(await readFile(new URL(name, built))).length;
  total += bytes;
  console.log(`${name}: ${bytes} bytes compressed`);
}
if (total > BYTES_MAX) throw new Error(`${total} bytes compressed, but at most ${BYTES_MAX} are allowed`);
