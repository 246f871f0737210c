import { type Client, ClientError, type Entry, type TxnOp, type WriteOptions } from '../../client/client.ts';
import { hasCode } from '../../client/errors.ts';
import type { Replacement } from '../../client/recipes/diff-id.ts';
import { isSelected } from '../../client/recipes/key-selection.ts';
import { MAX_WRITES_PER_REVISION, transactionOf, writeOf } from '../../client/recipes/one-revision.ts';
import { isOutline, OUTLINE_NAME } from '../../src/document/outline.ts';
import { prefixesOverlap } from '../../src/wire/binary-key.ts';
import { KEY_OPS } from '../../src/wire/key-ops.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { endsWithName, keyBytes } from '../../src/wire/text.ts';
import { describeUnprotected } from '../changes/lost-protection.ts';
import { policiesOf } from '../changes/policies.ts';
import { findViolations, type PlannedWrite, rejectViolations } from '../changes/violations.ts';
import { clientCommand, printConfirmation, printNote, reportNoResult } from '../program/command-context.ts';
import { MESSAGE_FLAG, messageOf, UsageError } from '../program/command-spec.ts';
import { hasFeatureLevel } from '../program/library.ts';
import {
  formatCount,
  PROGRESS_FLAG,
  ProgressReporter,
  print,
  printError,
  quoteIfNeeded,
} from '../program/output.ts';
import { batchesOf } from './batches.ts';
import { mergeOutlines, outerOutlineChanges } from './moved-outlines.ts';
import { keyPrefix } from './prefix.ts';

/** The maximum number of attempts for a batch that conflicts with concurrent writes. */
const MAX_ATTEMPTS = 100;
/** A large batch may keep conflicting with an application's writes, so it is split after this many attempts. */
const MAX_ATTEMPTS_IF_LARGE = 3;

type ListedEntry = Pick<Entry, 'key'> & Partial<Entry>;

interface MovedBatch {
  readonly moved: number;
  readonly rev: number;
}

export const move = clientCommand({
  name: 'move',
  hasSession: true,
  about: 'renames a key, or all keys with a prefix',
  usage: 'move PREFIX TO [--overwrite]',
  details: `With /a/ and /b/, the key /a/x becomes /b/x. Without trailing slashes, /a means that key and all keys under it. All values
are first checked against the schemas of the destination. They are renamed in one revision, unless they exceed about 1 MB or keep
changing. Then there are several atomic batches, and an interrupted move can be resumed by running it again.

Policies and kept versions stay with the old names. A warning says which protection the keys lose.

Concurrent writes and leases are preserved, but renaming the key of a lock or service registration makes its holder lose it. If a
destination key exists, nothing is renamed and the exit status is 1, unless --overwrite is given. Other keys under the destination
are never touched. If an application keeps writing the old names, those keys are kept and reported, and the exit status is 1.

  raftline move /app/ /shop/
  raftline move /app/db /app/database`,
  flags: {
    overwrite: { type: 'boolean', about: 'replace existing destination keys' },
    ...MESSAGE_FLAG,
    ...PROGRESS_FLAG,
    json: { type: 'boolean', about: 'print the numbers of keys and revisions as a JSON object' },
  },
  arity: [2, 2],
  async perform(invocation, { client }) {
    const { flags } = invocation;
    const [from = '', to = ''] = invocation.args;
    checkNames(from, to);
    const mover = new KeyMover(client, from, to, flags.overwrite === true, messageOf(invocation));
    const progress = new ProgressReporter(flags.progress === true);
    const { keys, taken } = await mover.scan();
    if (keys === 0) {
      const suffix = endsWithName(from) ? ', and none below it' : '…';
      return reportNoResult(invocation, `move: there is no key ${quoteIfNeeded(from)}${suffix}`);
    }
    if (taken.length > 0 && !flags.overwrite) {
      const message = `${formatCount(taken.length, 'key')} would be replaced, such as ${quoteIfNeeded(taken[0] ?? '')}`;
      return reportNoResult(invocation, `move: ${message}; nothing was renamed (--overwrite replaces them)`);
    }
    await mover.readOutlines();
    const policies = await policiesOf(client);
    const violations = await findViolations(client, policies, mover.writes());
    if (violations.length > 0) return rejectViolations('move', violations);
    const loss = await describeUnprotected(
      { prefix: from, policies },
      { prefix: to, policies },
      mover.originals(),
    );
    if (loss !== undefined) printNote(invocation, `move: warning: ${loss}`);
    const totals = { moved: 0, revisions: 0, rev: 0 };
    try {
      for await (const { moved, rev } of mover.run()) {
        totals.moved += moved;
        totals.revisions += 1;
        totals.rev = rev;
        progress.update(() => `${totals.moved} of ${formatCount(keys, 'key')} renamed`);
      }
    } catch (error) {
      progress.end();
      if (totals.moved > 0)
        printError(`move: stopped after ${formatCount(totals.moved, 'key')}; run it again for the rest`);
      if (hasCode(error, 'LEASE_NOT_FOUND'))
        printError('move: only a user with --all can rename keys attached to the lease of another user');
      throw error;
    }
    progress.end();
    const revisionText =
      totals.revisions === 1 ? `revision ${totals.rev}` : formatCount(totals.revisions, 'revision');
    const message = `renamed from ${quoteIfNeeded(from)} to ${quoteIfNeeded(to)} in ${revisionText}`;
    if (flags.json) await print(JSON.stringify(totals));
    else await printConfirmation(invocation, `${formatCount(totals.moved, 'key')} ${message}`);
    const { keys: remainingKeys } = await mover.scan();
    if (remainingKeys === 0) return 0;
    const problem = `${formatCount(remainingKeys, 'key')} with old names were written during the move, and still exist`;
    const hint = `switch your applications to ${quoteIfNeeded(to)}, and run it again`;
    return reportNoResult(invocation, `move: ${problem}: ${hint}`);
  },
});

