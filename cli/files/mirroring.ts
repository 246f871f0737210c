import { hostname } from 'node:os';
import { setImmediate as soon } from 'node:timers/promises';
import { backoffMs } from '../../client/backoff.ts';
import {
  type Client,
  ClientError,
  type Entry,
  type EventsUpdate,
  type ResetUpdate,
  type TxnOp,
  type WatchUpdate,
} from '../../client/client.ts';
import { FIRST_STAGE_WITH_ORIGIN } from '../../client/cluster-identity.ts';
import { sleep } from '../../client/recipes/context.ts';
import { batchesOf } from '../keys/batches.ts';
import { quoteIfNeeded } from '../program/output.ts';
import { MIRRORS_PREFIX, type PrefixMapping } from './prefix-mapping.ts';

/**
 * The checkpoint of a copy. It is a key in the target cluster, written in the same transaction as the copied changes.
 */
export interface MirrorPosition {
  /** The prefix that is copied, and its cluster. */
  readonly from: string;
  readonly cluster: string | null;
  readonly origin: string | undefined;
  /** The copy has all changes up to this revision. */
  readonly rev: number;
  /** How many changes of the next revision it has, too. A revision can be too large for one transaction. */
  readonly part?: number;
  /** A full resync is in progress, and must restart if it is interrupted. */
  readonly comparing?: true;
  /** When it was written, by the clock of the mirror. */
  readonly at: string;
}

export interface MirrorProgress {
  rev: number;
  written: number;
  removed: number;
}

/** The copy cannot be made as the command line says. */
export class MirrorConfigError extends Error {}

/** A transient failure: the mirror restarts from its saved position. */
class TransientMirrorError extends Error {}

/** A restored or recovered cluster continues in the next block of this many revisions. */
const RESTORE_REVISION_GAP = 1_000_000_000_000;
/** Seconds after which another mirror may take over from one that was killed. */
const LEADER_TTL_SECONDS = 5;
/**
 * The position is also saved after this many unrelated revisions, so that it is still within the source's history when
 * the mirror restarts.
 */
const CHECKPOINT_INTERVAL_REVISIONS = 1_000;
const MAX_BATCHED_UPDATES = 1_000;

/** A change that waits to be written, and the position of the copy when it is. */
interface PendingWrite {
  readonly change: TxnOp | undefined;
  readonly position: Pick<MirrorPosition, 'rev' | 'part'>;
}

/** The result of comparing the whole prefix. */
export interface Comparison {
  readonly keys: number;
  /** Keys of the original that are left out because of a lease. */
  readonly leased: number;
  readonly written: number;
  readonly removed: number;
}

export interface MirrorEvents {
  /** Another mirror is active, so this one stands by. */
  onWaiting(leaderName: string): void;
  /** The copy has all changes up to this revision, and the mirror goes on from there. */
  onResumed(rev: number): void;
  /** The whole prefix was compared, and the differences are written. */
  onResynced(changes: Comparison): void;
  /** A cluster is unavailable, and the mirror retries. */
  onRetry(error: Error): void;
}

export interface MirrorOptions {
  readonly source: Client;
  readonly target: Client;
  readonly prefix: PrefixMapping;
  /** Whether keys may be replaced that the mirror has not written. */
  readonly overwrites: boolean;
  readonly events: MirrorEvents;
}

/**
 * Copies a prefix into another cluster, and follows its changes. The position is written in the same transaction as the
 * changes, and only if nobody else has written it. So each change is applied once, whatever is killed or repeated.
 */
