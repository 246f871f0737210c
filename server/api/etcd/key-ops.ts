import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import type { KeyOp } from '../../../src/wire/key-ops.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import type { ListingQuery } from '../../state/ranges.ts';
import { decodeKey, keyValueOf } from './entries.ts';
import { invalidArgument } from './errors.ts';
import type { EntryConverter } from './large-replies.ts';
import { clampToStoreRange, hidesOutlines, toKeyRange } from './ranges.ts';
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

export type KeyQuery = RequestOf<'get'> | ListingQuery;
export type QueryReply = ReplyOf<KeyQuery['op']>;

/** Converts a Range that needs no log entry. Most ask for the current value of one key, for which `get` is fastest. */
export function toQuery(request: RangeRequest): KeyQuery {
  if (isGet(request)) return { op: 'get', key: decodeKey(request.key) };
  const query: Writable<ListingQuery> = toRangeOp(request);
  const rev = clampToStoreRange(request.revision);
  if (rev > 0) query.rev = rev;
  if (hidesOutlines(request)) query.hidesOutlines = true;
  return query;
}

/** Converts a Range inside a Txn that writes. `revision` is dropped, since a log entry cannot read the history. */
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

export function rangeResponse(
  header: ResponseHeader,
  reply: QueryReply,
  converter: EntryConverter,
): RangeResponse {
  if (isRangeReply(reply))
    return { header, kvs: converter.convert(reply.entries), more: reply.more, count: reply.count };
  return reply.value === null ? { header } : { header, kvs: converter.convert([reply]), count: 1 };
}

export function isRangeReply(reply: QueryReply): reply is ReplyOf<'range'> {
  return 'entries' in reply;
}

export function putResponse(
  header: ResponseHeader,
  { key }: PutRequest,
  { prev }: ReplyOf<'set'>,
): PutResponse {
  return prev == null ? { header } : { header, prevKv: keyValueOf({ key: decodeKey(key), ...prev }) };
}

export function deleteResponse(
  header: ResponseHeader,
  { removed, entries = [] }: ReplyOf<'remove'>,
  converter: EntryConverter,
): DeleteRangeResponse {
  return { header, deleted: removed, prevKvs: converter.convert(entries) };
}

/** Whether a Range only reads the current value of one key. */
function isGet(request: RangeRequest): boolean {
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
