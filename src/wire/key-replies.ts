/**
 * The replies to the operations on keys, which all stages share. The client library exports these types, so none may gain
 * a required field. `Id` is the type of lease ids, as in replies.ts.
 */
import type { LeaseId } from './fields.ts';
import type { Success } from './reply.ts';

export interface Entry<Id extends LeaseId = number> {
  readonly key: string;
  /** null if only keys were requested, and for a directory (which `list` returns with `depth`). */
  readonly value: string | null;
  /** The revision in which the key was created. */
  readonly create: number;
  /** The revision in which the key was last written. */
  readonly mod: number;
  /** How often the key was written since it was created: 1 after the first write. */
  readonly version: number;
  /** The id of the lease that the key is attached to, if any. */
  readonly lease?: Id;
}

/** For a key that does not exist `value` is null, and `create`, `mod` and `version` are 0. */
export interface GetReply<Id extends LeaseId = number> extends Success, Entry<Id> {}

/** The value and revisions that a key had before a change. */
export interface Previous {
  readonly value: string;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
}

export interface SetReply extends Success {
  /** The revision of this write. A later `set` with `if: { mod }` succeeds only if the key was not written since. */
  readonly mod: number;
  /** With the option `prev`: the value and revisions before this write, or null if the key did not exist. */
  readonly prev?: Previous | null;
}

export interface RemoveReply<Id extends LeaseId = number> extends Success {
  /** The number of keys that were removed; 0 if there were none. */
  readonly removed: number;
  /** With the option `prev`: the removed keys, if there were any. */
  readonly entries?: readonly Entry<Id>[];
}

export interface RangeReply<Id extends LeaseId = number> extends Success {
  readonly entries: readonly Entry<Id>[];
  /** The total number of keys in the range, regardless of `limit` and filters. */
  readonly count: number;
  /** Whether the result was truncated. */
  readonly more: boolean;
  /** Keys that had a lease at `rev` may be missing, since their policy does not have `keepLeased`. */
  readonly omitsLeased?: true;
}

/** One page of `list`. */
export interface PageReply<Id extends LeaseId = number> extends Success {
  readonly keys?: readonly string[];
  /** Replaces `keys` if values were requested. */
  readonly entries?: readonly Entry<Id>[];
  /** The value of `after` for the next page, or null after the last one. */
  readonly next: string | null;
}
