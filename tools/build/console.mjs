// Bundles the page of `raftline ui` (cli/console/page) with its libraries. `npm run check` checks its types.
import { copyFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The sources of the page. The main build does not compile them. */
export const CONSOLE_PAGE = 'cli/console/page';

/**
 * Writes the page to `dist/console`. Resolves with the files that it read.
 * @param {string} root
 */
export async function buildConsole(root) {
  // Loaded lazily, because this file is imported before packages are installed.
  const { build } = await import('esbuild');
  const outdir = join(root, 'dist', 'console');
  rmSync(outdir, { recursive: true, force: true });
  const { metafile } = await build({
    absWorkingDir: root,
    entryPoints: [`${CONSOLE_PAGE}/console.tsx`, `${CONSOLE_PAGE}/console.css`],
    outdir,
    bundle: true,
    format: 'esm',
    target: 'es2023',
    minify: true,
    metafile: true,
    banner: { js: '/*! The licences of the bundled libraries are in THIRD-PARTY-NOTICES.txt. */' },
    logLevel: 'warning',
  });
  copyFileSync(join(root, CONSOLE_PAGE, 'index.html'), join(outdir, 'index.html'));
  const packages = Object.keys(metafile.inputs).flatMap(
    path => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? [],
  );
  const notices = [...new Set(packages)].sort().map(path => noticeOf(join(root, path)));
  writeFileSync(join(outdir, 'THIRD-PARTY-NOTICES.txt'), notices.join(`\n${'-'.repeat(80)}\n\n`));
  return [...Object.keys(metafile.inputs), `${CONSOLE_PAGE}/index.html`];
}

/** @param {string} directory of a package */
function noticeOf(directory) {
  const { name, version } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const licence = readdirSync(directory).find(file => /^licen[cs]e/i.test(file));
  if (licence === undefined) throw new Error(`cannot bundle ${name}: it has no licence file`);
  return `${name} ${version}\n\n${readFileSync(join(directory, licence), 'utf8').trim()}\n`;
}
