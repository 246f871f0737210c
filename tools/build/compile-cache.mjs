// Stripping the types of a module takes longer than the rest of loading it, so Node.js keeps the result in a cache.
import { spawnSync } from 'node:child_process';
import { enableCompileCache } from 'node:module';
import { pathToFileURL } from 'node:url';
import { at } from './shell.mjs';

/** Enables the cache in this process, and in the threads and processes that it starts. Call it after the install. */
export function shareCompileCache() {
  process.env.NODE_COMPILE_CACHE ??= at('node_modules', '.cache', 'raftline');
  enableCompileCache();
}

/**
 * Puts modules into the cache without running them. A process writes the cache only when it exits, so a server that tests
 * always kill would strip its types at each start.
 * @param {string[]} files
 */
export function fillCompileCache(files) {
  const imports = files.map(file => `import ${JSON.stringify(pathToFileURL(at(file)))};`);
  // Node.js compiles all modules before it notices the missing export, and then runs none of them.
  const input = [...imports, "import { missing } from 'node:os';"].join('\n');
  spawnSync(process.execPath, ['--input-type=module'], { input, stdio: ['pipe', 'ignore', 'ignore'] });
}