function checkNames(from: string, to: string): void {
  if (endsWithName(from) !== endsWithName(to))
    throw new UsageError('move: end both names with a slash, or neither: /a/ /b/ or /a /b');
  if (prefixesOverlap(keyPrefix(from), keyPrefix(to)))
    throw new UsageError(
      `move: ${quoteIfNeeded(from)} and ${quoteIfNeeded(to)} overlap: move the keys to a third name first`,
    );
}

class KeyMover {
  readonly from: string;
  readonly to: string;
  readonly #client: Client;
  readonly #overwrites: boolean;
  readonly #writeOptions: WriteOptions;
  /** The outlines of the destination that moved ones are merged into, by key. */
  readonly #targetOutlines = new Map<string, Entry>();
  /** These are committed with the first batch. */
  #outerOutlines: readonly Replacement[] = [];
  #hasOutlines = false;

  constructor(client: Client, from: string, to: string, overwrites: boolean, writeOptions: WriteOptions) {
    this.from = from;
    this.to = to;
    this.#client = client;
    this.#overwrites = overwrites;
    this.#writeOptions = writeOptions;
  }

  /** Counts the keys to rename, and finds the destination keys that already exist. */
  async scan(): Promise<{ readonly keys: number; readonly taken: readonly string[] }> {
    const names = new Set<string>();
    for await (const { key } of this.#listEntries(this.from, false)) {
      const name = this.#newKeyOf(key);
      if (keyBytes(name) > LIMITS.key)
        throw new UsageError(
          `move: ${quoteIfNeeded(name)} would be longer than ${LIMITS.key} bytes; nothing was renamed`,
        );
      names.add(name);
      this.#hasOutlines ||= name.endsWith(OUTLINE_NAME);
    }
    const existingDestinations: string[] = [];
    if (names.size > 0)
      for await (const { key } of this.#listEntries(this.to, false)) {
        if (!names.has(key)) continue;
        const entry = key.endsWith(OUTLINE_NAME) ? await this.#client.get(key) : undefined;
        if (entry !== undefined && isOutline(key, entry.value)) this.#targetOutlines.set(key, entry);
        else existingDestinations.push(key);
      }
    return { keys: names.size, taken: existingDestinations };
  }

