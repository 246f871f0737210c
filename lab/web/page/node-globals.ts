import btree from 'sorted-btree';

/**
 * The parts of Node.js that the modules of the page need. The import map of the page replaces `node:fs`, `node:module` and
 * `node:util` with this file.
 */
const encoder = new TextEncoder();

Object.assign(globalThis, {
  Buffer: { byteLength: (text: string) => encoder.encode(text).length },
  process: { env: {} },
});

/** Simulated nodes do not log, because the page displays their events. */
export function writeSync(): void {}
export function format(): void {}

/** Returns the only package that is loaded with `require`. */
export function createRequire(): () => typeof btree {
  return () => btree;
}
