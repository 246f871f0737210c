// Browser shims for the Node.js modules that a simulated node imports. The simulator replaces disks, sockets and processes,
// so most of these are never called.
const { sha256 } = require('@noble/hashes/sha2.js');
const { Buffer } = require('buffer');

function missing() {
  throw new Error('this Node.js function is not available in a browser');
}

class Hash {
  #hash = sha256.create();

  /** @param {string | Uint8Array} data */
  update(data) {
    this.#hash.update(typeof data === 'string' ? Buffer.from(data) : data);
    return this;
  }

  copy() {
    const copy = new Hash();
    copy.#hash = this.#hash.clone();
    return copy;
  }

  /** @param {BufferEncoding} encoding */
  digest(encoding) {
    return Buffer.from(this.#hash.digest()).toString(encoding);
  }
}

const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let rest = byte;
  for (let bit = 0; bit < 8; bit += 1) rest = rest & 1 ? (rest >>> 1) ^ 0xedb88320 : rest >>> 1;
  return rest;
});

/** @param {string | Uint8Array} data */
function crc32(data, start = 0) {
  let sum = ~start;
  for (const byte of typeof data === 'string' ? Buffer.from(data) : data)
    sum = (CRC_TABLE[(sum ^ byte) & 255] ?? 0) ^ (sum >>> 8);
  return ~sum >>> 0;
}

/** @param {unknown} a @param {unknown} b @returns {boolean} */
function isDeepStrictEqual(a, b) {
  if (Object.is(a, b)) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false;
  const names = Object.keys(a);
  return (
    Array.isArray(a) === Array.isArray(b) &&
    names.length === Object.keys(b).length &&
    names.every(
      name => Object.hasOwn(b, name) && isDeepStrictEqual(Reflect.get(a, name), Reflect.get(b, name)),
    )
  );
}

const join = (/** @type {string[]} */ ...parts) => parts.join('/').replace(/\/+/g, '/');
const dirname = (/** @type {string} */ path) => path.replace(/\/[^/]*$/, '') || '/';

/** The packages that the source loads with `createRequire`. The bundler sees only literal names. */
const LIBRARIES = {
  'sorted-btree': () => require('sorted-btree'),
  'ajv/dist/2020.js': () => require('ajv/dist/2020.js'),
  'ajv/dist/compile/validate/index.js': () => require('ajv/dist/compile/validate/index.js'),
  'ajv/dist/compile/index.js': () => require('ajv/dist/compile/index.js'),
  'ajv/dist/core.js': () => require('ajv/dist/core.js'),
  'ajv-formats/dist/formats.js': () => require('ajv-formats/dist/formats.js'),
  'jsonc-parser': () => require('jsonc-parser/lib/esm/main.js'),
  re2js: () => require('re2js'),
};

module.exports = {
  'node:buffer': {
    isAscii: (/** @type {Uint8Array} */ bytes) => bytes.every(byte => byte < 128),
    isUtf8: missing,
    transcode: missing,
  },
  'node:child_process': { spawn: missing },
  'node:crypto': {
    createHash: () => new Hash(),
    /** @type {(algorithm: 'sha256', data: Uint8Array, encoding: BufferEncoding) => string} */
    hash: (_, data, encoding) => new Hash().update(data).digest(encoding),
    randomBytes: (/** @type {number} */ count) => Buffer.from(crypto.getRandomValues(new Uint8Array(count))),
  },
  'node:dns': {},
  'node:events': { once: missing },
  'node:fs': { readFileSync: () => '{"name":"raftline","version":"simulated"}' },
  'node:module': { createRequire: () => (/** @type {keyof typeof LIBRARIES} */ name) => LIBRARIES[name]() },
  'node:net': { isIP: (/** @type {string} */ text) => (/^[\d.]+$/.test(text) ? 4 : 0) },
  'node:path': { join, dirname },
  'node:perf_hooks': { performance },
  'node:stream': { Transform: class {} },
  'node:timers': {},
  'node:url': { fileURLToPath: () => '/raftline/dist/simulator.js' },
  'node:util': { isDeepStrictEqual, format: missing },
  'node:v8': { getHeapStatistics: () => ({ heap_size_limit: 2 ** 32, used_heap_size: 0 }) },
  'node:worker_threads': {},
  'node:zlib': { crc32 },
  split2: {},
};
