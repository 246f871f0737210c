// `node tools/build/rebuild.mjs TARGET`: a running lab compiles an edit with this. It is silent if nothing has changed.
import { build } from './build.mjs';
import { isInstalled } from './install.mjs';

// An install would replace the packages under the running nodes, so a clone without its build tools stays as it is.
if (isInstalled()) await build([/** @type {import('./build.mjs').Target} */ (process.argv[2])]);
