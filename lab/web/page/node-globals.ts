import btree from 'sorted-btree';

/**
 * The parts of Node.js that the modules of the page need. The build replaces `node:fs`, `node:module`, `node:util` and
 * the globals `Buffer` and `process` with this file.
 */
const encoder = new TextEncoder();

export const Buffer = { byteLength: (text: string) => encoder.encode(text).length };
export const process = { env: {} };

/** Simulated nodes do not log, because the page displays their events. */
export function writeSync(): void {}
export function format(): void {}

/** Returns the only package that is loaded with `require`. */
export function createRequire(): () => typeof btree {
  return () => btree;
}
