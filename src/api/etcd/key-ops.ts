import { encodeBinaryValue } from '../../wire/binary-value.ts';
import type { KeyOp } from '../../wire/key-ops.ts';
import { decodeKey, type Entry, keyValueOf } from './entries.ts';
import { invalidArgument } from './errors.ts';
import type { EntryConverter } from './large-replies.ts';
import { clampToStoreRange, toKeyRange } from './ranges.ts';
import {
  type DeleteRangeRequest,
  type DeleteRangeResponse,
  type PutRequest,
  type PutResponse,
  type RangeRequest,
  type RangeResponse,
  type ResponseHeader,
  SORT_ORDER,
} from './schema.ts';

type Op<Name extends KeyOp['op']> = Extract<KeyOp, { op: Name }>;
/** Removes `readonly` from all fields, for objects that are built incrementally. */
export type Writable<Fields> = { -readonly [Name in keyof Fields]: Fields[Name] };

const SORT_TARGETS = [undefined, 'version', 'create', 'mod', 'value'] as const;

/** Converts a RangeRequest to a `range` operation. The caller adds the read mode and the revision. */
export function toRangeOp(request: RangeRequest): Op<'range'> {
  const { limit, sortTarget, sortOrder } = request;
  const op: Writable<Op<'range'>> = { op: 'range', ...toKeyRange(request.key, request.rangeEnd) };
  if (!(sortTarget in SORT_TARGETS) || sortOrder < SORT_ORDER.NONE || sortOrder > SORT_ORDER.DESCEND)
    throw invalidArgument('etcdserver: invalid sort option');
  const sortField = SORT_TARGETS[sortTarget];
  if (sortField !== undefined) op.by = sortField;
  if (sortField === 'value') op.bytes = true;
  if (sortOrder === SORT_ORDER.DESCEND) op.desc = true;
  if (typeof limit === 'number' && limit > 0) op.limit = limit;
  if (request.countOnly) op.only = 'count';
  else if (request.keysOnly) op.only = 'keys';
  if (request.minModRevision !== 0) op.minMod = clampToStoreRange(request.minModRevision);
  if (request.maxModRevision !== 0) op.maxMod = clampToStoreRange(request.maxModRevision);
  if (request.minCreateRevision !== 0) op.minCreate = clampToStoreRange(request.minCreateRevision);
  if (request.maxCreateRevision !== 0) op.maxCreate = clampToStoreRange(request.maxCreateRevision);
  return op;
}

export function toSetOp({ key, value, lease, prevKv, ignoreValue, ignoreLease }: PutRequest): Op<'set'> {
  if (key.length === 0) throw invalidArgument('etcdserver: key is not provided');
  if (ignoreValue && value.length > 0) throw invalidArgument('etcdserver: value is provided');
  if (ignoreLease && lease !== 0) throw invalidArgument('etcdserver: lease is provided');
  const op: Writable<Op<'set'>> = { op: 'set', key: decodeKey(key), value: encodeBinaryValue(value) };
  if (lease !== 0) op.lease = lease;
  if (prevKv) op.prev = true;
  if (ignoreValue) op.keep = ignoreLease ? 'both' : 'value';
  else if (ignoreLease) op.keep = 'lease';
  return op;
}

export function toRemoveOp({ key, rangeEnd, prevKv }: DeleteRangeRequest): Op<'remove'> {
  const op: Writable<Op<'remove'>> = { op: 'remove', ...toKeyRange(key, rangeEnd) };
  if (prevKv) op.prev = true;
  return op;
}

export interface RangeResult {
  readonly entries: readonly Entry[];
  readonly count: number;
  readonly more: boolean;
}
/** The reply to a `set`. `prev` is null if the key was absent. */
export interface SetResult {
  readonly prev?: Omit<Entry, 'key'> | null;
}
export interface RemoveResult {
  readonly removed: number;
  readonly entries?: readonly Entry[];
}

export function rangeResponse(
  header: ResponseHeader,
  { entries, count, more }: RangeResult,
  converter: EntryConverter,
): RangeResponse {
  return { header, kvs: converter.convert(entries), more, count };
}

export function putResponse(header: ResponseHeader, { key }: PutRequest, { prev }: SetResult): PutResponse {
  return prev == null ? { header } : { header, prevKv: keyValueOf({ key: decodeKey(key), ...prev }) };
}

export function deleteResponse(
  header: ResponseHeader,
  { removed, entries = [] }: RemoveResult,
  converter: EntryConverter,
): DeleteRangeResponse {
  return { header, deleted: removed, prevKvs: converter.convert(entries) };
}

/** Whether a Range only reads the current value of one key. */
export function isGet(request: RangeRequest): boolean {
  return (
    request.key.length > 0 &&
    request.rangeEnd.length === 0 &&
    !request.keysOnly &&
    !request.countOnly &&
    request.revision === 0 &&
    request.sortOrder === 0 &&
    request.sortTarget === 0 &&
    request.minModRevision === 0 &&
    request.maxModRevision === 0 &&
    request.minCreateRevision === 0 &&
    request.maxCreateRevision === 0
  );
}
