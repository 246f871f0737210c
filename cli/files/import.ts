import { type Client, ClientError, type GetReply, type WriteOptions } from '../../client/client.ts';
import { transactionOf } from '../../client/recipes/one-revision.ts';
import { hashOfText } from '../../src/state/digest.ts';
import { isBinaryKey } from '../../src/wire/binary-key.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import { isLargeValue } from '../../src/wire/fields.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { shapeOfPrefix, standardPolicies } from '../changes/schemas.ts';
import { loadMasking, MASK, REVEAL_FLAG } from '../changes/sensitive.ts';
import { findViolations, rejectViolations, spanningPolicies } from '../changes/violations.ts';
import { batchesOf } from '../keys/batches.ts';
import { containsName, keyPrefix } from '../keys/prefix.ts';
import { type ClientCommand, clientCommand, printConfirmation } from '../program/command-context.ts';
import { type Invocation, MESSAGE_FLAG, messageOf, UsageError } from '../program/command-spec.ts';
import {
  formatCount,
  PROGRESS_FLAG,
  ProgressReporter,
  print,
  printError,
  quoteIfNeeded,
} from '../program/output.ts';
import { FORMATS, type Format } from './input-layout.ts';
import { summariseProblems } from './key-directory.ts';
import { type KeySource, openSource } from './key-sources.ts';

/** What an import does to a key. */
type KeyWrite =
  | { readonly op: 'set'; readonly key: string; readonly value: string }
  | { readonly op: 'remove'; readonly key: string };

