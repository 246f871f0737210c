/** Decides which writes fit in memory. A committed entry must be applied, so its worst-case cost is checked first. */
import { rangeOf } from '../../kv/key-range.ts';
import type { MemoryUsage } from '../../memory/headroom.ts';
import { OBJECT_BYTES } from '../../memory/sizes.ts';
import type { Entry } from '../../raft/log.ts';
import type { State } from '../../raft/state.ts';
import { isRangeRemoval } from '../../state/key-writes.ts';
import type { Store } from '../../state/store.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { KEY_OPS, operationsOf } from '../../wire/key-ops.ts';
import { addsData, OPS, type WriteRequest } from '../../wire/ops.ts';
import type { ReplicaContext } from '../context.ts';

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
  snapshots: [
    'data that a snapshot or backup in progress has yet to read',
    'let it finish, close a stalled backup',
  ],
  watches: ['changes that watches have yet to receive', 'let them catch up'],
  runtime: ['the runtime, outside every account of the ledger', 'restart this node'],
} as const;

/** A write grows the state by at most this multiple of its size, as a transaction of tiny keys with kept versions does. */
const MAX_GROWTH_RATIO = 16;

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
  const { store, memory } = context;
  const scratchBytes = scratchBytesOf(request, store);
  if (scratchBytes > 0 && scratchBytes > memory.scratchBytes)
    return lacksMemory('this write', scratchBytes, 'remove or read fewer keys at a time');
  const reserveBytes = reserveBytesOf(request, store);
  if (reserveBytes === 0 && !keepsData(request, context)) return undefined;
  if (isFull) {
    const message = 'the memory of the nodes is full, so only writes that remove keys are accepted';
    return failure('NO_SPACE', `${message}; ${describeMemoryUse(memory.usage)}`);
  }
  const mayFill = unappliedBytes > 0 && MAX_GROWTH_RATIO * (unappliedBytes + reserveBytes) > freeBytes;
  if (mayFill || memory.isMeasuring) return 'wait';
  if (reserveBytes === 0 || reserveBytes <= memory.reservableBytes) return undefined;
  return lacksMemory('keeping the versions of these keys', reserveBytes, 'choose a prefix with fewer keys');
}

/**
 * Whether a write adds to memory. Results that a session caches for a read-only transaction count only once the
 * `sessions` account is over its limit. New sessions are accepted for longer, since the client library opens one before
 * it removes a key.
 */
function keepsData(request: WriteRequest, { memory, ledger }: Context): boolean {
  if (addsData(request)) return true;
  const isRetainedRead =
    request.op === 'txn' &&
    request.session !== undefined &&
    operationsOf(request).every(({ op }) => KEY_OPS[op].right !== 'write');
  const growsSessions = isRetainedRead || (request.op === 'session' && memory.isExhausted);
  return growsSessions && memory.usage.sessions > ledger.accounts.sessions.maxBytes;
}

/** How much a `keepVersions` policy adds to the memory reserved for removals, since each one then stores a version. */
function reserveBytesOf(request: WriteRequest, store: Store): number {
  if (request.op !== 'set-policy' || request.keepVersions === undefined) return 0;
  const { prefix, keepVersions } = request;
  return store.removalBytes(store.policies.with(prefix, { prefix, keepVersions })) - store.removalBytes();
}

/**
 * The most temporary memory that a write needs to remove keys and to return them. Memory for removals is normally
 * reserved, but not for keys that were written under an older version or a leader with more memory.
 */
function scratchBytesOf(request: WriteRequest, store: Store): number {
  if (request.op !== 'txn' && request.op !== 'remove' && request.op !== 'revoke') return 0;
  let removedKeys = request.op === 'revoke' ? (store.leases.get(request.lease)?.keys ?? 0) : 0;
  let returnedKeys = 0;
  for (const op of request.op === 'txn' ? operationsOf(request) : [request]) {
    if (op.op === 'remove' && isRangeRemoval(op)) {
      const count = store.count(rangeOf(op));
      removedKeys += count;
      if (op.prev) returnedKeys += count;
    } else if (op.op === 'range' && op.only !== 'count')
      returnedKeys += Math.min(op.limit ?? store.size, store.count(rangeOf(op)));
  }
  const removalBytes = removedKeys === 0 ? 0 : store.removalBytes(store.policies, removedKeys);
  return removalBytes + returnedKeys * OBJECT_BYTES.returnedKey;
}

/** Whether applying an entry may add data. It may have a command that only a later version knows. */
export function mayAddData({ command }: Entry): boolean {
  const { op = '' } = (command ?? {}) as { readonly op?: string };
  return Object.hasOwn(OPS, op) && addsData(command as WriteRequest);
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
