// `npm run site`: the page and the simulator as static files, for any web server.
import { readFileSync } from 'node:fs';
import { builtinModules } from 'node:module';
import { join, relative, sep } from 'node:path';
import { build } from 'esbuild';
import { NEXT_VERSION_PATCHES, patchedSources } from '../../sim/mutants/variants.ts';
import { buildPage } from './page.mjs';

/** @typedef {import('./page.mjs').Sources} Sources */

/**
 * Writes the page and the simulator into the directory `site`, and returns it.
 * @param {string} root
 * @param {string} site
 * @param {{ replay?: string, replaced?: Sources }} options the code of a module in the root that exports `Replay`, and
 *   the sources that differ from the project's
 */
export async function buildSite(
  root,
  site = join(root, 'site'),
  { replay = "export * from './lab/web/replay.ts';", replaced = {} } = {},
) {
  await buildPage(root, site, replaced);
  await bundleSimulator(root, replay, replaced, join(site, 'simulator.js'));
  return site;
}

/** Marks the second copy of a module. */
const NEXT = '?next';

/**
 * Bundles two versions of the production code, since some seeds run a rolling upgrade.
 * @param {string} root
 * @param {Sources} replaced
 * @returns {import('esbuild').Plugin}
 */
function twoVersions(root, replaced) {
  const own = {
    ...replaced,
    'sim/world/next-build.ts': `
    import { CURRENT_BUILD } from './builds.ts${NEXT}';
    export const nextBuild = () => CURRENT_BUILD;`,
  };
  const next = patchedSources(NEXT_VERSION_PATCHES, replaced);
  return {
    name: 'two versions',
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /^\..*\.ts$/ }, ({ path, resolveDir, pluginData }) =>
        pluginData === NEXT ? { path: join(resolveDir, path), suffix: NEXT } : undefined,
      );
      onLoad({ filter: /\.ts$/, namespace: 'file' }, ({ path, suffix }) => {
        /** @type {Sources} */
        const sources = suffix === NEXT ? next : own;
        const contents = sources[relative(root, path).replaceAll(sep, '/')] ?? readFileSync(path);
        return { contents, loader: 'ts', pluginData: suffix };
      });
    },
  };
}

/**
 * @param {string} root
 * @param {string} replay
 * @param {Sources} sources
 * @param {string} outfile
 */
async function bundleSimulator(root, replay, sources, outfile) {
  const replaced = [...builtinModules.map(name => `node:${name}`), 'split2'];
  await build({
    absWorkingDir: root,
    stdin: { contents: replay, resolveDir: root },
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
      twoVersions(root, sources),
      {
        name: 'node in a browser',
        setup({ onResolve, onLoad }) {
          onResolve({ filter: /./ }, ({ path }) =>
            replaced.includes(path) ? { path, namespace: 'node' } : undefined,
          );
          onLoad({ filter: /./, namespace: 'node' }, ({ path }) => ({
            contents: `module.exports = require('./tools/build/node-in-browser.cjs')[${JSON.stringify(path)}] ?? {};`,
            resolveDir: root,
          }));
        },
      },
    ],
  });
}
