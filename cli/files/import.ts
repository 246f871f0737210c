import { type Client, ClientError } from '../../client/client.ts';
import { hashOfText } from '../../src/state/digest.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { batchesOf } from '../keys/batches.ts';
import { hasName, keyPrefix } from '../keys/prefix.ts';
import { type ClientVerb, clientVerb, confirm } from '../program/client-verb.ts';
import { complain, count, PROGRESS_FLAG, Progress, print, quoted } from '../program/output.ts';
import { type Call, UsageError } from '../program/verb.ts';
import { namesOf } from './key-folder.ts';
import { FORMATS, type Format, openSource, type Source } from './key-sources.ts';

/** What an import does to a key. */
type KeyChange =
  | { readonly op: 'set'; readonly key: string; readonly value: string }
  | { readonly op: 'remove'; readonly key: string };

export const importKeys: ClientVerb = clientVerb({
  name: 'import',
  hasSession: true,
  about: 'writes keys from a file, a folder or another store',
  usage: 'import [FILE | DIRECTORY | -] [--prefix PREFIX] [--format FORMAT] [--prune] [--compare]',
  details: `Reads a FILE, a DIRECTORY, or standard input. It recognises the output of raftline export, consul kv export and
etcdctl get -w json. The input may be compressed with gzip.

From a configuration file (.env, .json, .toml, .yaml, .properties or .ini), each setting becomes a key: in YAML, "db: {host: x}" is
the key db/host. A value is the text in the file, so 007 and 1.10 keep their digits. A list is one value, as JSON.

In a DIRECTORY each file becomes a key, and its text is the value. The folder .git, names that begin with "..", and files such
as .DS_Store are ignored.

Everything is read and checked first. If something is invalid, for example a picture or a damaged line, nothing is written,
and the message names it. Keys that already have their value are not written again, so watches report nothing. The
others are written ${LIMITS.operations} at a time, each batch in one revision. Keys that had a lease are skipped, since nothing would ever remove
them. An input of zero bytes is an error, since the command before it may have failed; --allow-empty accepts it.

PREFIX is put before each key. After a name comes a slash: /copy and app/db are /copy/app/db. With --prune, keys below PREFIX
that are not in the DIRECTORY or the configuration file are removed, except those with a lease.

With --compare nothing is written. It prints a line for each key that the import would change, and exits with 1 if there is one:
"missing", "different", "leased" (it has the value, but would end with its lease) or "extra" (with --prune), the key, its value
in the cluster, and its value in the source.

  raftline import app.ndjson
  raftline import config.yaml --prefix /app/
  raftline import config/ --prefix /app/ --prune
  raftline import config/ --prefix /app/ --prune --compare     what this would change
  consul kv export app/ | raftline import --prefix /
  etcdctl get --prefix / -w json | raftline import`,
  flags: {
    prefix: { type: 'string', value: 'PREFIX', about: 'a prefix for each key (for files of settings: /)' },
    format: {
      type: 'string',
      value: 'FORMAT',
      about: `${FORMATS.join(', ')}; needed if the name does not tell`,
    },
    prune: { type: 'boolean', about: 'also remove keys that are not in the DIRECTORY or configuration file' },
    compare: { type: 'boolean', about: 'print what would change, and write nothing' },
    yes: { type: 'boolean', about: 'allow --prune for the whole store, as with the prefix /' },
    'allow-empty': { type: 'boolean', about: 'accept an input of zero bytes' },
    ...PROGRESS_FLAG,
    json: {
      type: 'boolean',
      about: 'print the numbers of keys as a JSON object, or with --compare one for each key',
    },
  },
  words: [0, 1],
  async perform(call, { client }) {
    const [from = '-'] = call.words;
    const { flags } = call;
    if (from === '-' && process.stdin.isTTY)
      throw new UsageError('import: name a file or a folder, or give the keys on standard input');
    const progress = new Progress(flags.progress === true);
    const source = await unwritten(openSource(from, flags.prefix as string | undefined, formatIn(call)));
    try {
      const prefix = prunedPrefix(source, call);
      if (source.isZeroBytes && !flags['allow-empty'])
        throw new UsageError(
          `import: ${source.name} is empty; check the command that should have written it, or add --allow-empty`,
        );
      const survey = await unwritten(surveyOf(source, prefix !== undefined, progress));
      const gone = prefix === undefined ? [] : await keysWithout(survey.keys, prefix, client);
      if (survey.count === 0 && gone.length > 0)
        throw new UsageError(
          `import: ${quoted(source.name)} has no files or settings, and --prune would remove all keys below ${quoted(prefix ?? '')}`,
        );
      if (flags.compare) return await compareAll(wanted(source, survey), gone, client, call, survey.count);
      const done = await writeAll(wanted(source, survey), gone, client, progress, survey.count);
      progress.end();
      if (survey.leased > 0 && !flags.quiet)
        complain(`import: ${count(survey.leased, 'key')} skipped because of a lease in the source`);
      if (flags.json) await print(JSON.stringify(done));
      else await confirm(call, summary(done));
      return 0;
    } finally {
      progress.end();
      await source.close();
    }
  },
});