export const importKeys: ClientCommand = clientCommand({
  name: 'import',
  hasSession: true,
  about: 'writes keys from a file, a directory or another store',
  usage:
    'import [FILE | DIRECTORY | -] [--prefix PREFIX] [--format FORMAT] [--document N] [--prune] [--compare]',
  details: `Reads a FILE, a DIRECTORY, or standard input. Recognises the output of raftline export, consul kv export and
etcdctl get -w json. The input may be gzip-compressed.

In a configuration file (.env, .json, .toml, .yaml, .properties or .ini), each setting becomes a key: in YAML, "db: {host: x}" is
the key db/host. Values are kept as written, so 007 and 1.10 keep their digits. A list becomes one JSON value, and a setting
that is null is skipped. JSON may have comments. If a YAML or Spring properties file has several documents, --document 2 reads the
second, and --document 1,2 applies the second over the first.

In a DIRECTORY, each file becomes a key with the file's content as its value. .git, names that start with "..", and files such
as .DS_Store are ignored. Binary files need --bytes, which reads what raftline export --to DIRECTORY --bytes wrote.

The whole input is validated first. If anything is invalid, such as an oversized file or a corrupt line, nothing is written and the
error names it. Unchanged keys are skipped, so they cause no watch events. The others are written in batches of ${LIMITS.operations}, each in one
revision. Keys that had a lease are skipped, because they would never expire. Empty input is an error, because the command feeding
it may have failed; --allow-empty accepts it.

PREFIX is prepended to each key, with a slash after a name: /copy and app/db give /copy/app/db. With --prune, keys under PREFIX
that are not in the DIRECTORY or configuration file are removed, except those with a lease.

--compare is a dry run. It prints a line for each key that would change, and exits with 1 if there is any. Each line has the state
("missing", "different", "leased" if the value matches but the key has a lease, or "extra" with --prune), the key, its value in the
cluster, and its value in the source.

  raftline import app.ndjson
  raftline import config.yaml --prefix /app/
  raftline import config/ --prefix /app/ --prune
  raftline import config/ --prefix /app/ --prune --compare     what this would change
  consul kv export app/ | raftline import --prefix /
  etcdctl get --prefix / -w json | raftline import`,
  flags: {
    prefix: {
      type: 'string',
      value: 'PREFIX',
      about: 'a prefix for each key (default for configuration files: /)',
    },
    format: {
      type: 'string',
      value: 'FORMAT',
      about: `${FORMATS.join(', ')}; needed if the format cannot be detected`,
    },
    document: {
      type: 'string',
      value: 'N[,M…]',
      about: 'the documents to read from a file that has several; later ones override earlier ones',
    },
    bytes: { type: 'boolean', about: 'import the files of a DIRECTORY byte for byte, including binary ones' },
    prune: { type: 'boolean', about: 'also remove keys that are not in the DIRECTORY or configuration file' },
    compare: { type: 'boolean', about: 'print what would change, and write nothing' },
    ...REVEAL_FLAG,
    yes: { type: 'boolean', about: 'allow --prune for the whole store, as with the prefix /' },
    'allow-empty': { type: 'boolean', about: 'accept an input of zero bytes' },
    ...MESSAGE_FLAG,
    ...PROGRESS_FLAG,
    json: {
      type: 'boolean',
      about: 'print the numbers of keys as a JSON object, or with --compare one for each key',
    },
  },
  arity: [0, 1],
  async perform(invocation, { client }) {
    const [from = '-'] = invocation.args;
    const { flags } = invocation;
    if (from === '-' && process.stdin.isTTY)
      throw new UsageError('import: missing argument FILE or DIRECTORY, and standard input is a terminal');
    const progress = new ProgressReporter(flags.progress === true);
    const source = await withNothingWrittenNote(
      openSource(from, {
        prefix: flags.prefix as string | undefined,
        format: parseFormatFlag(invocation),
        documents: parseDocumentFlag(invocation),
        asBytes: flags.bytes === true,
        shapeOf: async prefix => shapeOfPrefix(await standardPolicies(client), prefix),
      }),
    );
    try {
      const prefix = prunedPrefix(source, invocation);
      if (source.isZeroBytes && !flags['allow-empty'])
        throw new UsageError(
          `import: ${source.name} is empty; check the command that should have written it, or add --allow-empty`,
        );
      const scan = await withNothingWrittenNote(scanSource(source, prefix !== undefined, progress));
      await checkFeatureLevel(scan, client);
      const staleKeys = prefix === undefined ? [] : await findStaleKeys(scan.keys, prefix, client);
      if (scan.count === 0 && staleKeys.length > 0)
        throw new UsageError(
          `import: ${quoteIfNeeded(source.name)} has no files or settings, and --prune would remove all keys below ${quoteIfNeeded(prefix ?? '')}`,
        );
      if (source.warnings.size > 0) progress.end();
      if (!flags.quiet)
        for (const warning of source.warnings) printError(`import: ${source.name}: ${warning}`);
      const policies = await standardPolicies(client);
      let spansKeys = false;
      const keyViolations = await findViolations(client, async function* () {
        for await (const write of withRemovals(writesFromSource(source, scan), [...staleKeys])) {
          spansKeys ||= spanningPolicies(policies, write.key).length > 0;
          yield { key: write.key, value: write.op === 'set' ? write.value : null };
        }
      });
      const violations = [...(source.misfits ?? []), ...keyViolations];
      if (violations.length > 0) return rejectViolations('import', violations);
      if (flags.compare)
        return await compareAll(writesFromSource(source, scan), staleKeys, client, invocation, scan.count);
      if (!flags.quiet) await warnOfLowerRevision(source, client, progress);
      const counts = await writeAll(
        writesFromSource(source, scan),
        staleKeys,
        client,
        progress,
        scan.count,
        messageOf(invocation),
        spansKeys,
      );
      progress.end();
      if (scan.leased > 0 && !flags.quiet)
        printError(`import: ${formatCount(scan.leased, 'key')} skipped because of a lease in the source`);
      if (flags.json) await print(JSON.stringify(counts));
      else await printConfirmation(invocation, formatCounts(counts));
      return 0;
    } finally {
      progress.end();
      await source.close();
    }
  },
});

/** A watch that resumes above the cluster's revision waits for that revision, and gets no error. */
async function warnOfLowerRevision(
  { etcdRev }: KeySource,
  client: Client,
  progress: ProgressReporter,
): Promise<void> {
  // An etcd cluster at revision 1 has never been written to.
  if (etcdRev === undefined || etcdRev <= 1) return;
  const { rev } = await client.ping();
  if (rev >= etcdRev) return;
  progress.end();
  printError(
    `import: etcd was at revision ${etcdRev}, and this cluster is at ${rev}, so etcd clients that resume a watch here will miss events. ` +
      'Restart them, or import into a restored cluster: see "Replacing an etcd cluster" in docs/guides/etcd.md',
  );
}

