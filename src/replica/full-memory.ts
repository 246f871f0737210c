import type { MemoryMonitor } from '../ports/memory.ts';
import type { State } from '../raft/state.ts';
import type { Store } from '../state/store.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { KEY_OPS, operationsOf } from '../wire/key-ops.ts';
import { addsData, type WriteRequest } from '../wire/ops.ts';

const MORE_MEMORY_HINT = 'start the nodes with more memory (NODE_OPTIONS=--max-old-space-size=MEGABYTES)';

/** What can fill the memory of a node, and what an operator can do about it. */
const MEMORY_CONSUMERS = {
  keys: ['keys and their values', `remove some, or ${MORE_MEMORY_HINT}`],
  versions: [
    'the versions that policies keep',
    `discard some with raftline policy purge, lower --keep-versions, or ${MORE_MEMORY_HINT}`,
  ],
  history: [
    'the history for watches',
    `start the nodes with a smaller --history-size, or ${MORE_MEMORY_HINT}`,
  ],
  leases: ['leases', `revoke some, or ${MORE_MEMORY_HINT}`],
  sessions: [
    'results retained by client sessions',
    `upgrade clients older than 0.3.0, which never acknowledge results, give sessions a shorter ttl, or ${MORE_MEMORY_HINT}`,
  ],
  others: ['connections and watches', `close some, or ${MORE_MEMORY_HINT}`],
} as const;

/**
 * Whether to reject writes that add data: this node's memory is full or, at the leader, too many voters are full for
 * the rest to form a majority.
 */
export function isMemoryFull({ id, role, isFull, quorum, progress }: State): boolean {
  if (isFull || role !== 'leader') return isFull;
  return !quorum.hasMajority(voter => voter === id || progress.get(voter)?.isFull !== true);
}

/**
 * Whether a write must be rejected while memory is full. A read-only transaction adds no keys, but its session retains
 * the results. That is tolerated until sessions take an eighth of the heap.
 */
export function needsMemory(
  request: WriteRequest,
  store: Pick<Store, 'memory'>,
  memory: Pick<MemoryMonitor, 'capLimit'>,
): boolean {
  if (addsData(request)) return true;
  if (request.op !== 'txn' || request.session === undefined) return false;
  const isReadOnly = operationsOf(request).every(({ op }) => KEY_OPS[op].right !== 'write');
  return isReadOnly && store.memory.sessions > memory.capLimit(Number.POSITIVE_INFINITY);
}

/** Names the largest consumer of memory, with a hint. Nodes hold the same data, so it also explains a full peer. */
export function describeMemoryUse(
  store: Pick<Store, 'memory'>,
  { others: otherBytes }: Pick<MemoryMonitor, 'others'>,
): string {
  const sizes = { ...store.memory, others: otherBytes };
  const kinds = Object.keys(MEMORY_CONSUMERS) as (keyof typeof MEMORY_CONSUMERS)[];
  const largest = kinds.reduce((a, b) => (sizes[b] > sizes[a] ? b : a));
  const [name, hint] = MEMORY_CONSUMERS[largest];
  return `most of it is used by ${name} (${Math.ceil(sizes[largest] / 1_000_000)} MB): ${hint}`;
}

export function memoryFullFailure(
  store: Pick<Store, 'memory'>,
  memory: Pick<MemoryMonitor, 'others'>,
): Failure {
  const message = 'the memory of the nodes is full, so only writes that remove keys are accepted';
  return failure('NO_SPACE', `${message}; ${describeMemoryUse(store, memory)}`);
}
