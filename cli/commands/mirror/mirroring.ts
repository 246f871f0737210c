/* A mirror watches the source prefix, and writes each revision to the target together with a checkpoint, its position
 * (`mirror-writer.ts`). Without a usable checkpoint, it resyncs: it reads the source at one revision, compares the target
 * with that (`mirror-compare.ts`), and writes the differences. A resync can remove keys, so the mirror first verifies
 * the lineage of the source (`mirror-position.ts`) and that no other mirror owns them (`mirror-overlap.ts`). */

import { hostname } from 'node:os';
import {
  type Client,
  ClientError,
  type EventsUpdate,
  type ResetUpdate,
  type StatusReply,
  type WatchUpdate,
} from '../../../client/client.ts';
import { backoffMs } from '../../../client/connection/backoff.ts';
import { clusterIdOf } from '../../../client/connection/cluster-identity.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { onAbort, withAnySignal } from '../../../client/connection/signals.ts';
import { WITH_OUTLINES } from '../../../client/context/outlines.ts';
import { isQuotaExceeded } from '../../../client/errors.ts';
import { descendsFrom } from '../../../client/tooling/cluster/lineage.ts';
import { denialBackoffMs, isPassingDenial } from '../../../client/views/denials.ts';
import { yieldToEventLoop } from '../../../src/ports/clock.ts';
import { prefixesOverlap } from '../../../src/wire/binary-key.ts';
import { LIMITS, NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { keyBytes } from '../../../src/wire/text.ts';
import { sleep } from '../../program/clock.ts';
import { sendRequest } from '../../program/command-context.ts';
import { quoteIfNeeded } from '../../program/output.ts';
import { compareWithEntries, type SourceEntry } from './mirror-compare.ts';
import { checkOverlap } from './mirror-overlap.ts';
import {
  canResume,
  hasSameClusterAndOrigin,
  hasSamePrefixes,
  MirrorConfigError,
  type MirrorPosition,
  positionKeyOf,
  readPosition,
  sharesLineage,
} from './mirror-position.ts';
import { TurnCheck } from './mirror-turn.ts';
import { type MirrorProgress, MirrorWriter, TransientMirrorError } from './mirror-writer.ts';
import { MIRRORS_PREFIX, type MirrorWrite, type PrefixMapping } from './prefix-mapping.ts';

/** Seconds after which a standby may take over from a mirror that was killed, or cannot read a cluster. */
const LEADER_TTL_SECONDS = 5;
const PROBE_TIMEOUT_MS = 30_000;
const MAX_BATCHED_UPDATES = 1_000;
/** The errors with which the target rejects the content of a write, such as a key over the limit or a quota. */
const REJECTED_CONTENT_CODES: readonly string[] = ['BAD_REQUEST', 'TOO_LARGE', 'LIMIT_REACHED'];

export interface ResyncResult {
  readonly keys: number;
  /** The number of source keys that are not copied because they have a lease. */
  readonly leased: number;
  readonly written: number;
  readonly removed: number;
}

export interface MirrorEvents {
  /** Another mirror is active, so this one stands by. */
  onWaiting(leaderName: string): void;
  /** The copy has all changes up to this revision, and the mirror resumes from there. */
  onResumed(rev: number): void;
  /** The whole prefix was compared, and the differences are written. */
  onResynced(result: ResyncResult): void;
  /** A cluster is unavailable, and the mirror retries. */
  onRetry(error: Error): void;
  /** The mirror could not renew its leadership in the target, and campaigns again. */
  onLost(reason: Error): void;
  /** The mirror has been unable to read a cluster for this long. It campaigns again when it can read both. */
  onResigned(seconds: number): void;
  /** The mirror leads again after it has lost or resigned. */
  onActiveAgain(): void;
}

export interface MirrorOptions {
  readonly source: Client;
  readonly target: Client;
  readonly mapping: PrefixMapping;
  /** Whether the source that the mirror finds at its start may replace keys that were not copied from it. */
  readonly overwrites: boolean;
  readonly events: MirrorEvents;
}

/** The source's entries during a resync. They are consistent once the watch has reached `minRev`. */
interface SourceSnapshot {
  readonly entries: Map<string, SourceEntry>;
  readonly minRev: number;
}

type TurnEnding = 'lost' | 'resigned';
type SourceReset = ResetUpdate & Pick<SourceSnapshot, 'minRev'>;
type SourceUpdate = SourceReset | EventsUpdate;

/** Copies a prefix into another cluster, and follows its changes. */
export class Mirror {
  readonly progress: MirrorProgress = { rev: 0, written: 0, removed: 0 };
  readonly #options: MirrorOptions;
  #isActive = false;
  #isCurrent = true;
  /** Once it has stood by or been current, it waits for its login or its role to be repaired. */
  #hasWorked = false;
  #hasEndedTurn = false;
  #needsResync = false;
  /** The source to which `overwrites` applies. */
  #overwritingSource: StatusReply | undefined;

  constructor(options: MirrorOptions) {
    this.#options = options;
  }

  /** False while this mirror stands by. */
  get isActive(): boolean {
    return this.#isActive;
  }

  /** False from when the source's watch stops being current, until this mirror receives changes again. */
  get isCurrent(): boolean {
    return this.#isCurrent;
  }

  /** Copies until the signal is aborted. Mirrors with the same target elect one leader, and the others stand by. */
  async run(stopSignal: AbortSignal): Promise<void> {
    // A standby must ask now too, since the source may be replaced before it takes over.
    if (this.#options.overwrites)
      this.#overwritingSource = await this.#retryUntilAborted(stopSignal, () =>
        this.#identifySource(stopSignal),
      );
    for (;;) {
      const ending = await this.#retryUntilAborted(stopSignal, onProgress =>
        this.#takeTurn(stopSignal, onProgress),
      );
      if (ending === undefined || stopSignal.aborted) return;
      this.#hasEndedTurn = true;
      // A mirror that cannot work would only hold up the others.
      if (ending === 'resigned') await this.#retryUntilAborted(stopSignal, () => this.#readBoth(stopSignal));
    }
  }

  /** Campaigns, and copies while it leads. Resolves with undefined if the mirror is stopped. */
  async #takeTurn(stopSignal: AbortSignal, onQueued: () => void): Promise<TurnEnding | undefined> {
    const { target, mapping, events } = this.#options;
    const stateClient = target.namespace(mapping.statePrefix);
    const processName = `${hostname()} ${process.pid}`;
    const leader = await stateClient.leader('mirror');
    // The lease of this mirror's last turn may still be there.
    if (leader !== null && !(this.#hasEndedTurn && leader.value === processName))
      events.onWaiting(leader.value);
    const onWait = (): void => {
      this.#hasWorked = true;
      onQueued();
    };
    const options = { ttl: LEADER_TTL_SECONDS, signal: stopSignal, onWait };
    await using leadership = await stateClient.elect('mirror', processName, options).catch(error => {
      // That lease may also count towards a quota.
      const isTransient = this.#hasEndedTurn && error instanceof ClientError && isQuotaExceeded(error);
      throw isTransient ? new TransientMirrorError(error.message) : error;
    });
    if (this.#hasEndedTurn) events.onActiveAgain();
    const { lost } = leadership;
    const check = new TurnCheck(LEADER_TTL_SECONDS * 1_000, signal => this.#readBoth(signal));
    this.#isActive = true;
    try {
      await withAnySignal([stopSignal, lost, check.failed], signal =>
        this.#retryUntilAborted(signal, () =>
          this.#replicate(signal, check).catch(error => {
            check.suspect();
            throw error;
          }),
        ),
      );
    } finally {
      this.#isActive = false;
      check.stop();
    }
    if (stopSignal.aborted || !(lost.aborted || check.failed.aborted)) return undefined;
    if (lost.aborted) events.onLost(lost.reason);
    else events.onResigned(LEADER_TTL_SECONDS);
    return check.failed.aborted ? 'resigned' : 'lost';
  }

  async #identifySource(signal: AbortSignal): Promise<StatusReply> {
    const { source } = this.#options;
    const status = await source.status({ signal });
    if (clusterIdOf(status) === undefined)
      throw new TransientMirrorError(`${source.address} does not know its cluster yet`);
    return status;
  }

  #mayOverwrite(source: StatusReply): boolean {
    return this.#overwritingSource !== undefined && hasSameClusterAndOrigin(this.#overwritingSource, source);
  }

  /** A linearizable read at each cluster. On slow disks, it may take longer than other requests. */
  async #readBoth(signal: AbortSignal): Promise<void> {
    const { source, target, mapping } = this.#options;
    const options = { signal, timeout: PROBE_TIMEOUT_MS };
    await Promise.all([
      source.request('list', { prefix: mapping.from, limit: 1 }, options),
      target.get(positionKeyOf(mapping), options),
    ]);
  }

  /**
   * Retries work while a cluster is unavailable, until the signal is aborted. It reports the first failure, and the
   * first after each progress.
   */
  async #retryUntilAborted<Result>(
    signal: AbortSignal,
    work: (onProgress: () => void) => Promise<Result>,
  ): Promise<Result | undefined> {
    for (let failures = 1; !signal.aborted; failures += 1) {
      const { rev } = this.progress;
      try {
        return await work(() => {
          failures = 1;
        });
      } catch (error) {
        if (signal.aborted) break;
        const isDenied = this.#hasWorked && isPassingDenial(error);
        if (!isDenied && !isRetryable(error)) throw error;
        if (this.progress.rev > rev) failures = 1;
        if (failures === 1) this.#options.events.onRetry(error as Error);
        await sleep((isDenied ? denialBackoffMs : backoffMs)(failures, currentPlatform().random), signal);
      }
    }
    return undefined;
  }

  async #replicate(signal: AbortSignal, check: TurnCheck): Promise<void> {
    const { source, target, mapping, events } = this.#options;
    const { position, mod: positionMod } = await readPosition(target, mapping);
    const targetStatus = await target.status({ signal });
    const sourceStatus = await this.#identifySource(signal);
    this.#checkSource(sourceStatus, targetStatus, position);
    const { cluster, origin, ancestors } = sourceStatus;
    const writer = new MirrorWriter({
      target,
      mapping,
      source: { cluster, origin, ancestors },
      positionMod,
      progress: this.progress,
    });
    const start =
      position && !this.#needsResync && canResume(position, sourceStatus, mapping) ? position : undefined;
    this.progress.rev = position?.rev ?? 0;
    if (start !== undefined) events.onResumed(start.rev);
    const stopController = new AbortController();
    const watch = source.watch(mapping.from, {
      ...WITH_OUTLINES,
      ...(start === undefined ? { initial: true } : { from: start.rev + 1 }),
      prev: true,
      progress: true,
      signal: stopController.signal,
      onCurrent: isCurrent => {
        this.#isCurrent = isCurrent;
        this.#hasWorked ||= isCurrent;
        check.observeWatch(isCurrent);
      },
    });
    const stopListening = onAbort(signal, () => stopController.abort());
    if (signal.aborted) stopController.abort();
    try {
      let snapshot: SourceSnapshot | undefined;
      for await (const updates of batchUpdates(this.#withMinRev(watch))) {
        let revisions: EventsUpdate[] = [];
        for (const update of updates) {
          if (update.type === 'reset') {
            revisions = [];
            snapshot = await this.#startSnapshot(update, sourceStatus);
          } else if (snapshot === undefined) revisions.push(update);
          else applyEvents(snapshot, update);
          if (snapshot !== undefined && update.rev >= snapshot.minRev) {
            await this.#resync(writer, snapshot, update.rev, sourceStatus);
            snapshot = undefined;
          }
        }
        await writer.writeRevisions(revisions, start).catch(error => this.#resyncIfRejected(error));
      }
    } finally {
      stopListening();
      stopController.abort();
    }
  }

  /** Throws unless it is safe to overwrite the target prefix from this source. */
  #checkSource(status: StatusReply, targetStatus: StatusReply, position: MirrorPosition | undefined): void {
    const { source, mapping } = this.#options;
    const [from, to] = [quoteIfNeeded(mapping.from), quoteIfNeeded(mapping.to)];
    if (hasSameClusterAndOrigin(targetStatus, status) && prefixesOverlap(mapping.from, mapping.to))
      throw new MirrorConfigError(
        `the source and the target are the same cluster, and ${to} overlaps ${from}: correct --to or --as`,
      );
    if (position === undefined || this.#mayOverwrite(status)) return;
    if (!hasSamePrefixes(position, mapping)) {
      const message = `the checkpoint for ${to} belongs to a mirror of ${quoteIfNeeded(position.from)} to ${quoteIfNeeded(position.to ?? mapping.to)}`;
      throw new MirrorConfigError(
        `${message}: choose another prefix with --as, or replace it with --overwrite`,
      );
    }
    if (sharesLineage(position, status)) return;
    const reason = describeMismatch(position, status);
    const message = `${source.address} is not the cluster that ${to} was copied from, and ${reason}`;
    throw new MirrorConfigError(`${message}: check --address, or replace the copy with --overwrite`);
  }

  /**
   * Adds `minRev`, the source's current revision, to each reset. A reset's pages are read at different revisions, so
   * its entries are consistent only after the events up to `minRev`. Read `minRev` before the watch resumes: a new
   * stream reports progress immediately, whereas on an idle prefix the next progress report takes 10 s.
   */
  async *#withMinRev(watch: AsyncIterable<WatchUpdate>): AsyncGenerator<SourceUpdate, void, void> {
    const { source, mapping } = this.#options;
    for await (const update of watch)
      yield update.type === 'reset' ? { ...update, minRev: await currentRevision(source, mapping) } : update;
  }

  async #startSnapshot(
    { entries, minRev }: SourceReset,
    verifiedStatus: StatusReply,
  ): Promise<SourceSnapshot> {
    if (!hasSameClusterAndOrigin(verifiedStatus, await this.#options.source.status()))
      throw new TransientMirrorError('the source cluster was replaced');
    return { entries: new Map(entries.map(entry => [entry.key, entry])), minRev };
  }

  async #resync(
    writer: MirrorWriter,
    { entries }: SourceSnapshot,
    rev: number,
    status: StatusReply,
  ): Promise<void> {
    const { target, mapping, events } = this.#options;
    const seesAllMirrors = await checkOverlap(target, mapping, status);
    const { expected, leased, different } = await compareWithEntries(entries.values(), target, mapping);
    const lostKey = different.find(({ state }) => state !== 'missing')?.key;
    if (lostKey !== undefined && !this.#mayOverwrite(status))
      await this.#checkCopiedFrom(status, lostKey, seesAllMirrors);
    const removals: MirrorWrite[] = [];
    const sets: MirrorWrite[] = [];
    for (const { key } of different) {
      assertValidKey(key, mapping);
      const value = expected.get(key);
      if (value === undefined) removals.push({ op: 'remove', key });
      else sets.push({ op: 'set', key, value });
    }
    // Removals come first, because the other writes may need the quota that they free.
    await writer.writeDifferences([...removals, ...sets], rev);
    this.#needsResync = false;
    events.onResynced({ keys: expected.size, leased, written: sets.length, removed: removals.length });
  }

  /** Throws unless the copy is from this very source. Otherwise it may have the only copy of `lostKey`'s value. */
  async #checkCopiedFrom(status: StatusReply, lostKey: string, seesAllMirrors: boolean): Promise<void> {
    const { target, mapping } = this.#options;
    const { position } = await readPosition(target, mapping);
    const [to, key] = [quoteIfNeeded(mapping.to), quoteIfNeeded(lostKey)];
    if (position === undefined) {
      const message = `the target prefix ${to} already has other keys, such as ${key}`;
      const hint = 'choose another prefix with --as, or replace them with --overwrite';
      const caveat = `which may belong to another mirror: let this user read ${MIRRORS_PREFIX} to find out`;
      throw new MirrorConfigError(
        seesAllMirrors ? `${message}: ${hint}` : `${message}, ${caveat}; or ${hint}`,
      );
    }
    if (hasSameClusterAndOrigin(position, status)) return;
    const message = `the source is a restored or recovered cluster, and would change or remove keys of the copy in ${to}, such as ${key}`;
    const hint = 'list them with --compare, save what you need, and run the mirror once with --overwrite';
    throw new MirrorConfigError(`${message}: ${hint}`);
  }

  /**
   * A revision that the target rejects would block the mirror even after the source has removed the offending key. A
   * resync skips that revision, and fails only if the current keys are rejected too.
   */
  #resyncIfRejected(error: unknown): never {
    if (!(error instanceof ClientError) || isRetryable(error) || !REJECTED_CONTENT_CODES.includes(error.code))
      throw error;
    this.#needsResync = true;
    throw new TransientMirrorError(`the target rejected a revision: ${error.message}`);
  }
}

