// `npm run site`: the page and the simulator as static files, for any web server.
import { mkdtempSync, rmSync } from 'node:fs';
import { builtinModules } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import { buildPage } from './page.mjs';

/**
 * Writes the page and the simulator into the directory `site`, and returns it.
 * @param {string} root
 * @param {string} site
 * @param {{ dist?: string, replay?: string, replaced?: import('./page.mjs').Sources }} options the compiled code to
 *   simulate, the module that exports `Replay`, and the sources that differ in the page's sandbox
 */
export async function buildSite(
  root,
  site = join(root, 'site'),
  { dist = join(root, 'dist'), replay = join(dist, 'lab', 'web', 'replay.js'), replaced = {} } = {},
) {
  await buildPage(root, site, replaced);
  const temporary = mkdtempSync(join(tmpdir(), 'raftline-site-'));
  try {
    await bundleSimulator(root, { dist, replay, outfile: join(site, 'simulator.js') }, temporary);
  } finally {
    rmSync(temporary, { recursive: true, force: true });
  }
  return site;
}

/**
 * Bundles the simulator with two versions of the production code, since some seeds run a rolling upgrade.
 * @param {string} root
 * @param {Record<'dist' | 'replay' | 'outfile', string>} paths
 * @param {string} temporary
 */
async function bundleSimulator(root, { dist, replay, outfile }, temporary) {
  /** @type {typeof import('../../sim/mutants/variants.ts')} */
  const variants = await import(pathToFileURL(join(dist, 'sim', 'mutants', 'variants.js')).href);
  const next = variants.makeVariant(temporary, variants.NEXT_VERSION_PATCHES);
  /** @param {string} tree @param {string} name */
  const importBuild = (tree, name) => {
    const imports = variants.BUILD_MODULES.map(
      (path, index) => `import * as ${name}${index} from ${JSON.stringify(join(tree, path))};`,
    );
    const members = variants.BUILD_MODULES.map((_, index) => `...${name}${index}`);
    return `${imports.join('\n')}\nconst ${name} = { ${members.join(', ')} };\n`;
  };
  const builds = `${importBuild(dist, 'own')}${importBuild(next, 'later')}
    export const CURRENT_BUILD = own;
    export const nextBuild = () => later;`;
  const replaced = [...builtinModules.map(name => `node:${name}`), 'split2'];
  await build({
    absWorkingDir: root,
    entryPoints: [replay],
    outfile,
    bundle: true,
    format: 'esm',
    platform: 'browser',
    target: 'es2022',
    minify: true,
    keepNames: true,
    nodePaths: [join(root, 'node_modules')],
    inject: [join(root, 'tools', 'build', 'node-globals-in-browser.mjs')],
    logLevel: 'error',
    plugins: [
      {
        name: 'node in a browser',
        setup({ onResolve, onLoad }) {
          onResolve({ filter: /world\/builds\.js$|^\.\/builds\.js$/ }, () => ({
            path: 'builds',
            namespace: 'generated',
          }));
          onResolve({ filter: /./ }, ({ path }) =>
            replaced.includes(path) ? { path, namespace: 'node' } : undefined,
          );
          onLoad({ filter: /./, namespace: 'generated' }, () => ({ contents: builds, resolveDir: root }));
          onLoad({ filter: /./, namespace: 'node' }, ({ path }) => ({
            contents: `module.exports = require('./tools/build/node-in-browser.cjs')[${JSON.stringify(path)}] ?? {};`,
            resolveDir: root,
          }));
        },
      },
    ],
  });
}
