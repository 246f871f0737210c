// What bin/launcher.cjs does in a clone before it runs the program.
import { existsSync } from 'node:fs';
import { mayBuild, waitForOtherBuild } from './lock.mjs';
import { at } from './shell.mjs';

const NEEDED = ['node_modules', 'dist/raftline.cjs', 'dist/page/index.html', 'dist/console/index.html'];

/**
 * Builds what is missing, and under npx also what has changed. A clone that is linked as a global command, is read-only, or
 * has only its production dependencies runs as it was built. Nodes may be running from it.
 */
export async function buildForLaunch() {
  await waitForOtherBuild();
  const followsEdits =
    process.env.npm_command === 'exec' && existsSync(at('node_modules/esbuild')) && mayBuild();
  if (!followsEdits && NEEDED.every(path => existsSync(at(path)))) return;
  const { build, PRODUCT } = await import('./build.mjs');
  await build(PRODUCT);
}
