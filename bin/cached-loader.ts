/*
 * Loads bundles with a V8 code cache that is written after the command has run.
 *
 * Node.js writes its own compile cache before a module runs. At that point V8 has compiled only the module's top level,
 * so every start compiles the called functions again. Caching those functions too saves `env` and `apply` 30% of their
 * CPU time. The cache holds only bytecode, and none of the data that the command has handled.
 */
import { createHash, hash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { Script } from 'node:vm';

/**
 * How many runs add their compiled code to a cache entry. Later runs only read the entry. One run is not enough, since
 * the first may only print the help, or fail early.
 */
export const RECORDED_RUNS = 5;
const DIGEST_BYTES = 20;

/** Where the code of one bundle is cached. */
interface Slot {
  readonly path: string;
  readonly sourceDigest: string;
}

/** On disk: a digest, a byte with the number of runs, and V8's data. */
interface CacheEntry {
  readonly runs: number;
  readonly data: Buffer;
}

export class CachedLoader {
  readonly #directory: string;
  readonly #command: string;
  readonly #modules = new Map<string, { exports: unknown }>();
  readonly #recordings: { slot: Slot; script: Script; runs: number }[] = [];

  /** `directory` must be writable only by the current user. Each command has its own cache entries there. */
  constructor(directory: string, command: string) {
    this.#directory = directory;
    this.#command = command;
  }

  /** Like `require`, for an ASCII bundle. The bundles that it requires by a relative path are cached too. */
  load(file: string): unknown {
    return this.#modules.getOrInsertComputed(file, () => this.#evaluate(file)).exports;
  }

  /** Adds the code that has run so far to the cache. */
  save(): void {
    for (const { slot, script, runs } of this.#recordings)
      writeEntry(slot, { runs, data: script.createCachedData() });
  }

  #evaluate(file: string): { exports: unknown } {
    const source = readFileSync(file);
    const sourceDigest = hash('sha1', source);
    // V8 rejects cached code from another version or with other flags, so each combination gets its own entry.
    const { version, execArgv, env } = process;
    const key = JSON.stringify([file, this.#command, version, execArgv, env.NODE_OPTIONS]);
    const slot = { path: join(this.#directory, `${hash('sha1', key)}.code`), sourceDigest };
    const entry = readEntry(slot);
    const script = new Script(
      `(function (module, exports, require, __filename) {${source.toString('latin1')}\n})`,
      {
        filename: file,
        cachedData: entry?.data,
      },
    );
    const runs = entry === undefined || script.cachedDataRejected ? 0 : entry.runs;
    if (runs < RECORDED_RUNS) this.#recordings.push({ slot, script, runs: runs + 1 });
    const requirePackage = createRequire(file);
    const requireAny = (name: string) =>
      name.startsWith('./') ? this.load(join(dirname(file), name)) : requirePackage(name);
    const module = { exports: {} };
    script.runInThisContext()(module, module.exports, requireAny, file);
    return module;
  }
}

/**
 * A checksum of a cache entry and of the bundle's source. V8 itself would accept corrupt cached code, or the code of a
 * different source of the same length.
 */
function digestOf({ sourceDigest }: Slot, body: Buffer): Buffer {
  return createHash('sha1').update(sourceDigest).update(body).digest();
}

/** Undefined if the entry is missing or damaged, or belongs to an earlier bundle. */
function readEntry(slot: Slot): CacheEntry | undefined {
  try {
    const bytes = readFileSync(slot.path);
    const body = bytes.subarray(DIGEST_BYTES);
    const isIntact = digestOf(slot, body).equals(bytes.subarray(0, DIGEST_BYTES));
    return isIntact ? { runs: body.readUInt8(), data: body.subarray(1) } : undefined;
  } catch {
    return undefined;
  }
}

function writeEntry(slot: Slot, { runs, data }: CacheEntry): void {
  const body = Buffer.concat([Buffer.of(runs), data]);
  try {
    // The write is not atomic. If two processes write at once, the digest no longer matches, and the entry is ignored.
    writeFileSync(slot.path, Buffer.concat([digestOf(slot, body), body]), { mode: 0o600 });
  } catch {
    // The disk is full or read-only. The next start is only slower.
  }
}