function formatIn({ flags: { format } }: Call): Format | undefined {
  if (format === undefined) return undefined;
  const known = FORMATS.find(name => name === format);
  if (known !== undefined) return known;
  throw new UsageError(
    `import: --format must be one of ${FORMATS.join(', ')}, not ${quoted(String(format))}`,
  );
}

/** The prefix below which other keys are removed; undefined without --prune. */
function prunedPrefix({ prefix }: Source, { flags }: Call): string | undefined {
  if (!flags.prune) return undefined;
  if (prefix === undefined) throw new UsageError('import: --prune needs a DIRECTORY or a configuration file');
  if (hasName(prefix) || flags.yes || flags.compare) return keyPrefix(prefix);
  const words = `import: --prune would remove all keys without a file here from ${quoted(prefix)}, the whole store`;
  throw new UsageError(`${words}: limit it with --prefix, such as /app/, or add --yes`);
}

/** Adds to an error that the store is unchanged. */
async function unwritten<T>(work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof UsageError) throw new UsageError(`${error.message}; nothing was written`);
    if (!(error instanceof RaftlineError)) throw error;
    throw new UsageError(`import: ${error.message}; nothing was written`);
  }
}

/** What is known of a source after it was read for the first time. */
interface Survey {
  readonly count: number;
  readonly leased: number;
  /** All keys, if they are needed to find those to remove. */
  readonly keys: ReadonlySet<string>;
  /** The place of the last value of each key that the source has several times. */
  readonly repeated: ReadonlyMap<string, number>;
}

/** Reads the whole source. Throws if it has something that cannot be written. */
async function surveyOf(source: Source, needsKeys: boolean, progress: Progress): Promise<Survey> {
  const keys = new Set<string>();
  const faults: string[] = [];
  const repeats = new Repeats();
  let found = 0;
  let leased = 0;
  for await (const { key, fault, isLeased } of source.read()) {
    if (fault !== undefined) faults.push(fault);
    else if (isLeased) leased += 1;
    else {
      found += 1;
      repeats.add(key);
      if (needsKeys) keys.add(key);
    }
    progress.tell(() => `${count(found, 'key')} read`);
  }
  if (faults.length > 0)
    throw new UsageError(
      `import: ${namesOf(faults)}; move files that are not configuration out of ${source.name}`,
    );
  const marks = repeats.found();
  const repeated = new Map<string, number>();
  let at = 0;
  if (marks.size > 0)
    for await (const { key, isLeased } of source.read()) {
      if (!isLeased && marks.has(markOf(key))) repeated.set(key, at);
      at += 1;
    }
  return { count: found, leased, keys, repeated };
}

/** Finds keys that are there several times. Of each key it keeps 8 bytes, since a source can have many millions. */
class Repeats {
  #marks = new Float64Array(1_024);
  #size = 0;