  async readOutlines(): Promise<void> {
    const { from, to } = this;
    const keys = endsWithName(from) ? { key: from, recursive: true } : from;
    const newKeyOf = (key: string) => (isSelected(keys, key) ? this.#newKeyOf(key) : undefined);
    this.#outerOutlines = await outerOutlineChanges(this.#client, [from, to], newKeyOf);
  }

  originals(): AsyncGenerator<ListedEntry> {
    return this.#listEntries(this.from, true);
  }

  /** What the move would write, beginning with the outlines. */
  async *writes(): AsyncGenerator<PlannedWrite> {
    for (const { key, after } of this.#outerOutlines) yield { key, value: after?.value ?? null };
    for (const wantsOutlines of this.#hasOutlines ? [true, false] : [false])
      for await (const entry of this.originals()) {
        const { key, value, lease } = entry;
        if (isOutline(key, value) !== wantsOutlines) continue;
        yield { key: this.#newKeyOf(key), value: this.#newValueOf(entry), isLeased: lease !== undefined };
        yield { key, value: null };
      }
  }

  /** Renames all keys. Yields each revision, with the number of keys in it. */
  async *run(): AsyncGenerator<MovedBatch> {
    const canNest = await hasFeatureLevel(this.#client, KEY_OPS.txn.level);
    const maxWrites = canNest ? MAX_WRITES_PER_REVISION : LIMITS.operations;
    yield* this.#moveAll(this.originals(), maxWrites - this.#outerOutlines.length);
  }

  async *#moveAll(
    entries: AsyncIterable<ListedEntry> | Iterable<ListedEntry>,
    maxWrites: number,
  ): AsyncGenerator<MovedBatch> {
    for await (const batch of batchesOf(entries, entry => this.#writesFor(entry), maxWrites))
      yield* this.#moveBatch(batch);
  }

  async *#listEntries(prefix: string, values: boolean): AsyncGenerator<ListedEntry> {
    if (endsWithName(prefix)) {
      const { rev: _, ok: __, ...entry } = await this.#client.get(prefix);
      if (entry.value !== null) yield entry;
    }
    for await (const item of this.#client.list(keyPrefix(prefix), { values }))
      yield typeof item === 'string' ? { key: item } : item;
  }

  #newKeyOf(key: string): string {
    return this.to + key.slice(this.from.length);
  }

  #newValueOf({ key, value }: ListedEntry): string {
    const outline = this.#targetOutlines.get(this.#newKeyOf(key));
    return outline === undefined ? (value ?? '') : mergeOutlines(outline.value, value ?? '');
  }

  #writesFor(entry: ListedEntry): TxnOp[] {
    const { key, lease, mod = 0 } = entry;
    const target = {
      key: this.#newKeyOf(key),
      value: this.#newValueOf(entry),
      ...(lease !== undefined && { lease }),
    };
    const outline = this.#targetOutlines.get(target.key);
    const condition =
      outline === undefined ? !this.#overwrites && { absent: true as const } : { mod: outline.mod };
    return [
      { op: 'set', ...target, ...(condition && { if: condition }) },
      { op: 'remove', key, if: { mod } },
    ];
  }

  /** Renames a batch in one revision, retrying on conflict. Yields nothing if other clients have removed all its keys. */
  async *#moveBatch(batch: readonly ListedEntry[]): AsyncGenerator<MovedBatch> {
    let entries = batch;
    for (let attempt = 1; entries.length > 0; attempt += 1) {
      const writes = entries.flatMap(entry => this.#writesFor(entry));
      if (attempt > MAX_ATTEMPTS_IF_LARGE && writes.length > LIMITS.operations)
        return yield* this.#moveAll(entries, LIMITS.operations);
      try {
        const outlines = this.#outerOutlines.map(change => writeOf(change, { mod: change.before?.mod ?? 0 }));
        const { rev } = await this.#client.txn(transactionOf([...outlines, ...writes]), this.#writeOptions);
        this.#outerOutlines = [];
        return yield { moved: entries.length, rev };
      } catch (error) {
        if (!(error instanceof ClientError) || attempt === MAX_ATTEMPTS) throw error;
        const current = (await this.#client.getMany(entries.map(({ key }) => key))).filter(
          ({ value }) => value !== null,
        );
        const modByKey = new Map(entries.map(({ key, mod }) => [key, mod]));
        const hasChanged =
          current.length < entries.length || current.some(({ key, mod }) => modByKey.get(key) !== mod);
        // Retry only if a key was modified concurrently or its lease expired.
        if (!hasChanged || !['CONFLICT', 'LEASE_NOT_FOUND'].includes(error.code)) throw error;
        entries = current;
      }
    }
  }
}
