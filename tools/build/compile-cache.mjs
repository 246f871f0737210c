// Stripping the types of a module takes longer than the rest of loading it, so Node.js keeps the result in a cache.
import { enableCompileCache } from 'node:module';
import { at } from './shell.mjs';

/** Enables the cache in this process, and in the threads and processes that it starts. Call it after the install. */
export function shareCompileCache() {
  process.env.NODE_COMPILE_CACHE ??= at('node_modules', '.cache', 'raftline');
  enableCompileCache();
}
