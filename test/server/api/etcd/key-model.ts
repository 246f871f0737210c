import type { Random } from '../../../../tools/shared/random.ts';

/**
 * A naive model of etcd's KV semantics, with linear searches. Keys and values are byte strings (`latin1`), so `<`
 * orders them.
 */
export interface KeyValue {
  readonly key: string;
  readonly value: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
}

interface Range {
  readonly key: string;
  readonly rangeEnd?: string;
}
export interface RangeRequest extends Range {
  readonly limit?: number;
  readonly revision?: number;
  readonly sortOrder?: number;
  readonly sortTarget?: number;
  readonly serializable?: boolean;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly minModRevision?: number;
  readonly maxModRevision?: number;
  readonly minCreateRevision?: number;
  readonly maxCreateRevision?: number;
}
export interface PutRequest {
  readonly key: string;
  readonly value?: string;
  readonly lease?: number;
  readonly prevKv?: boolean;
  readonly ignoreValue?: boolean;
  readonly ignoreLease?: boolean;
}
export interface DeleteRangeRequest extends Range {
  readonly prevKv?: boolean;
}
export interface Compare extends Range {
  readonly result: number;
  readonly target: number;
  readonly version?: number;
  readonly createRevision?: number;
  readonly modRevision?: number;
  readonly value?: string;
}
export interface RequestOp {
  readonly requestRange?: RangeRequest;
  readonly requestPut?: PutRequest;
  readonly requestDeleteRange?: DeleteRangeRequest;
  readonly requestTxn?: TxnRequest;
}
export interface TxnRequest {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  readonly failure: readonly RequestOp[];
}

const NUMERIC_COMPARE_TARGETS = ['version', 'createRevision', 'modRevision'] as const;
const ABSENT: KeyValue = { key: '', value: '', createRevision: 0, modRevision: 0, version: 0 };

/** An in-memory model of an etcd server's KV service. Its errors use etcd's messages. */
export class KeyModel {
  /** The keys at each revision from the first on, in order. */
  readonly #states: (readonly KeyValue[])[] = [[]];
  readonly #first: number;

  /** `first`: the revision of the empty store. */
  constructor(first: number) {
    this.#first = first;
  }

  get revision(): number {
    return this.#first + this.#states.length - 1;
  }