function parseFormatFlag({ flags: { format } }: Invocation): Format | undefined {
  if (format === undefined) return undefined;
  const matched = FORMATS.find(name => name === format);
  if (matched !== undefined) return matched;
  throw new UsageError(
    `import: --format must be one of ${FORMATS.join(', ')}, not ${quoteIfNeeded(String(format))}`,
  );
}

function parseDocumentFlag({ flags: { document } }: Invocation): number[] | undefined {
  if (document === undefined) return undefined;
  if (/^[1-9]\d*(?:,[1-9]\d*)*$/.test(String(document))) return String(document).split(',').map(Number);
  throw new UsageError(
    `import: --document must be numbers starting at 1, such as 2 or 1,2, not ${quoteIfNeeded(String(document))}`,
  );
}

/** The prefix below which other keys are removed; undefined without --prune. */
function prunedPrefix({ prefix }: KeySource, { flags }: Invocation): string | undefined {
  if (!flags.prune) return undefined;
  if (prefix === undefined) throw new UsageError('import: --prune needs a DIRECTORY or a configuration file');
  if (containsName(prefix) || flags.yes || flags.compare) return keyPrefix(prefix);
  const message = `import: --prune would remove every other key under ${quoteIfNeeded(prefix)}, the whole store`;
  throw new UsageError(`${message}: limit it with --prefix, such as /app/, or add --yes`);
}

async function withNothingWrittenNote<T>(work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof UsageError) throw new UsageError(`${error.message}; nothing was written`);
    if (!(error instanceof RaftlineError)) throw error;
    throw new UsageError(`import: ${error.message}; nothing was written`);
  }
}

/** The result of the validation pass. */
interface SourceScan {
  readonly count: number;
  readonly leased: number;
  /** All keys, if they are needed to find those to remove. */
  readonly keys: ReadonlySet<string>;
  /** The index of the last occurrence of each duplicate key. */
  readonly repeated: ReadonlyMap<string, number>;
  /** The first key that is binary or has a large value, which older clusters reject. */
  readonly extendedKey: string | undefined;
}

/** Validates the whole source before any write. Throws if an item cannot be written. */
async function scanSource(
  source: KeySource,
  needsKeys: boolean,
  progress: ProgressReporter,
): Promise<SourceScan> {
  const keys = new Set<string>();
  const problems: string[] = [];
  const duplicates = new DuplicateDetector();
  let keyCount = 0;
  let leased = 0;
  let extendedKey: string | undefined;
  for await (const { key, value = '', fault, isLeased } of source.read()) {
    if (fault !== undefined) problems.push(fault);
    else if (isLeased) leased += 1;
    else {
      keyCount += 1;
      duplicates.add(key);
      if (isLargeValue(value) || isBinaryKey(key)) extendedKey ??= key;
      if (needsKeys) keys.add(key);
    }
    progress.update(() => `${formatCount(keyCount, 'key')} read`);
  }
  if (problems.length > 0)
    throw new UsageError(
      `import: ${summariseProblems(problems)}; move files that are not configuration out of ${source.name}`,
    );
  const duplicateHashes = duplicates.duplicateHashes();
  const repeated = new Map<string, number>();
  let index = 0;
  if (duplicateHashes.size > 0)
    for await (const { key, isLeased } of source.read()) {
      if (!isLeased && duplicateHashes.has(hashKey(key))) repeated.set(key, index);
      index += 1;
    }
  return { count: keyCount, leased, keys, repeated, extendedKey };
}

/** Fails before the first write if the cluster would reject a later one. */
async function checkFeatureLevel({ extendedKey }: SourceScan, client: Client): Promise<void> {
  const needed = Math.max(FEATURE_LEVEL.largeValues, FEATURE_LEVEL.binaryKeys);
  if (extendedKey === undefined || Number((await client.request('status', {})).level) >= needed) return;
  const problem = isBinaryKey(extendedKey) ? 'is not UTF-8' : 'has a value of more than 1 MB';
  throw new UsageError(
    `import: ${quoteIfNeeded(extendedKey)} ${problem}, which requires feature level ${needed}; nothing was written`,
  );
}

