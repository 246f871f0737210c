/**
 * TypeScript types for the KV and Watch messages in `proto/etcd`. The other services declare theirs with their methods.
 * A decoded request has every field: an absent scalar has its default value, and an absent message is null. Replies may
 * omit such fields.
 */
import type { Entry } from '../../../src/wire/key-replies.ts';

/** Beyond 2^53, a 64-bit integer is a decimal string, as in the line protocol. */
export type Int64 = number | string;

/** A `bytes` field of a reply. A string is encoded as UTF-8. */
export type Bytes = string | Uint8Array;

export interface ResponseHeader {
  readonly clusterId: Int64;
  readonly memberId: Int64;
  readonly revision: number;
  readonly raftTerm: number;
}

/** A reply that has a header, and `Fields` if there are any. */
export type WithHeader<Fields = object> = { readonly header: ResponseHeader } & Fields;

export type Empty = Readonly<Record<string, never>>;

// ---- Keys ----

export interface KeyValue {
  readonly key?: Bytes;
  readonly createRevision?: number;
  readonly modRevision?: number;
  readonly version?: number;
  readonly value?: Bytes;
  readonly lease?: Int64;
}

export const SORT_ORDER = { NONE: 0, ASCEND: 1, DESCEND: 2 } as const;

export interface RangeRequest {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
  readonly limit: Int64;
  readonly revision: Int64;
  readonly sortOrder: number;
  readonly sortTarget: number;
  readonly serializable: boolean;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
  readonly minModRevision: Int64;
  readonly maxModRevision: Int64;
  readonly minCreateRevision: Int64;
  readonly maxCreateRevision: Int64;
}

/** The entries of a large reply are converted as they are encoded. */
export type KeyValues = readonly KeyValue[] | { readonly unconverted: readonly Entry<Int64>[] };

export interface RangeResponse {
  readonly header?: ResponseHeader;
  readonly kvs?: KeyValues;
  readonly more?: boolean;
  readonly count?: number;
}

export interface PutRequest {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly lease: Int64;
  readonly prevKv: boolean;
  readonly ignoreValue: boolean;
  readonly ignoreLease: boolean;
}

export interface PutResponse {
  readonly header?: ResponseHeader;
  readonly prevKv?: KeyValue;
}

export interface DeleteRangeRequest {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
  readonly prevKv: boolean;
}

export interface DeleteRangeResponse {
  readonly header?: ResponseHeader;
  readonly deleted?: number;
  readonly prevKvs?: KeyValues;
}

export interface Compare {
  readonly result: number;
  readonly target: number;
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
  readonly version: Int64;
  readonly createRevision: Int64;
  readonly modRevision: Int64;
  readonly value: Buffer;
  readonly lease: Int64;
}

/** Exactly one field is set. */
export interface RequestOp {
  readonly requestRange: RangeRequest | null;
  readonly requestPut: PutRequest | null;
  readonly requestDeleteRange: DeleteRangeRequest | null;
  readonly requestTxn: TxnRequest | null;
}

export interface TxnRequest {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  readonly failure: readonly RequestOp[];
}

/** Exactly one field is set. */
export interface ResponseOp {
  readonly responseRange?: RangeResponse;
  readonly responsePut?: PutResponse;
  readonly responseDeleteRange?: DeleteRangeResponse;
  readonly responseTxn?: TxnResponse;
}

export interface TxnResponse {
  readonly header?: ResponseHeader;
  readonly succeeded?: boolean;
  readonly responses?: readonly ResponseOp[];
}

// ---- Watches ----

export const FILTER = { NOPUT: 0, NODELETE: 1 } as const;
export const EVENT = { PUT: 0, DELETE: 1 } as const;

export interface WatchCreateRequest {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
  readonly startRevision: Int64;
  readonly progressNotify: boolean;
  filters: readonly number[];
  readonly prevKv: boolean;
  readonly watchId: Int64;
  readonly fragment: boolean;
}

/** Exactly one field is set. */
export interface WatchRequest {
  readonly createRequest: WatchCreateRequest | null;
  readonly cancelRequest: { readonly watchId: Int64 } | null;
  readonly progressRequest: Empty | null;
}

export interface Event {
  readonly type?: number;
  readonly kv: KeyValue;
  readonly prevKv?: KeyValue;
}

export interface WatchResponse {
  readonly header?: ResponseHeader;
  readonly watchId?: Int64;
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly compactRevision?: number;
  readonly cancelReason?: string;
  readonly fragment?: boolean;
  readonly events?: readonly Event[];
}
