// Bundles the console into built/, which the server embeds, or into the folder built/ below its argument. The same sources give the
// same files.
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import { build } from 'esbuild';
import { differences } from './languages/compare.mjs';

/** With the first responses of the API, the first view must stay under 150 kB. */
const BYTES_MAX = 135_000;
/** English comes first. */
const TEXTS = ['texts.ts', 'texts.de.ts', 'texts.es.ts'];
const bundled = ['@preact/signals', 'marked', 'preact', 'smol-toml', 'uplot'];

const here = new URL('.', import.meta.url);
const built = new URL('built/', process.argv[2] ? pathToFileURL(`${process.argv[2]}/`) : here);

// The texts about shared state are loaded with their page, and are compared with the others.
const sources = TEXTS.map(
  (name, at) => `import { texts as texts${at} } from './languages/${name}';
    import { state as state${at} } from './state/${name}';
    export const t${at} = { ...texts${at}, sharedState: state${at} };`,
);
const stdin = { contents: sources.join('\n'), resolveDir: here.pathname };
const { outputFiles } = await build({ stdin, bundle: true, format: 'esm', write: false });
const all = await import(`data:text/javascript,${encodeURIComponent(outputFiles[0].text)}`);
const faults = TEXTS.slice(1).flatMap((name, at) =>
  differences(all.t0, all[`t${at + 1}`]).map((line) => `${name}: ${line}`),
);
if (faults.length > 0) throw new Error(`The translations differ from the English texts:\n${faults.join('\n')}`);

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
// What `import()` loads becomes a file of its own, and so does the code that such files share.
const { metafile } = await build({ ...options, entryPoints: { app: 'start.ts' }, splitting: true, metafile: true });
const outputs = Object.entries(metafile.outputs).map(([path, output]) => ({ ...output, name: basename(path) }));
// app.css has all styles.
for (const { name } of outputs) {
  if (name.endsWith('.css') && name !== 'app.css') await rm(new URL(name, built));
}
await build({ ...options, entryPoints: { help: 'help/manual.ts' } });

async function licenseOf(name) {
  const folder = new URL(`node_modules/${name}/`, here);
  const file = (await readdir(folder)).find((file) => file.startsWith('LICENSE'));
  return `${name}\n\n${await readFile(new URL(file, folder), 'utf8')}`;
}
const licenses = await Promise.all(bundled.map(licenseOf));
await writeFile(new URL('LICENSES.txt', built), licenses.join('\n\n'));

/** The built file of a source file, and those that it needs at once. */
function filesOf(source) {
  const names = new Set([outputs.find(({ entryPoint }) => entryPoint === source).name]);
  for (const name of names) {
    const { imports } = outputs.find((output) => output.name === name);
    for (const { path, kind } of imports) {
      if (kind === 'import-statement') names.add(basename(path));
    }
  }
  return [...names];
}

// The browser fetches these while it waits for the texts.
const early = new Set(['start.ts', 'main.tsx'].flatMap(filesOf));
early.delete('app.js');
const links = [...early].map((name) => `    <link rel="modulepreload" href="/console/${name}" />\n`);
const page = await readFile(new URL('index.html', here), 'utf8');
await writeFile(new URL('index.html', built), page.replace('  </head>', `${links.join('')}  </head>`));

for (const texts of TEXTS) {
  const scripts = ['start.ts', 'main.tsx', `languages/${texts}`].flatMap(filesOf);
  let total = 0;
  for (const name of new Set(['index.html', 'app.css', ...scripts])) {
    total += gzipSync(await readFile(new URL(name, built))).length;
  }
  console.log(`The first view with ${texts}: ${total} bytes compressed`);
  if (total > BYTES_MAX) throw new Error(`${total} bytes compressed, but at most ${BYTES_MAX} are allowed`);
}