export class Mirror {
  readonly progress: MirrorProgress = { rev: 0, written: 0, removed: 0 };
  readonly #options: MirrorOptions;
  readonly #positionKey: string;
  /** The revision that wrote the position; 0 if there is none. */
  #positionMod = 0;
  /** The prefix and the cluster that the position names. */
  #sourceIdentity: Pick<MirrorPosition, 'from' | 'cluster' | 'origin'> = {
    from: '',
    cluster: null,
    origin: undefined,
  };
  /** Up to this revision, the copy may have keys that are newer than its position. */
  #aheadUntil = 0;

  #isActive = false;

  constructor(options: MirrorOptions) {
    this.#options = options;
    this.#positionKey = positionKey(options.prefix);
  }

  /** Whether this mirror makes the copy. False while it waits for its turn. */
  get isActive(): boolean {
    return this.#isActive;
  }

  /** Copies until the signal is aborted. Of several mirrors for one copy, one works, and the others wait. */
  async run(stopSignal: AbortSignal): Promise<void> {
    const { target, prefix, events } = this.#options;
    const stateClient = target.namespace(prefix.statePrefix);
    const processName = `${hostname()} ${process.pid}`;
    await this.#retryUntilAborted(stopSignal, async () => {
      const leader = await stateClient.leader('mirror');
      if (leader !== null) events.onWaiting(leader.value);
      const work = async ({ signal }: { readonly signal: AbortSignal }) => {
        this.#isActive = true;
        await this.#retryUntilAborted(signal, () => this.#replicate(signal)).finally(() => {
          this.#isActive = false;
        });
      };
      await stateClient.lead('mirror', processName, work, { ttl: LEADER_TTL_SECONDS, signal: stopSignal });
    });
  }

  /** Retries work while a cluster is unavailable, until the signal is aborted. */
  async #retryUntilAborted(signal: AbortSignal, work: () => Promise<void>): Promise<void> {
    for (let failures = 1; !signal.aborted; failures += 1) {
      const { rev } = this.progress;
      try {
        return await work();
      } catch (error) {
        if (signal.aborted) return;
        if (!isRetryable(error)) throw error;
        if (this.progress.rev > rev) failures = 1;
        if (failures === 1) this.#options.events.onRetry(error);
        await sleep(backoffMs(failures), signal);
      }
    }
  }

  async #replicate(signal: AbortSignal): Promise<void> {
    const { source, target, prefix } = this.#options;
    const stored = await readPosition(target, prefix);
    this.#positionMod = stored.mod;
    const canResume = await this.#isSameSource(stored.position);
    const { rev = 0, part = 0 } = stored.position ?? {};
    const start = canResume ? { from: rev + 1 } : { initial: true };
    this.progress.rev = rev;
    this.#aheadUntil = 0;
    if (canResume) this.#options.events.onResumed(rev);
    const stopController = new AbortController();
    const options = { ...start, progress: true, signal: AbortSignal.any([signal, stopController.signal]) };
    let skipCount = part;
    try {
      for await (const updates of batchUpdates(source.watch(prefix.from, options))) {
        let pending: PendingWrite[] = [];
        for (const update of updates) {
          if (update.type === 'reset') {
            await this.#writeAll(pending);
            pending = [];
            await this.#resync(update);
          } else pending.push(...this.#toPendingWrites(update, skipCount));
          skipCount = 0;
        }
        await this.#writeAll(pending);
      }
    } finally {
      stopController.abort();
    }
  }

  /** Whether the position is one of this source, so that the copy can continue from there. */
  async #isSameSource(position: MirrorPosition | undefined): Promise<boolean> {
    const { source, target, prefix, overwrites } = this.#options;
    const [sourceStatus, targetStatus] = await Promise.all([source.status(), target.status()]);
    const { cluster, origin } = sourceStatus;
    if (cluster === null || (origin === undefined && sourceStatus.stage >= FIRST_STAGE_WITH_ORIGIN))
      throw new TransientMirrorError(`${source.address} has not heard from its cluster yet`);
    if (cluster === targetStatus.cluster && origin === targetStatus.origin) assertNoOverlap(prefix);
    this.#sourceIdentity = { from: prefix.from, cluster, origin };
    if (position === undefined) return false;
    if (position.from !== prefix.from && !overwrites) {
      const message = `${quoteIfNeeded(prefix.to)} there is the copy of ${quoteIfNeeded(position.from)}`;
      throw new MirrorConfigError(
        `${message}: give this one another name with --as, or replace it with --overwrite`,
      );
    }
    const isSame = position.cluster === cluster && position.origin === origin;
    if (!isSame && !isRestored(sourceStatus.rev, position) && !overwrites) {
      const message = `${source.address} belongs to another cluster than the one that ${quoteIfNeeded(prefix.to)} was copied from`;
      const reason = 'it was not restored from a backup, but began anew';
      throw new MirrorConfigError(
        `${message}, and ${reason}: if the copy should become like it, add --overwrite`,
      );
    }
    return isSame && position.from === prefix.from && position.comparing !== true;
  }

  /** The changes of a revision, each with the position after it. `skipped`: how many of them the copy has already. */
  #toPendingWrites({ rev, events }: EventsUpdate, skipCount: number): PendingWrite[] {
    const { prefix } = this.#options;
    const pending: PendingWrite[] = [];
    for (const [index, event] of events.entries()) {
      const name = prefix.targetKeyOf(event.key);
      if (index < skipCount || name === undefined) continue;
      const value = prefix.valueOf(event);
      const change: TxnOp =
        value === undefined ? { op: 'remove', key: name } : { op: 'set', key: name, value };
      pending.push({ change, position: { rev: rev - 1, part: index + 1 } });
    }
    // The last change completes the revision.
    return [...pending.slice(0, -1), { change: pending.at(-1)?.change, position: { rev } }];
  }

  async #writeAll(writes: readonly PendingWrite[]): Promise<void> {
    const changesOf = ({ change }: PendingWrite) => (change === undefined ? [] : [change]);
    for await (const batch of batchesOf(writes, changesOf, 1)) {
      const changes = batch.flatMap(changesOf);
      const { position } = batch.at(-1) as PendingWrite;
      const { rev } = this.progress;
      const isComplete = rev < this.#aheadUntil && position.rev >= this.#aheadUntil;
      if (changes.length > 0 || isComplete || position.rev >= rev + CHECKPOINT_INTERVAL_REVISIONS)
        await this.#commitBatch(changes, position);
    }
  }

  /** Resyncs the copy with as few writes as possible. */
  async #resync(reset: ResetUpdate): Promise<void> {
    const { target, prefix, overwrites } = this.#options;
    const isFirst = this.#positionMod === 0;
    if (!isFirst) await this.#isSameSource((await readPosition(target, prefix)).position);
    const visibleMirrors = await readMirrorKeys(target, prefix);
    this.#assertNoNestedMirror(visibleMirrors, reset.rev);
    const { wanted, leased } = prefix.wanted(reset.entries);
    const keys = wanted.size;
    const changes: TxnOp[] = [];
    for await (const { key, value, lease } of prefix.listTargetEntries(target)) {
      const expected = wanted.get(key);
      if (expected === undefined && lease === undefined) changes.push({ op: 'remove', key });
      else if (expected !== undefined && (expected !== value || lease !== undefined))
        changes.push({ op: 'set', key, value: expected });
      wanted.delete(key);
    }
    const [foreignKeyWrite] = changes;
    if (isFirst && foreignKeyWrite !== undefined && 'key' in foreignKeyWrite && !overwrites) {
      const message = `${quoteIfNeeded(prefix.to)} there has other keys already, such as ${quoteIfNeeded(foreignKeyWrite.key)}`;
      const hint = 'copy to another name with --as, or replace them with --overwrite';
      const caveat = `which may belong to a larger copy: let this user read ${MIRRORS_PREFIX} to find out`;
      throw new MirrorConfigError(
        visibleMirrors.isPartial ? `${message}, ${caveat}; or ${hint}` : `${message}: ${hint}`,
      );
    }
    for (const [key, value] of wanted) changes.push({ op: 'set', key, value });
    const removed = changes.filter(({ op }) => op === 'remove').length;
    const { rev } = reset;
    this.#aheadUntil = Number.POSITIVE_INFINITY;
    for await (const batch of batchesOf(changes, change => [change], 1))
      await this.#commitBatch(batch, { rev });
    // The pages of a long list were read one after the other, so the later ones may be newer than the revision.
    this.#aheadUntil = reset.entries.reduce((latest, { mod }) => Math.max(latest, mod), rev);
    await this.#commitBatch([], { rev });
    this.#options.events.onResynced({ keys, leased, written: changes.length - removed, removed });
  }

  /**
   * Rejects nested copies, because each mirror's resync would remove the other's keys. `rev` is the source's revision.
   */
  #assertNoNestedMirror({ entries }: VisibleMirrors, rev: number): void {
    const { prefix } = this.#options;
    const { cluster, origin } = this.#sourceIdentity;
    for (const { key, value } of entries) {
      const statePrefix = key.slice(0, -POSITION_SUFFIX.length);
      const isOther = key.endsWith(POSITION_SUFFIX) && key !== this.#positionKey;
      if (value === null || !isOther || !prefix.overlaps(statePrefix)) continue;
      const position = parsePosition(key, value);
      const isSame =
        (position.cluster === cluster && position.origin === origin) || isRestored(rev, position);
      if (isSame && prefix.agreesWith(statePrefix, position.from)) continue;
      const otherCopy = quoteIfNeeded(key.slice(MIRRORS_PREFIX.length - 1, -POSITION_SUFFIX.length));
      const message = `${quoteIfNeeded(prefix.to)} and ${otherCopy} there would be copies of different keys, one within the other`;
      const hint = `name another place with --as, or remove ${quoteIfNeeded(key)} there if nobody needs the copy ${otherCopy}`;
      throw new MirrorConfigError(`${message}, and their mirrors would remove each other's keys: ${hint}`);
    }
  }

  /** Writes changes together with the position that the copy then has. */
  async #commitBatch(
    changes: readonly TxnOp[],
    { rev, part }: Pick<MirrorPosition, 'rev' | 'part'>,
  ): Promise<void> {
    const position: MirrorPosition = {
      ...this.#sourceIdentity,
      rev,
      ...(part !== undefined && { part }),
      ...(rev < this.#aheadUntil && { comparing: true }),
      at: new Date().toISOString(),
    };
    const reply = await this.#options.target.txn({
      if: { key: this.#positionKey, mod: this.#positionMod },
      // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
      then: [...changes, { op: 'set', key: this.#positionKey, value: JSON.stringify(position) }],
    });
    if (!reply.succeeded) throw new TransientMirrorError('another mirror has written to the copy');
    this.#positionMod = reply.rev;
    this.progress.rev = rev;
    for (const [index, { op }] of changes.entries()) {
      // Most keys with a lease never had a copy that could be removed.
      if (op === 'remove') this.progress.removed += Number(reply.results[index]?.removed);
      else this.progress.written += 1;
    }
  }
}

/** Groups the updates that have arrived, so that they can be written together. */
async function* batchUpdates(
  updates: AsyncGenerator<WatchUpdate, void, void>,
): AsyncGenerator<WatchUpdate[]> {
  for (let next = updates.next(); ; ) {
    const group: WatchUpdate[] = [];
    for (let result: Awaited<typeof next> | undefined = await next; result !== undefined; ) {
      if (result.done) return;
      group.push(result.value);
      next = updates.next();
      // An error is thrown when the group is written.
      const nextOrError = next.catch(() => undefined);
      result =
        group.length < MAX_BATCHED_UPDATES
          ? ((await Promise.race([nextOrError, soon()])) ?? undefined)
          : undefined;
    }
    yield group;
  }
}

/** The replication lag in changes. Undefined if some have been compacted, so that the mirror must resync. */
export async function countChangesSince(
  source: Client,
  prefix: PrefixMapping,
  { rev }: Pick<MirrorPosition, 'rev'>,
): Promise<number | undefined> {
  const current = await source.request('list', { prefix: prefix.from, limit: 1 });
  if (current.rev <= rev) return 0;
  let changes = 0;
  for await (const update of source.watch(prefix.from, { from: rev + 1, progress: true })) {
    if (update.type === 'reset') return undefined;
    changes += update.events.filter(({ key }) => prefix.targetKeyOf(key) !== undefined).length;
    if (update.rev >= current.rev) break;
  }
  return changes;
}

/** The end of the key of a position. */
const POSITION_SUFFIX = 'position';

function positionKey(prefix: PrefixMapping): string {
  return prefix.statePrefix + POSITION_SUFFIX;
}

/** What a user can see of the mirrors in a cluster. */
interface VisibleMirrors {
  readonly entries: readonly Pick<Entry, 'key' | 'value'>[];
  /** Whether there may be a larger copy around this one that the user cannot see. */
  readonly isPartial: boolean;
}

/** The keys of all mirrors. If the user may not read them all, only of those within this copy and around it. */
async function readMirrorKeys(target: Client, prefix: PrefixMapping): Promise<VisibleMirrors> {
  const entries = await unlessDenied(listEntries(target, MIRRORS_PREFIX));
  if (entries !== undefined) return { entries, isPartial: false };
  const enclosing = await Promise.all(
    prefix.enclosingStatePrefixes.map(async statePrefix => {
      const key = statePrefix + POSITION_SUFFIX;
      const entry = await unlessDenied(target.get(key));
      return entry && { key, value: entry.value };
    }),
  );
  const visibleMirrors = enclosing.filter(entry => entry !== undefined);
  const within = await listEntries(target, prefix.statePrefix);
  return { entries: [...visibleMirrors, ...within], isPartial: visibleMirrors.length < enclosing.length };
}

async function listEntries(target: Client, prefix: string): Promise<readonly Entry[]> {
  const entries: Entry[] = [];
  for await (const entry of target.list(prefix, { values: true })) entries.push(entry);
  return entries;
}

/** The result of a read, or undefined if permission is denied. */
async function unlessDenied<T>(read: Promise<T>): Promise<T | undefined> {
  try {
    return await read;
  } catch (error) {
    if (error instanceof ClientError && error.code === 'DENIED') return undefined;
    throw error;
  }
}

/** Whether the source was restored from a backup since a position, as its revision shows. */
function isRestored(rev: number, position: MirrorPosition): boolean {
  return (
    rev >= RESTORE_REVISION_GAP &&
    Math.floor(rev / RESTORE_REVISION_GAP) >= Math.floor(position.rev / RESTORE_REVISION_GAP)
  );
}

/** The saved position of a copy, if any. */
export async function readPosition(
  target: Client,
  prefix: PrefixMapping,
): Promise<{ readonly mod: number; readonly position: MirrorPosition | undefined }> {
  const key = positionKey(prefix);
  const { mod, value } = await target.get(key);
  return { mod, position: value === null ? undefined : parsePosition(key, value) };
}

function parsePosition(key: string, value: string): MirrorPosition {
  try {
    return JSON.parse(value) as MirrorPosition;
  } catch {
    throw new MirrorConfigError(
      `${quoteIfNeeded(key)} there is not what a mirror writes: remove it to begin again`,
    );
  }
}

function assertNoOverlap({ from, to }: PrefixMapping): void {
  if (from.startsWith(to) || to.startsWith(from))
    throw new MirrorConfigError(
      `both addresses lead to the same cluster, where ${quoteIfNeeded(to)} and ${quoteIfNeeded(from)} overlap: correct --to or --as`,
    );
}

/** Whether the mirror can retry. It rereads its position, so the outcome of a write need not be known. */
function isRetryable(error: unknown): error is Error {
  if (error instanceof TransientMirrorError) return true;
  return (
    error instanceof ClientError &&
    (error.retry || !error.definite || ['NODE_UNREACHABLE', 'CLUSTER_MISMATCH'].includes(error.code))
  );
}
