/** Decides which writes fit in memory. A committed entry must be applied, so its worst-case cost is checked first. */
import { hasFreeHeap, MIN_FREE_BYTES, makeRoom } from '../../document/heap-room.ts';
import { type Headroom, type MemoryUsage, SMALL_METADATA_BYTES } from '../../memory/headroom.ts';
import type { Account } from '../../memory/ledger.ts';
import type { Entry } from '../../raft/log.ts';
import type { State } from '../../raft/state.ts';
import type { Store } from '../../state/store.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { addsData, OPS, type WriteRequest } from '../../wire/ops.ts';
import type { ReplicaContext } from '../context.ts';
import { dataBytesOf, metadataBytesOf, reserveBytesOf, scratchBytesOf, writeOf } from './write-costs.ts';

export const MORE_MEMORY_HINT =
  'start the nodes with more memory (NODE_OPTIONS=--max-old-space-size=MEGABYTES)';

/** What can make memory full, and what an operator can do about it. Other accounts have limits of their own. */
const MEMORY_CONSUMERS = {
  keys: ['keys and their values', 'remove some'],
  versions: [
    'the versions that policies keep',
    'discard some with raftline policy purge, lower --keep-versions',
  ],
  removals: ['the reserve for removing keys, which is larger under --keep-versions', 'remove some keys'],
  leases: ['leases', 'revoke some'],
  sessions: [
    'results retained by client sessions',
    'upgrade clients older than 0.3.0, which never acknowledge results, give sessions a shorter ttl',
  ],
  access: ['users and roles', 'remove some'],
  watchers: ['open watches', 'cancel some, spread them over more nodes'],
  snapshots: [
    'data that a snapshot or backup in progress has yet to read',
    'let it finish, close a stalled backup',
  ],
  watches: ['changes that watches have yet to receive', 'let them catch up'],
  runtime: ['the runtime, outside every account of the ledger', 'restart this node'],
} as const;

/** A write grows the state by at most this multiple of its size, as a transaction of tiny keys with kept versions does. */
const MAX_GROWTH_RATIO = 16;

/** Sessions may always take this fraction of the heap for small results, so that an overfull store can be emptied. */
const MIN_SESSIONS_RATIO = 1 / 64;
/** A leader does not know the room that full followers have left, so it limits metadata to this fraction of its heap. */
const FOLLOWER_METADATA_RATIO = 1 / 8;
/** A write is copied this often while it is logged and applied, and the next one is being received. */
const COPIES_OF_A_WRITE = 4;

const FULL_OF_REPLACED_DATA = failure(
  'NO_SPACE',
  `the memory of the leader is full of replaced data that backups or long reads in progress still use: let them finish, close a stalled backup, or ${MORE_MEMORY_HINT}`,
);

type Context = Pick<ReplicaContext, 'store' | 'memory' | 'ledger'>;

/**
 * Whether to reject writes that add data: this node's memory is full or, at the leader, too many voters are full for
 * the rest to form a majority.
 */
export function isMemoryFull({ id, role, isFull, quorum, progress }: State): boolean {
  if (isFull || role !== 'leader') return isFull;
  return !quorum.hasMajority(voter => voter === id || progress.get(voter)?.isFull !== true);
}

/**
 * Why the leader lacks the memory for a write; undefined if it fits. Returns `wait` if that is not known yet, because
 * the heap is being measured or earlier writes (`unappliedBytes`) may still fill it.
 */
export function checkMemory(
  request: WriteRequest,
  context: Context,
  isFull: boolean,
  unappliedBytes: number,
  freeBytes: number,
): Failure | 'wait' | undefined {
  const problem = checkEstimate(request, context, isFull, unappliedBytes, freeBytes);
  return typeof problem === 'object' && context.memory.verifyRuntime() === 'unknown' ? 'wait' : problem;
}

function checkEstimate(
  request: WriteRequest,
  context: Context,
  isFull: boolean,
  unappliedBytes: number,
  freeBytes: number,
): Failure | 'wait' | undefined {
  const { store, memory } = context;
  const scratchBytes = scratchBytesOf(request, store);
  if (scratchBytes > 0 && scratchBytes > memory.scratchBytes)
    return lacksMemory('this write', scratchBytes, 'remove or read fewer keys at a time');
  const reserveBytes = reserveBytesOf(request, store);
  if (reserveBytes > 0 || addsData(request)) {
    if (isFull) {
      const message = 'the memory of the nodes is full, so only writes that remove keys are accepted';
      return failure('NO_SPACE', `${message}; ${describeMemoryUse(memory.usage)}`);
    }
    if (mustAwaitSnapshot(memory)) return 'wait';
    if (hasReaders(memory, store) && !makeRoomBesideReaders(unappliedBytes + dataBytesOf(request)))
      return unappliedBytes > 0 ? 'wait' : FULL_OF_REPLACED_DATA;
    const mayFill = unappliedBytes > 0 && MAX_GROWTH_RATIO * (unappliedBytes + reserveBytes) > freeBytes;
    if (mayFill || memory.isMeasuring) return 'wait';
    if (reserveBytes > 0 && reserveBytes > memory.reservableBytes)
      return lacksMemory(
        'keeping the versions of these keys',
        reserveBytes,
        'choose a prefix with fewer keys',
      );
  }
  return checkMetadata(request, context, isFull && !memory.isFull);
}

