import type { Store } from '../state/store.ts';
import type { Memory } from '../ports/memory.ts';
import type { State } from '../raft/state.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { KEY_OPS, operationsOf } from '../wire/key-ops.ts';
import { addsData, type ChangeRequest } from '../wire/ops.ts';

const MORE = 'start the nodes with more memory (NODE_OPTIONS=--max-old-space-size=MEGABYTES)';

/** What can fill the memory of a node, and what an operator can do about it. */
const FILLED_BY = {
  keys: ['keys and their values', `remove some, or ${MORE}`],
  history: ['the history for watches', `start the nodes with a smaller --history-size, or ${MORE}`],
  leases: ['leases', `revoke some, or ${MORE}`],
  sessions: [
    'results that sessions remember for their clients',
    `update clients from before version 0.3.0, which never say what they have received, let sessions end by a shorter ttl, or ${MORE}`,
  ],
  others: ['connections and watches', `close some, or ${MORE}`],
} as const;

/**
 * Whether changes that add data are refused, since the memory of this node is full. A leader also refuses them if so
 * many other nodes are full that the rest is no majority.
 */
export function isMemoryFull({ id, role, isFull, quorum, progress }: State): boolean {
  if (isFull || role !== 'leader') return isFull;
  return !quorum.agrees(voter => voter === id || progress.get(voter)?.isFull !== true);
}

/**
 * Whether a write must be rejected while the memory is full. A transaction that only reads adds no keys, but its session
 * retains the results. That is tolerated until sessions take a large share of the memory.
 */
export function needsMemory(
  request: ChangeRequest,
  store: Pick<Store, 'memory'>,
  memory: Pick<Memory, 'bounded'>,
): boolean {
  if (addsData(request)) return true;
  if (request.op !== 'txn' || request.session === undefined) return false;
  const isReadOnly = operationsOf(request).every(({ op }) => KEY_OPS[op].right !== 'write');
  return isReadOnly && store.memory.sessions > memory.bounded(Number.POSITIVE_INFINITY);
}

/** Says what takes the most memory, and what helps. All nodes have the same data, so this holds for other full nodes, too. */
export function fillingOf(store: Pick<Store, 'memory'>, { others }: Pick<Memory, 'others'>): string {
  const sizes = { ...store.memory, others };
  const kinds = Object.keys(FILLED_BY) as (keyof typeof FILLED_BY)[];
  const largest = kinds.reduce((most, kind) => (sizes[kind] > sizes[most] ? kind : most));
  const [name, remedy] = FILLED_BY[largest];
  return `most of it holds ${name} (${Math.ceil(sizes[largest] / 1_000_000)} MB): ${remedy}`;
}

/** The error for a change that adds data. */
export function fullMemory(store: Pick<Store, 'memory'>, memory: Pick<Memory, 'others'>): Failure {
  const words = 'the memory of the nodes is full, so only changes that remove keys are accepted';
  return failure('NO_SPACE', `${words}; ${fillingOf(store, memory)}`);
}