function describeMismatch(position: MirrorPosition, source: StatusReply): string {
  if (descendsFrom(position, source)) return 'it is a predecessor of that cluster';
  return source.ancestors === undefined && source.rev >= NEW_CLUSTER_OFFSET
    ? 'it was restored or recovered, but versions before 0.4.0 do not record from which cluster'
    : 'it was not restored from a backup of that cluster';
}

function applyEvents({ entries }: SourceSnapshot, { events }: EventsUpdate): void {
  for (const event of events) {
    if (event.type === 'set') entries.set(event.key, event);
    else entries.delete(event.key);
  }
}

function assertValidKey(targetKey: string, mapping: PrefixMapping): void {
  if (targetKey !== '' && keyBytes(targetKey) <= LIMITS.key) return;
  const reason = targetKey === '' ? 'be empty' : `exceed ${LIMITS.key} bytes`;
  const message = `${quoteIfNeeded(mapping.sourceKeyOf(targetKey))} cannot be copied, because its name in the target would ${reason}`;
  throw new MirrorConfigError(`${message}: remove that key, or choose another prefix with --as`);
}

/** Groups the updates that have arrived, so that they can be written together. */
async function* batchUpdates(
  updates: AsyncGenerator<SourceUpdate, void, void>,
): AsyncGenerator<SourceUpdate[]> {
  for (let next = updates.next(); ;) {
    const group: SourceUpdate[] = [];
    for (let result: Awaited<typeof next> | undefined = await next; result !== undefined;) {
      if (result.done) return;
      group.push(result.value);
      next = updates.next();
      // Defer an error until the current batch has been written.
      const nextOrError = next.catch(() => undefined);
      result =
        group.length < MAX_BATCHED_UPDATES
          ? ((await Promise.race([nextOrError, yieldToEventLoop(currentPlatform().clock)])) ?? undefined)
          : undefined;
    }
    yield group;
  }
}