function mustAwaitSnapshot(memory: Headroom): boolean {
  return memory.isWritingSnapshot && memory.hasTooMuchPinned;
}

/** Whether backups or long reads have copies of the store. Each may keep other replaced values, which no account sums. */
function hasReaders(memory: Headroom, store: Store): boolean {
  return memory.hasLongReads || store.pins.size > (memory.isWritingSnapshot ? 1 : 0);
}

function makeRoomBesideReaders(dataBytes: number): boolean {
  return hasFreeHeap(MIN_FREE_BYTES + COPIES_OF_A_WRITE * dataBytes);
}

/** Metadata, which includes the result that a session retains, is accepted for as long as it fits. */
function checkMetadata(
  request: WriteRequest,
  { store, memory, ledger }: Context,
  areFollowersFull: boolean,
): Failure | 'wait' | undefined {
  const bytes = metadataBytesOf(request, store);
  if (bytes === 0) return undefined;
  const { capacityBytes } = ledger.heap;
  const isSmall = bytes <= SMALL_METADATA_BYTES;
  const mayOverloadFollowers =
    areFollowersFull &&
    !isSmall &&
    memory.usage.sessions + store.access.bytes > FOLLOWER_METADATA_RATIO * capacityBytes;
  // Other removals can be rejected, but the expiry of a lease cannot.
  const expiryBytes = store.leases.size === 0 ? 0 : store.removalBytes(store.policies, store.leases.keyCount);
  const verdict = mayOverloadFollowers ? 'no room' : memory.reserveMetadata(bytes, expiryBytes);
  if (verdict !== 'no room') return verdict === 'unknown' ? 'wait' : undefined;

  const growsOnlySessions = request.op === 'session' || OPS[request.op].retains !== 'metadata';
  const sessionBytes = store.sessions.bytes + memory.pending.bytes;
  const isGuaranteed = isSmall && growsOnlySessions && sessionBytes < MIN_SESSIONS_RATIO * capacityBytes;
  if (
    isGuaranteed ||
    isRetry(request, store) ||
    acknowledgedBytesOf(request, store) >= bytes + memory.pending.bytes
  ) {
    memory.pending.add(bytes);
    return undefined;
  }
  const subject = growsOnlySessions ? 'what a session retains of this write' : `this ${request.op}`;
  return failure(
    'NO_SPACE',
    `the nodes have no memory left for ${subject}; ${describeMemoryUse(memory.usage)}`,
  );
}

/** Whether a write has been applied before. It then only gets its retained result. */
function isRetry({ session = 0, seq = 0 }: WriteRequest, store: Store): boolean {
  return store.sessions.get(session)?.resultOf(seq) !== undefined;
}

/** The memory of the results that a write acknowledges, and so frees before it is applied. */
function acknowledgedBytesOf({ session = 0, answered = 0 }: WriteRequest, store: Store): number {
  const results = store.sessions.get(session)?.results ?? [];
  return results.reduce((sum, { seq, bytes }) => (seq <= answered ? sum + bytes : sum), 0);
}

/**
 * Whether a follower has the memory for these entries. It lacks it only if its heap is smaller than the leader's, or
 * while a snapshot, a backup or a long read keeps much replaced data. Accepting them would then abort the process.
 */
export function hasMemoryForEntries(entries: readonly Entry[], memory: Headroom, store: Store): boolean {
  const lacksRoomBesideReaders =
    hasReaders(memory, store) &&
    !makeRoomBesideReaders(entries.reduce((bytes, { size }) => Math.max(bytes, size), 0));
  if (!memory.isExhausted && !mustAwaitSnapshot(memory) && !lacksRoomBesideReaders) return true;
  return !entries.some(entry => {
    const write = writeOf(entry);
    if (write === undefined) return false;
    return addsData(write) || (memory.isOverloaded && metadataBytesOf(write, store) > SMALL_METADATA_BYTES);
  });
}

/**
 * Whether a follower must apply what it has before it takes more entries. Nothing else slows the leader to the pace of a
 * busy follower. Only committed entries count, since applying them needs no further message.
 */
export function mustApplyFirst({ lastApplied, commitIndex }: State, { bytes, maxBytes }: Account): boolean {
  return lastApplied < commitIndex && bytes > maxBytes / 2 && !makeRoom(maxBytes / 2);
}

function lacksMemory(subject: string, bytes: number, hint: string): Failure {
  const message = `${subject} needs ${formatMegabytes(bytes)} of memory, which the nodes do not have`;
  return failure('NO_SPACE', `${message}: ${hint}, or ${MORE_MEMORY_HINT}`);
}

/** Names the largest consumer of memory, with a hint. Nodes hold the same data, so it also explains a full peer. */
export function describeMemoryUse(usage: MemoryUsage): string {
  const kinds = Object.keys(MEMORY_CONSUMERS) as (keyof typeof MEMORY_CONSUMERS)[];
  const largest = kinds.reduce((a, b) => (usage[b] > usage[a] ? b : a));
  const [name, hint] = MEMORY_CONSUMERS[largest];
  return `most of it is used by ${name} (${formatMegabytes(usage[largest])}): ${hint}, or ${MORE_MEMORY_HINT}`;
}

function formatMegabytes(bytes: number): string {
  return `${Math.ceil(bytes / 1_000_000)} MB`;
}
