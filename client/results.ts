/** The result types that the client exports: the replies of the protocol, and what its methods make of them. */
import type { RoleLimits } from '../src/wire/fields.ts';
import type { Entry, PageReply, RangeReply, RemoveReply, SetReply } from '../src/wire/key-replies.ts';
import type { Notice } from '../src/wire/notice.ts';
import type { Attribution, HistoryEvent, TxnReply, WatchEvent } from '../src/wire/replies.ts';
import type { MemberStatus, Role } from '../src/wire/status.ts';
import type { Txn } from './options.ts';

export type {
  Entry,
  GetReply,
  PageReply,
  Previous,
  RangeReply,
  RemoveReply,
  SetReply,
} from '../src/wire/key-replies.ts';
export type {
  AccessEvent,
  Attribution,
  Change,
  ChangesReply,
  ConnectedClient,
  HelloReply,
  HelpReply,
  HistoryEvent,
  HoldLevelReply,
  LeaseReply,
  LeaseStatus,
  LeasesReply,
  MembersReply,
  PingReply,
  RemoveEvent,
  RevisionTime,
  RoleStatus,
  SetEvent,
  SnapshotReply,
  StatusReply,
  TransferReply,
  TxnReply,
  UserStatus,
  WatchEvent,
  WhoamiReply,
} from '../src/wire/replies.ts';
export type { MemberStatus, Notice, Role, RoleLimits };

export interface AddReply extends SetReply {
  /** The new number in the key. */
  readonly value: number;
}

/** The fields of a result in a `txn`, by its operation. */
interface ResultFields {
  readonly get: Entry;
  readonly set: Pick<SetReply, 'mod' | 'prev'>;
  readonly remove: Pick<RemoveReply, 'removed' | 'entries'>;
  readonly range: Pick<RangeReply, 'entries' | 'count' | 'more'>;
  readonly txn: Pick<TxnReply, 'succeeded' | 'results'>;
  readonly list: Pick<PageReply, 'keys' | 'entries' | 'next'>;
}

/** The result of one operation in a `txn`. */
export type TxnResult<Op> = Readonly<Record<string, unknown>> &
  (Op extends { readonly op: infer Name extends keyof ResultFields } ? ResultFields[Name] : unknown);

type TxnResults<Ops> = Ops extends readonly unknown[]
  ? { readonly [Index in keyof Ops]: TxnResult<Ops[Index]> }
  : TxnReply['results'];

/** The reply type of a given `txn`. If it has conditions, `succeeded` narrows the type of `results`. */
export type TxnReplyTo<Request extends Txn> = 'if' extends keyof Request
  ?
      | (TxnReply & { readonly succeeded: true; readonly results: TxnResults<Request['then']> })
      | (TxnReply & { readonly succeeded: false; readonly results: TxnResults<Request['else']> })
  : TxnReply & { readonly results: TxnResults<Request['then']> };

/** The changes of one revision. */
export interface EventsUpdate extends Attribution {
  readonly type: 'events';
  readonly rev: number;
  readonly events: readonly WatchEvent[];
}

/** All existing entries, in key order. They replace everything that the watch has reported before. */
export interface ResetUpdate {
  readonly type: 'reset';
  readonly rev: number;
  readonly entries: readonly Entry[];
}

export type WatchUpdate = EventsUpdate | ResetUpdate;

export interface KeyHistory {
  /** The first revision covered: the requested one, or a later one if that was compacted. */
  readonly from: number;
  readonly events: readonly HistoryEvent[];
  /** Changes may be missing, because a policy without `keepLeased` does not keep the changes of a leased key. */
  readonly omitsLeased?: true;
}

/** While no leader is known, `id` and `address` are null. */
export type ClusterEvent =
  | {
      readonly type: 'leader';
      readonly id: string | null;
      readonly address: string | null;
      readonly term: number;
    }
  | { readonly type: 'members'; readonly members: readonly MemberStatus[] };
