// Bundles the page of `raftline ui` (cli/console/page) with its libraries. `npm run check` checks its types.
import { copyFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { NOTICES_BANNER, writeNotices } from './notices.mjs';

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
    banner: { js: NOTICES_BANNER },
    logLevel: 'warning',
  });
  copyFileSync(join(root, CONSOLE_PAGE, 'index.html'), join(outdir, 'index.html'));
  writeNotices(root, Object.keys(metafile.inputs), outdir);
  return [...Object.keys(metafile.inputs), `${CONSOLE_PAGE}/index.html`];
}
