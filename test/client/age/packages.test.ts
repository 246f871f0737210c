import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { slow } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';

/** Loads the package with only some descriptors free, and again with all of them. Prints each error. */
const SCRIPT = `import { closeSync, openSync } from 'node:fs';
const { loadAge } = await import(process.argv[1]);
const taken = [];
try { for (;;) taken.push(openSync('/dev/null', 'r')); } catch {}
const errors = [];
for (const count of [Number(process.argv[2]), taken.length]) {
  for (const fd of taken.splice(0, count)) closeSync(fd);
  await loadAge().catch(error => errors.push(error.message));
}
console.log(JSON.stringify(errors));`;

describe('loading the package for secrets', function () {
  this.timeout(60_000);
  slow.it(
    'blames a lack of file descriptors, also once it has passed, and not the installation',
    function () {
      if (process.platform === 'win32') skip(this, 'needs ulimit');
      const module = new URL('../../../client/age/packages.ts', import.meta.url).href;
      // Whether a second attempt fails, or one with a free descriptor, depends on the version of Node.js.
      const errors = ['0', '1'].flatMap(free => {
        const node = [process.execPath, '--input-type=module', '-e', SCRIPT, module, free];
        const { stdout } = spawnSync('sh', ['-c', 'ulimit -n 64; exec "$@"', 'sh', ...node], {
          encoding: 'utf8',
        });
        return JSON.parse(stdout) as string[];
      });
      expect([...new Set(errors)]).to.deep.equal([
        'encrypted values need a package that could not be loaded, because too many files were open; raise the limit (ulimit -n), and restart this process',
      ]);
    },
  );
});
