/**
 * TypeScript types for the messages in `proto/etcd`. A decoded request has every field: an absent scalar has its
 * default value, and an absent message is null. Replies may omit such fields.
 */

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

export interface HeaderOnly {
  readonly header: ResponseHeader;
}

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

export interface RangeResponse {
  readonly header?: ResponseHeader;
  readonly kvs?: readonly KeyValue[];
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
  readonly prevKvs?: readonly KeyValue[];
}

export interface Compare {
  readonly result: number;
  readonly target: number;
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
  /** Names the operand field that the client has set. */
  readonly targetUnion?: 'version' | 'createRevision' | 'modRevision' | 'value' | 'lease';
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

export interface CompactionRequest {
  readonly revision: Int64;
}

// ---- Watches ----

export const FILTER = { NOPUT: 0, NODELETE: 1 } as const;
export const EVENT = { PUT: 0, DELETE: 1 } as const;

export interface WatchCreateRequest {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
  readonly startRevision: Int64;
  readonly progressNotify: boolean;
  readonly filters: readonly number[];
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

// ---- Leases ----

export interface LeaseGrantRequest {
  readonly TTL: Int64;
  /** 0: the server chooses. */
  readonly ID: Int64;
}

export interface LeaseGrantResponse extends HeaderOnly {
  readonly ID: Int64;
  readonly TTL: number;
}

/** The request of LeaseRevoke and LeaseKeepAlive. */
export interface LeaseRequest {
  readonly ID: Int64;
}

export interface LeaseKeepAliveResponse extends HeaderOnly {
  readonly ID: Int64;
  readonly TTL?: number;
}

export interface LeaseTimeToLiveRequest {
  readonly ID: Int64;
  readonly keys: boolean;
}

export interface LeaseTimeToLiveResponse extends HeaderOnly {
  readonly ID: Int64;
  readonly TTL: number;
  readonly grantedTTL?: number;
  readonly keys?: readonly Bytes[];
}

export interface LeaseLeasesResponse extends HeaderOnly {
  readonly leases: readonly { readonly ID: Int64 }[];
}

// ---- Locks and elections ----

export interface LockRequest {
  readonly name: Buffer;
  readonly lease: Int64;
}

export interface LockResponse extends HeaderOnly {
  readonly key: Bytes;
}

export interface UnlockRequest {
  readonly key: Buffer;
}

export interface LeaderKey<Text extends Bytes = Bytes> {
  readonly name: Text;
  readonly key: Text;
  readonly rev: Int64;
  readonly lease: Int64;
}

export interface CampaignRequest {
  readonly name: Buffer;
  readonly lease: Int64;
  readonly value: Buffer;
}

export interface CampaignResponse extends HeaderOnly {
  readonly leader: LeaderKey;
}

export interface ProclaimRequest {
  readonly leader: LeaderKey<Buffer> | null;
  readonly value: Buffer;
}

export interface LeaderRequest {
  readonly name: Buffer;
}

export interface LeaderResponse extends HeaderOnly {
  readonly kv: KeyValue;
}

export interface ResignRequest {
  readonly leader: LeaderKey<Buffer> | null;
}

// ---- The cluster and its nodes ----

export interface Member {
  readonly ID: Int64;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
  readonly isLearner?: boolean;
}

export interface MemberListRequest {
  readonly linearizable: boolean;
}

export interface MemberListResponse extends HeaderOnly {
  readonly members: readonly Member[];
}

export interface StatusResponse extends HeaderOnly {
  readonly version: string;
  readonly dbSize: number;
  readonly leader: Int64;
  readonly raftIndex: number;
  readonly raftTerm: number;
  readonly raftAppliedIndex: number;
  readonly errors?: readonly string[];
  readonly dbSizeInUse: number;
  readonly isLearner?: boolean;
  readonly storageVersion: string;
}

export const ALARM_ACTION = { GET: 0, ACTIVATE: 1, DEACTIVATE: 2 } as const;
export const ALARM = { NONE: 0, NOSPACE: 1, CORRUPT: 2 } as const;

export interface AlarmRequest {
  readonly action: number;
}

export interface AlarmResponse extends HeaderOnly {
  readonly alarms: readonly { readonly memberID: Int64; readonly alarm: number }[];
}

export interface HashResponse extends HeaderOnly {
  readonly hash: number;
}

export interface MoveLeaderRequest {
  readonly targetID: Int64;
}

// ---- Health ----

export const SERVING_STATUS = { SERVING: 1, SERVICE_UNKNOWN: 3 } as const;

export interface HealthCheckRequest {
  readonly service: string;
}

export interface HealthCheckResponse {
  readonly status: number;
}

// ---- Users and roles ----

export interface AuthStatusResponse extends HeaderOnly {
  readonly enabled: boolean;
  readonly authRevision: number;
}

export interface AuthenticateRequest {
  readonly name: string;
  readonly password: string;
}

export interface AuthenticateResponse extends HeaderOnly {
  readonly token: string;
}

export interface UserAddRequest {
  readonly name: string;
  readonly password: string;
  readonly options: { readonly noPassword: boolean } | null;
}

/** The request of UserGet, UserDelete and RoleAdd. */
export interface NameRequest {
  readonly name: string;
}

export interface UserChangePasswordRequest {
  readonly name: string;
  readonly password: string;
}

export interface UserGrantRoleRequest {
  readonly user: string;
  readonly role: string;
}

export interface UserRevokeRoleRequest {
  readonly name: string;
  readonly role: string;
}

/** The reply of UserGet and RoleList. */
export interface RolesResponse extends HeaderOnly {
  readonly roles: readonly string[];
}

export interface UserListResponse extends HeaderOnly {
  readonly users: readonly string[];
}

export const PERMISSION = { READ: 0, WRITE: 1, READWRITE: 2 } as const;

export interface Permission<Text extends Bytes = Bytes> {
  readonly permType: number;
  readonly key: Text;
  readonly rangeEnd: Text;
}

/** The request of RoleGet and RoleDelete. */
export interface RoleRequest {
  readonly role: string;
}

export interface RoleGetResponse extends HeaderOnly {
  readonly perm: readonly Permission[];
}

export interface RoleGrantPermissionRequest {
  readonly name: string;
  readonly perm: Permission<Buffer> | null;
}

export interface RoleRevokePermissionRequest {
  readonly role: string;
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
}
