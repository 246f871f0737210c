// The parts of Node.js that a simulated node needs, for the simulator in a browser. The
// simulated world replaces disks, sockets and processes, so most of these are never called.
const { sha256 } = require('@noble/hashes/sha2.js');
const { Buffer } = require('buffer');

function missing() {
  throw new Error('this function of Node.js does not exist in a browser');
}

class Hash {
  #hash = sha256.create();

  update(text) {
    this.#hash.update(typeof text === 'string' ? Buffer.from(text) : text);
    return this;
  }

  copy() {
    const copy = new Hash();
    copy.#hash = this.#hash.clone();
    return copy;
  }

  digest(encoding) {
    return Buffer.from(this.#hash.digest()).toString(encoding);
  }
}

const TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let rest = byte;
  for (let bit = 0; bit < 8; bit += 1) rest = rest & 1 ? (rest >>> 1) ^ 0xedb88320 : rest >>> 1;
  return rest;
});

function crc32(data, start = 0) {
  let sum = ~start;
  for (const byte of typeof data === 'string' ? Buffer.from(data) : data)
    sum = TABLE[(sum ^ byte) & 255] ^ (sum >>> 8);
  return ~sum >>> 0;
}

function isDeepStrictEqual(a, b) {
  if (Object.is(a, b)) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false;
  const names = Object.keys(a);
  return (
    Array.isArray(a) === Array.isArray(b) &&
    names.length === Object.keys(b).length &&
    names.every(name => Object.hasOwn(b, name) && isDeepStrictEqual(a[name], b[name]))
  );
}

const join = (...parts) => parts.join('/').replace(/\/+/g, '/');
const dirname = path => path.replace(/\/[^/]*$/, '') || '/';

module.exports = {
  'node:buffer': { isAscii: bytes => bytes.every(byte => byte < 128), isUtf8: missing },
  'node:child_process': { spawn: missing },
  'node:crypto': {
    createHash: () => new Hash(),
    randomBytes: count => Buffer.from(crypto.getRandomValues(new Uint8Array(count))),
  },
  'node:dns': {},
  'node:events': { once: missing },
  'node:fs': { readFileSync: () => '{"name":"raftline","version":"simulated"}' },
  'node:module': { createRequire: () => () => require('sorted-btree') },
  'node:net': { isIP: text => (/^[\d.]+$/.test(text) ? 4 : 0) },
  'node:path': { join, dirname },
  'node:perf_hooks': {},
  'node:stream': { Transform: class {} },
  'node:url': { fileURLToPath: () => '/raftline/dist/simulator.js' },
  'node:util': { isDeepStrictEqual, format: missing },
  'node:v8': { getHeapStatistics: () => ({ heap_size_limit: 2 ** 32, used_heap_size: 0 }) },
  'node:worker_threads': {},
  'node:zlib': { crc32 },
  split2: {},
};