  add(key: string): void {
    if (this.#size === this.#marks.length) {
      const larger = new Float64Array(this.#size * 2);
      larger.set(this.#marks);
      this.#marks = larger;
    }
    this.#marks[this.#size] = markOf(key);
    this.#size += 1;
  }

  /** The marks that were added more than once. Seldom, two keys have the same. */
  found(): ReadonlySet<number> {
    const sorted = this.#marks.subarray(0, this.#size).sort();
    return new Set(sorted.filter((mark, at) => at > 0 && mark === sorted[at - 1]));
  }
}

/** A number of 53 bits for a key, nearly always another for another key. */
function markOf(key: string): number {
  const { high, low } = hashOfText(key);
  return (high >>> 0) * 2 ** 21 + (low >>> 11);
}

/** The keys to write. If a key is there several times, the last value counts. */
async function* wanted(source: Source, { repeated }: Survey): AsyncGenerator<KeyChange> {
  let at = -1;
  for await (const { key, value, isLeased } of source.read()) {
    at += 1;
    if (isLeased || (repeated.get(key) ?? at) !== at) continue;
    if (value === undefined) throw new UsageError(`import: ${quoted(key)} is not text any more`);
    yield { op: 'set', key, value };
  }
}

/** Writes all batches, and returns the numbers of keys. */
async function writeAll(
  sets: AsyncIterable<KeyChange>,
  gone: readonly string[],
  client: Client,
  progress: Progress,
  total: number,
): Promise<{ imported: number; unchanged: number; removed: number }> {
  const done = { imported: 0, unchanged: 0, removed: 0 };
  try {
    for await (const batch of batchesOf(changesOf(sets, gone), op => [op])) {
      const changes = (await changesIn(batch, client)).map(({ op }) => op);
      const removed = changes.filter(({ op }) => op === 'remove').length;
      await write(changes, client);
      done.imported += changes.length - removed;
      done.removed += removed;
      done.unchanged += batch.length - changes.length;
      progress.tell(() => {
        const [written] = count(done.imported + done.unchanged, 'key').split(' ');
        return `${written} of ${count(total, 'key')} imported`;
      });
    }
    return done;
  } catch (error) {
    progress.end();
    if (done.imported + done.removed > 0)
      complain(`import: stopped after ${summary(done)}; run the import again`);
    throw error;
  }
}

function summary({ imported, unchanged, removed }: Readonly<Record<string, number>>): string {
  const parts = [`${count(imported ?? 0, 'key')} imported`];
  if (unchanged) parts.push(`${count(unchanged, 'key')} unchanged`);
  if (removed) parts.push(`${count(removed, 'key')} removed`);
  return parts.join(', ');
}

/** Keys with this prefix that are not in the source. Keys with a lease are left out. */
async function keysWithout(known: ReadonlySet<string>, prefix: string, client: Client): Promise<string[]> {
  const gone: string[] = [];
  for await (const { key, lease } of client.list(prefix, { values: true }))
    if (lease === undefined && !known.has(key)) gone.push(key);
  return gone;
}

async function* changesOf(
  sets: AsyncIterable<KeyChange>,
  gone: readonly string[],
): AsyncGenerator<KeyChange> {
  yield* sets;
  for (const key of gone) yield { op: 'remove', key };
}

/** The operations of a batch that would change something, each with the value that the key has now. */
async function changesIn(
  batch: readonly KeyChange[],
  client: Client,
): Promise<{ readonly op: KeyChange; readonly now: string | null }[]> {
  const found = await client.getMany(batch.map(({ key }) => key));
  return batch.flatMap((op, at) => {
    const { value: now = null, lease } = found[at] ?? {};
    // A key with a lease has to be written even if the value is the same: otherwise it would end with the lease.
    const isChange = op.op === 'remove' ? now !== null : now !== op.value || lease !== undefined;
    return isChange ? [{ op, now }] : [];
  });
}

/** Prints what an import would change, and resolves with the exit status. */
async function compareAll(
  sets: AsyncIterable<KeyChange>,
  gone: readonly string[],
  client: Client,
  call: Call,
  total: number,
): Promise<number> {
  let isEqual = true;
  for await (const batch of batchesOf(changesOf(sets, gone), op => [op])) {
    for (const { op, now } of await changesIn(batch, client)) {
      isEqual = false;
      const value = op.op === 'remove' ? null : op.value;
      const state =
        value === null ? 'extra' : now === null ? 'missing' : now === value ? 'leased' : 'different';
      if (call.flags.json) await print(JSON.stringify({ state, key: op.key, now, value }));
      else if (!call.flags.quiet)
        await print(
          [state, ...[op.key, now, value].map(text => (text === null ? '' : quoted(text)))].join('\t'),
        );
    }
  }
  if (isEqual) await confirm(call, `${count(total, 'key')} compared: equal`);
  return isEqual ? 0 : 1;
}

/** Writes a batch in one revision; before stage 4, which has no transactions, one key after the other. */
async function write(changes: readonly KeyChange[], client: Client): Promise<void> {
  if (changes.length === 0) return;
  try {
    // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
    await client.txn({ then: changes });
  } catch (error) {
    if (!(error instanceof ClientError) || error.code !== 'WRONG_STAGE') throw error;
    for (const { op, ...fields } of changes) await client.request(op, fields);
  }
}