/** Finds duplicate keys with only 8 bytes per key, because a source can have many millions. */
class DuplicateDetector {
  #hashes = new Float64Array(1_024);
  #size = 0;

  add(key: string): void {
    if (this.#size === this.#hashes.length) {
      const larger = new Float64Array(this.#size * 2);
      larger.set(this.#hashes);
      this.#hashes = larger;
    }
    this.#hashes[this.#size] = hashKey(key);
    this.#size += 1;
  }

  /** The hashes that were added more than once, which includes rare collisions. */
  duplicateHashes(): ReadonlySet<number> {
    const sorted = this.#hashes.subarray(0, this.#size).sort();
    return new Set(sorted.filter((hash, index) => index > 0 && hash === sorted[index - 1]));
  }
}

/** A 53-bit hash. */
function hashKey(key: string): number {
  const { high, low } = hashOfText(key);
  return (high >>> 0) * 2 ** 21 + (low >>> 11);
}

/** The keys to write. For a duplicate key, the last value wins. */
async function* writesFromSource(
  source: KeySource,
  { repeated }: SourceScan,
): AsyncGenerator<Extract<KeyWrite, { op: 'set' }>> {
  let index = -1;
  for await (const { key, value, isLeased } of source.read()) {
    index += 1;
    if (isLeased || (repeated.get(key) ?? index) !== index) continue;
    if (value === undefined)
      throw new UsageError(
        `import: ${quoteIfNeeded(key)} changed during the import and cannot be read; run the import again`,
      );
    yield { op: 'set', key, value };
  }
}

/**
 * Writes all batches, and returns the counts of imported, unchanged and removed keys. A rule such as `required` needs one
 * revision, since it may not hold after only some batches.
 */
async function writeAll(
  setOps: AsyncIterable<KeyWrite>,
  staleKeys: readonly string[],
  client: Client,
  progress: ProgressReporter,
  total: number,
  options: WriteOptions,
  isOneRevision: boolean,
): Promise<{ imported: number; unchanged: number; removed: number }> {
  const counts = { imported: 0, unchanged: 0, removed: 0 };
  const pendingRemovals = staleKeys.toReversed();
  async function apply(batch: readonly KeyWrite[]): Promise<void> {
    const writes: KeyWrite[] = [];
    for await (const part of batchesOf(batch, op => [op]))
      writes.push(...(await effectiveWrites(part, client)).map(({ op }) => op));
    const removed = writes.filter(({ op }) => op === 'remove').length;
    await writeBatch(writes, client, options);
    counts.imported += writes.length - removed;
    counts.removed += removed;
    counts.unchanged += batch.length - writes.length;
    progress.update(() => {
      const [written] = formatCount(counts.imported + counts.unchanged, 'key').split(' ');
      return `${written} of ${formatCount(total, 'key')} imported`;
    });
  }
  try {
    const writesOf = (op: KeyWrite) => (isOneRevision ? [] : [op]);
    for await (const batch of batchesOf(withRemovals(setOps, pendingRemovals), writesOf)) {
      try {
        await apply(batch);
      } catch (error) {
        if (isOneRevision || !isQuotaError(error) || staleKeys.length === 0) throw error;
        // Removals normally come last, but a user who has reached the quota needs to free space now. Quotas are checked
        // per transaction, so pair each new key with the removal of a stale key in the same transaction.
        const pairs = batch.map((op): KeyWrite[] => {
          const key = pendingRemovals.pop();
          return key === undefined ? [op] : [{ op: 'remove', key }, op];
        });
        for await (const group of batchesOf(pairs, pair => pair)) await apply(group.flat());
      }
    }
    return counts;
  } catch (error) {
    progress.end();
    if (counts.imported + counts.removed > 0)
      printError(`import: stopped after ${formatCounts(counts)}; run the import again`);
    throw error;
  }
}

function formatCounts({ imported, unchanged, removed }: Readonly<Record<string, number>>): string {
  const parts = [`${formatCount(imported ?? 0, 'key')} imported`];
  if (unchanged) parts.push(`${formatCount(unchanged, 'key')} unchanged`);
  if (removed) parts.push(`${formatCount(removed, 'key')} removed`);
  return parts.join(', ');
}

/** Keys with this prefix that are not in the source. Keys with a lease are left out. */
async function findStaleKeys(
  sourceKeys: ReadonlySet<string>,
  prefix: string,
  client: Client,
): Promise<string[]> {
  const staleKeys: string[] = [];
  for await (const { key, lease } of client.list(prefix, { values: true }))
    if (lease === undefined && !sourceKeys.has(key)) staleKeys.push(key);
  return staleKeys;
}

/** Yields the `set` operations, and then a `remove` for each key popped from `pendingRemovals`. */
async function* withRemovals(
  setOps: AsyncIterable<KeyWrite>,
  pendingRemovals: string[],
): AsyncGenerator<KeyWrite> {
  yield* setOps;
  for (let key = pendingRemovals.pop(); key !== undefined; key = pendingRemovals.pop())
    yield { op: 'remove', key };
}

/** The operations of a batch that would change something, each with the current value of its key. */
async function effectiveWrites(
  batch: readonly KeyWrite[],
  client: Client,
): Promise<{ readonly op: KeyWrite; readonly now: string | null }[]> {
  const currentEntries = await readEntries(batch, client);
  return batch.flatMap((op, index) => {
    const { value: now = null, lease } = currentEntries[index] ?? {};
    // A key with a lease must be rewritten even if its value matches, or it would expire.
    const changesKey = op.op === 'remove' ? now !== null : now !== op.value || lease !== undefined;
    return changesKey ? [{ op, now }] : [];
  });
}

/** Reads keys concurrently. Reads that fail because of the rate quota are retried sequentially. */
async function readEntries(batch: readonly KeyWrite[], client: Client): Promise<GetReply[]> {
  const results = await Promise.allSettled(batch.map(({ key }) => client.get(key)));
  const entries: GetReply[] = [];
  for (const [index, result] of results.entries()) {
    if (result.status === 'rejected' && !isQuotaError(result.reason)) throw result.reason;
    entries.push(result.status === 'fulfilled' ? result.value : await client.get(batch[index]?.key ?? ''));
  }
  return entries;
}

function isQuotaError(error: unknown): boolean {
  return error instanceof ClientError && error.code === 'LIMIT_REACHED';
}

/** Prints what an import would change, and resolves with the exit status. */
async function compareAll(
  setOps: AsyncIterable<KeyWrite>,
  staleKeys: readonly string[],
  client: Client,
  invocation: Invocation,
  total: number,
): Promise<number> {
  let isEqual = true;
  const isMasked = await loadMasking(invocation, client);
  for await (const batch of batchesOf(withRemovals(setOps, staleKeys.toReversed()), op => [op])) {
    for (const { op, now } of await effectiveWrites(batch, client)) {
      isEqual = false;
      const value = op.op === 'remove' ? null : op.value;
      const state =
        value === null ? 'extra' : now === null ? 'missing' : now === value ? 'leased' : 'different';
      const mask = (text: string | null) => (text !== null && isMasked(op.key) ? MASK : text);
      const fields = { key: op.key, now: mask(now), value: mask(value) };
      if (invocation.flags.json)
        await print(JSON.stringify({ state, ...fields, ...(isMasked(op.key) && { masked: true }) }));
      else if (!invocation.flags.quiet)
        await print(
          [state, ...Object.values(fields).map(text => (text === null ? '' : quoteIfNeeded(text)))].join(
            '\t',
          ),
        );
    }
  }
  if (isEqual) await printConfirmation(invocation, `${formatCount(total, 'key')} compared: equal`);
  return isEqual ? 0 : 1;
}

/** Writes a batch in one revision. Stages before 4 have no transactions, so there the keys are written one by one. */
async function writeBatch(writes: readonly KeyWrite[], client: Client, options: WriteOptions): Promise<void> {
  if (writes.length === 0) return;
  try {
    await client.txn(transactionOf(writes), options);
  } catch (error) {
    if (!(error instanceof ClientError) || error.code !== 'WRONG_STAGE') throw error;
    for (const { op, ...fields } of writes) await client.request(op, { ...fields, ...options });
  }
}