  range(request: RangeRequest) {
    return { revision: this.revision, ...rangeOf(this.#keysAt(request.revision), request) };
  }

  put(request: PutRequest) {
    return this.#execute([{ requestPut: request }]).responses[0]?.responsePut;
  }

  deleteRange(request: DeleteRangeRequest) {
    return this.#execute([{ requestDeleteRange: request }]).responses[0]?.responseDeleteRange;
  }

  txn(request: TxnRequest) {
    for (const branch of [request.success, request.failure]) rejectDuplicateWrites(writesOf(branch, []));
    const { succeeded, ops } = resolveBranches(this.#present, request);
    return { succeeded, ...this.#execute(ops) };
  }

  get #present(): readonly KeyValue[] {
    return this.#states.at(-1) ?? [];
  }

  #keysAt(revision = 0): readonly KeyValue[] {
    if (revision <= 0) return this.#present;
    const state = this.#states[revision - this.#first];
    if (state === undefined) throw new Error('etcdserver: mvcc: required revision is a future revision');
    return state;
  }

  #execute(ops: readonly ResolvedOp[]) {
    const before = this.revision;
    const next = before + 1;
    validatePuts(this.#present, ops);
    let keys = this.#present;
    let revision = before;
    const run = (resolvedOps: readonly ResolvedOp[]): readonly Response[] => resolvedOps.map(runOne);
    const runOne = (op: ResolvedOp): Response => {
      if ('ops' in op) return { responseTxn: { succeeded: op.succeeded, responses: run(op.ops) } };
      const { requestRange, requestPut, requestDeleteRange } = op;
      if (requestRange !== undefined) return { responseRange: { revision, ...rangeOf(keys, requestRange) } };
      if (requestPut !== undefined) {
        const { key, value = '', ignoreValue = false, prevKv = false } = requestPut;
        const prev = keys.find(kv => kv.key === key);
        const { createRevision, version, value: old } = prev ?? { ...ABSENT, createRevision: next };
        const set = {
          key,
          value: ignoreValue ? old : value,
          createRevision,
          modRevision: next,
          version: version + 1,
        };
        keys = [...keys.filter(kv => kv.key !== key), set].sort(byKey);
        revision = next;
        return { responsePut: { revision, prevKv: prevKv ? (prev ?? null) : null } };
      }
      const deleted = keys.filter(kv => isWithin(kv.key, requestDeleteRange ?? { key: '' }));
      keys = keys.filter(kv => !deleted.includes(kv));
      if (deleted.length > 0) revision = next;
      const prevKvs = requestDeleteRange?.prevKv ? deleted : [];
      return { responseDeleteRange: { revision, deleted: deleted.length, prevKvs } };
    };
    const responses = run(ops);
    if (revision === next) this.#states.push(keys);
    return { revision, responses };
  }
}

interface RangeResponse {
  readonly kvs: readonly KeyValue[];
  readonly count: number;
  readonly more: boolean;
}
interface Response {
  readonly responseRange?: RangeResponse & { readonly revision: number };
  readonly responsePut?: { readonly revision: number; readonly prevKv: KeyValue | null };
  readonly responseDeleteRange?: {
    readonly revision: number;
    readonly deleted: number;
    readonly prevKvs: readonly KeyValue[];
  };
  readonly responseTxn?: { readonly succeeded: boolean; readonly responses: readonly Response[] };
}

/** An operation to execute, with the branches of nested transactions already chosen. */
type ResolvedOp = Omit<RequestOp, 'requestTxn'> | Decision;
interface Decision {
  readonly succeeded: boolean;
  readonly ops: readonly ResolvedOp[];
}

function byKey(a: KeyValue, b: KeyValue): number {
  return a.key < b.key ? -1 : a.key > b.key ? 1 : 0;
}

function isWithin(key: string, { key: from, rangeEnd = '' }: Range): boolean {
  if (rangeEnd === '') return key === from;
  return key >= from && (rangeEnd === '\0' || key < rangeEnd);
}

const SORT_TARGETS = ['key', 'version', 'createRevision', 'modRevision', 'value'] as const;

function rangeOf(keys: readonly KeyValue[], request: RangeRequest): RangeResponse {
  const { limit = 0, sortOrder = 0, sortTarget = 0, keysOnly = false, countOnly = false } = request;
  const matching = keys.filter(({ key }) => isWithin(key, request));
  if (countOnly) return { kvs: [], count: matching.length, more: false };
  const isInRange = (number: number, min = 0, max = 0) => number >= min && (max === 0 || number <= max);
  const found = matching.filter(
    ({ createRevision, modRevision }) =>
      isInRange(modRevision, request.minModRevision, request.maxModRevision) &&
      isInRange(createRevision, request.minCreateRevision, request.maxCreateRevision),
  );
  const column = SORT_TARGETS[sortTarget] ?? 'key';
  const sign = sortOrder === 2 ? -1 : 1;
  found.sort((a, b) => (a[column] < b[column] ? -sign : a[column] > b[column] ? sign : 0));
  const more = limit > 0 && found.length > limit;
  const kvs = more ? found.slice(0, limit) : found;
  return { kvs: keysOnly ? kvs.map(kv => ({ ...kv, value: '' })) : kvs, count: matching.length, more };
}

/** Chooses the branches of a transaction and of its nested ones, all against the state before it. */
function resolveBranches(keys: readonly KeyValue[], { compare, success, failure }: TxnRequest): Decision {
  const succeeded = compare.every(comparison => holds(keys, comparison));
  const branch = succeeded ? success : failure;
  const ops = branch.map(op => (op.requestTxn === undefined ? op : resolveBranches(keys, op.requestTxn)));
  return { succeeded, ops };
}

function holds(keys: readonly KeyValue[], compare: Compare): boolean {
  const found = keys.filter(({ key }) => isWithin(key, compare));
  const number = NUMERIC_COMPARE_TARGETS[compare.target];
  if (found.length === 0 && number === undefined) return false;
  return (found.length === 0 ? [ABSENT] : found).every(keyValue => {
    const [a, b] =
      number === undefined ? [keyValue.value, compare.value ?? ''] : [keyValue[number], compare[number] ?? 0];
    return [a === b, a > b, a < b, a !== b][compare.result];
  });
}

/** Validates puts against the state before the transaction, as etcd does. */
function validatePuts(keys: readonly KeyValue[], ops: readonly ResolvedOp[]): void {
  for (const op of ops) {
    if ('ops' in op) validatePuts(keys, op.ops);
    else if (op.requestPut !== undefined) {
      const { key, lease = 0, ignoreValue = false, ignoreLease = false } = op.requestPut;
      if (lease !== 0) throw new Error('etcdserver: requested lease not found');
      if ((ignoreValue || ignoreLease) && keys.every(kv => kv.key !== key))
        throw new Error('etcdserver: key not found');
    }
  }
}

/**
 * A put or delete, and its path in the transaction, which alternates between operation index and nested branch.
 */
interface Write {
  readonly op: RequestOp;
  readonly path: readonly number[];
}

function writesOf(ops: readonly RequestOp[], parentPath: readonly number[]): readonly Write[] {
  return ops.flatMap((op, index) => {
    const path = [...parentPath, index];
    if (op.requestTxn === undefined) return [{ op, path }];
    const { success, failure } = op.requestTxn;
    return [...writesOf(success, [...path, 0]), ...writesOf(failure, [...path, 1])];
  });
}

/** Rejects two writes to one key. */
function rejectDuplicateWrites(writes: readonly Write[]): void {
  for (const {
    op: { requestPut },
    path,
  } of writes) {
    if (requestPut === undefined) continue;
    for (const { op: other, path: otherPath } of writes) {
      const fork = path.findIndex((step, index) => step !== otherPath[index]);
      // Paths that fork at an odd index are in different branches of a nested transaction, so only one is executed.
      if (fork === -1 || fork % 2 === 1) continue;
      const isDirect = path.length === fork + 1 || otherPath.length === fork + 1;
      const isLater = (otherPath[fork] ?? 0) > (path[fork] ?? 0);
      const { requestPut: put, requestDeleteRange: deletion } = other;
      const isDeleted =
        deletion !== undefined && deletion.rangeEnd !== '\0' && isWithin(requestPut.key, deletion);
      if (put?.key === requestPut.key || (isDeleted && (isDirect || !isLater)))
        throw new Error('etcdserver: duplicate key given in txn request');
    }
  }
}

/** D0 BF is п. The end of its prefix range, D0 C0 in `RANGE_ENDS`, is not valid UTF-8. */
const KEYS = [
  'a',
  'a\0',
  'ab',
  'b',
  '\xd0\xbf',
  '\xd0\xbf/1',
  '\xf0\x9f\x98\x80',
  '\x80',
  '\xd0',
  '\xd0\xc0',
  '\xff',
];
const RANGE_ENDS = ['\0', 'a\0', 'b', 'c', '\xd0\xc0', '\xff', '\x80', '\xf0\x9f'];
const VALUES = ['', '1', '2', '10', 'e', '\0\xc8', '\x80', '\xd0\xbf', '\xff'];

/** A random request, or an operation of a transaction. `revision` is roughly the store's current revision. */
export function randomOp(random: Random, revision: number, depth = 0): RequestOp {
  const key = random.pick(KEYS);
  const range = random.chance(0.6) ? { key, rangeEnd: random.pick(RANGE_ENDS) } : { key };
  const recentRevision = () => Math.max(0, revision - random.below(8));
  const kind = random.next();
  if (kind < 0.4) {
    const ignoreValue = random.chance(0.1);
    const value = ignoreValue ? '' : random.pick(VALUES);
    const lease = random.chance(0.03) ? 77 : 0;
    const ignoreLease = lease === 0 && random.chance(0.1);
    return { requestPut: { key, value, lease, ignoreValue, ignoreLease, prevKv: random.chance(0.3) } };
  }
  if (kind < 0.5) {
    // Avoid open-ended deletes in transactions: etcd crashes if a later put with `ignoreLease` hits a deleted key.
    const bounded = depth > 0 && range.rangeEnd === '\0' ? { key } : range;
    return { requestDeleteRange: { ...bounded, prevKv: random.chance(0.5) } };
  }
  if (kind < 0.65 || depth > 2) {
    const sortOrder = random.below(3);
    return {
      requestRange: {
        ...range,
        limit: random.below(4),
        sortOrder,
        // Without a sort order, etcd applies the limit before it sorts by anything but the key.
        sortTarget: sortOrder === 0 ? 0 : random.below(5),
        keysOnly: random.chance(0.2),
        countOnly: random.chance(0.1),
        ...(depth === 0 && random.chance(0.3) && { revision: recentRevision() + random.below(2) }),
        ...(random.chance(0.2) && { minModRevision: recentRevision(), maxModRevision: recentRevision() }),
        ...(random.chance(0.2) && {
          minCreateRevision: recentRevision(),
          maxCreateRevision: recentRevision(),
        }),
      },
    };
  }
  const ops = () => Array.from({ length: random.below(4) }, () => randomOp(random, revision, depth + 1));
  const compare = () => {
    const target = random.below(4);
    const name = ([...NUMERIC_COMPARE_TARGETS, 'value'] as const)[target] ?? 'value';
    const operand =
      name === 'value' ? random.pick(VALUES) : name === 'version' ? random.below(3) : recentRevision();
    return { ...range, key: random.pick(KEYS), result: random.below(4), target, [name]: operand };
  };
  const conditions = Array.from({ length: random.below(3) }, compare);
  return { requestTxn: { compare: conditions, success: ops(), failure: ops() } };
}