/** Gets the revision with a linearizable read that needs no permission beyond the source prefix. */
async function currentRevision(source: Client, mapping: PrefixMapping): Promise<number> {
  return (await sendRequest({ client: source }, 'list', { prefix: mapping.from, limit: 1 })).rev;
}

/** The replication lag in changes. Undefined if some have been compacted, so that the mirror must resync. */
export async function countChangesSince(
  source: Client,
  mapping: PrefixMapping,
  { rev }: Pick<MirrorPosition, 'rev'>,
): Promise<number | undefined> {
  const currentRev = await currentRevision(source, mapping);
  if (currentRev <= rev) return 0;
  let changes = 0;
  for await (const update of source.watch(mapping.from, {
    from: rev + 1,
    prev: true,
    progress: true,
    ...WITH_OUTLINES,
  })) {
    if (update.type === 'reset') return undefined;
    changes += update.events.filter(event => mapping.writeFor(event) !== undefined).length;
    if (update.rev >= currentRev) break;
  }
  return changes;
}

/** Whether the error is retryable. Unknown write outcomes are safe, because a retry rereads the checkpoint. */
function isRetryable(error: unknown): boolean {
  if (error instanceof TransientMirrorError) return true;
  return (
    error instanceof ClientError &&
    (error.retry || !error.definite || ['NODE_UNREACHABLE', 'CLUSTER_MISMATCH'].includes(error.code))
  );
}
