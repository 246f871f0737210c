import type { LeaseId, ReadMode } from '../src/wire/fields.ts';
import type { Condition, KeyOp } from '../src/wire/key-ops.ts';
import { excerpt } from '../src/wire/text.ts';
import { type ClientError, localError } from './errors.ts';

/**
 * The type of a field that some applications read as a narrow type, while others assign a wider one.
 * Only `any` lets both compile. The nodes validate these fields.
 */
// biome-ignore lint/suspicious/noExplicitAny: see above
type Unchecked = any;

/** PEM-encoded certificates and key: the contents, not file names. */
export interface TlsOptions {
  /** The CA that signed the nodes' certificates. Default: the CAs that Node.js trusts. */
  readonly ca?: string | Uint8Array | undefined;
  /** The client certificate, for mTLS. */
  readonly cert?: string | Uint8Array | undefined;
  /** The private key of `cert`. */
  readonly key?: string | Uint8Array | undefined;
}

/** `false`, typed so that `options.tls?.ca` compiles. */
type NoTls = false & { readonly [Name in keyof TlsOptions]?: never };

export interface ClientOptions {
  /**
   * The user to log in as. Default: the user in an address, as in `raftline://app@host:7001`, or `RAFTLINE_USER`. The
   * empty string means no login.
   */
  readonly user?: string | undefined;
  /** Default: `RAFTLINE_PASSWORD`, or the first line of `RAFTLINE_PASSWORD_FILE`, which is reread for each login. */
  readonly password?: string | undefined;
  /**
   * TLS credentials, for addresses such as `raftlines://host:7001`. Default: the files named by `RAFTLINE_TLS_CA`,
   * `RAFTLINE_TLS_CERT` and `RAFTLINE_TLS_KEY`, which are reread for each connection. False disables TLS despite these
   * variables.
   */
  readonly tls?: TlsOptions | NoTls | undefined;
  /**
   * The timeout of each request in milliseconds, including retries. Pauses of this process do not count. Default:
   * 5,000, and 60,000 for `set-user`.
   *
   * If you set this option, `watch`, `watchCluster`, `register`, `elect` and the `ready` of a cache or service list
   * also reject if no node responds when they start. `settings`, `lead` and `once` keep retrying regardless.
   */
  readonly timeout?: number | undefined;
  /** Resolves a host name to IP addresses, which are tried in turn. Default: the system's resolver. */
  readonly lookup?: ((name: string) => Promise<readonly string[]>) | undefined;
  /** If false, the addresses are tried in order, for example nearest first. Default: true. */
  readonly shuffle?: boolean | undefined;
  /**
   * If true, a request fails once every address has been tried, instead of retrying until its timeout. It may still
   * wait that long for a node that accepts the connection and stays silent. Default: false.
   */
  readonly failFast?: boolean | undefined;
  /**
   * A session makes writes exactly-once, and adds one round trip to the first write. Without a session, a write whose
   * reply was lost fails with `definite: false`. Default: true.
   *
   * An idle session expires after `ttl` seconds (default: 3,600). Once a cluster has 100,000 sessions, further clients
   * write without one, so give short-lived clients a short `ttl`.
   */
  readonly session?: boolean | { readonly ttl: number | undefined } | undefined;
  /**
   * The path or the text of an age identity file, with which reads and watches decrypt values. `history`, `changes`,
   * `diff` and `request` never decrypt.
   */
  readonly identity?: string | undefined;
}

export interface CallOptions {
  /** Milliseconds, including retries. Default: the client's `timeout`. */
  readonly timeout?: number | undefined;
  /** Rejects the call with an AbortError. A write that was already sent may still be applied. */
  readonly signal?: AbortSignal | undefined;
}

export interface ReadOptions extends CallOptions {
  /** Default: "linearizable". A "stale" read works without a leader, but may be out of date. */
  readonly read?: ReadMode | undefined;
}

export interface WriteOptions extends CallOptions {
  /** Why the write is made, in at most 1,024 bytes. `history` and `changes` return it. */
  readonly message?: string | undefined;
}

export interface ChangeOptions extends WriteOptions {
  /** Conditions such as `{ mod: 7 }` or `{ absent: true }`. If one fails, the write rejects with CONFLICT. */
  readonly if?: Condition | readonly Condition[] | undefined;
}

export interface SetOptions<Id extends LeaseId = Unchecked> extends ChangeOptions {
  /** Include the previous entry in the reply, as `prev`. */
  readonly prev?: boolean | undefined;
  /** Seconds after which the key expires, unless it is written again. Cannot be combined with `lease`. */
  readonly ttl?: number | undefined;
  /** The key is removed when this lease ends. If omitted, the key is detached from its lease. */
  readonly lease?: Id | undefined;
  /** Keep the current `value` (the given one must then be empty), the current `lease`, or `both`. The key must exist. */
  readonly keep?: 'value' | 'lease' | 'both' | undefined;
}

export interface GrantOptions extends CallOptions {
  /** The id of the new lease. Default: the cluster assigns one. */
  readonly lease?: LeaseId | undefined;
}

export interface AddOptions extends ChangeOptions {
  /** Include the previous entry in the reply, as `prev`. */
  readonly prev?: boolean | undefined;
  /** If this call creates the key, the key expires after this many seconds, regardless of later increments. */
  readonly ttl?: number | undefined;
  /** Like `ttl`, but an existing key without a lease also starts to expire. */
  readonly window?: number | undefined;
}

export interface ListOptions extends ReadOptions {
  /** How many path levels below the prefix to list. Deeper keys are collapsed into a directory that ends in `/`. */
  readonly depth?: number | undefined;
  /** Yield entries instead of keys. */
  readonly values?: boolean | undefined;
  /** Keys per page, at most 10,000. It does not limit the result. Default: 1,000. */
  readonly limit?: number | undefined;
}

export interface RangeFields {
  /** The exclusive end of the range. The empty string means no upper bound. Default: only `key` itself. */
  readonly to?: string | undefined;
  /** The maximum number of keys in the reply. Default: as many as fit. */
  readonly limit?: number | undefined;
  /** The sort order. Default: `key`. */
  readonly by?: 'key' | 'version' | 'create' | 'mod' | 'value' | undefined;
  /** With `by: 'value'`: sort binary values by their bytes, not by their data URLs. */
  readonly bytes?: boolean | undefined;
  /** Sort in descending order. */
  readonly desc?: boolean | undefined;
  /** `keys`: entries without their values. `count`: only the number of keys. */
  readonly only?: 'keys' | 'count' | undefined;
  /** Only keys that were last written in this revision or later. */
  readonly minMod?: number | undefined;
  /** Only keys that were last written in this revision or earlier. */
  readonly maxMod?: number | undefined;
  /** Only keys that were created in this revision or later. */
  readonly minCreate?: number | undefined;
  /** Only keys that were created in this revision or earlier. */
  readonly maxCreate?: number | undefined;
}

export interface RangeOptions extends RangeFields, ReadOptions {
  /** Read at this revision. Rejects like `getAt`. */
  readonly rev?: number | undefined;
}

export interface RemoveOptions extends ChangeOptions {
  /** Include the removed keys in the reply, as `entries`. */
  readonly prev?: boolean | undefined;
}

/** The fields of `get`, `set`, `remove` and `list`. */
type BasicField =
  'key' | 'value' | 'if' | 'lease' | 'prev' | 'prefix' | 'depth' | 'values' | 'limit' | 'after';

/**
 * Keeps application code compiling that rules out three of `get`, `set`, `remove` and `list`, and then reads the fields
 * of the fourth.
 */
type WithBasicFields<Op> = Op & { readonly [Name in Exclude<BasicField, keyof Op>]?: Unchecked };

export type TxnOp =
  | { readonly op: 'get'; readonly key: string }
  | WithBasicFields<{ readonly op: 'range'; readonly key: string } & RangeFields>
  | WithBasicFields<NestedTxn>
  | {
      readonly op: 'set';
      readonly key: string;
      readonly value: string;
      readonly if?: Condition | readonly Condition[] | undefined;
      readonly lease?: SetOptions['lease'];
      readonly prev?: boolean | undefined;
      readonly keep?: SetOptions['keep'];
    }
  | WithBasicFields<{
      readonly op: 'add';
      readonly key: string;
      readonly by: number;
      readonly if?: Condition | readonly Condition[] | undefined;
      readonly prev?: boolean | undefined;
      readonly ttl?: number | undefined;
      readonly window?: number | undefined;
    }>
  | {
      readonly op: 'remove';
      readonly key: string;
      readonly to?: string | undefined;
      readonly if?: Condition | readonly Condition[] | undefined;
      readonly prev?: boolean | undefined;
    }
  | {
      readonly op: 'remove';
      readonly prefix: string;
      readonly if?: Condition | readonly Condition[] | undefined;
      readonly prev?: boolean | undefined;
    }
  | {
      readonly op: 'list';
      readonly prefix?: string | undefined;
      readonly depth?: number | undefined;
      readonly values?: boolean | undefined;
      readonly limit?: number | undefined;
      readonly after?: string | undefined;
    };

export interface Txn {
  /** Each condition needs its `key`. */
  readonly if?: Condition | readonly Condition[] | undefined;
  /** At most 128 operations in each branch. */
  readonly then: readonly TxnOp[];
  readonly else?: readonly TxnOp[] | undefined;
  /** Allows values of up to 2 MiB. */
  readonly large?: boolean | undefined;
}

interface NestedTxn extends Omit<Txn, 'large'> {
  readonly op: 'txn';
}

export interface WatchOptions {
  /** The first revision to report. To resume a watch, pass its last `rev` + 1. Default: the next revision. */
  readonly from?: number | undefined;
  /** Begin with a `reset` that has all existing entries. Cannot be combined with `from`. */
  readonly initial?: boolean | undefined;
  /** Include the previous entry in each event, as `prev`. */
  readonly prev?: boolean | undefined;
  /** Include the `time` and the `user` of each revision. */
  readonly who?: boolean | undefined;
  /** Also deliver an update without events about every 10 s. Its `rev` is a safe point to resume from. */
  readonly progress?: boolean | undefined;
  /** Called with false when the watch may be missing changes, and with true when it has caught up. */
  readonly onCurrent?: ((isCurrent: boolean) => void) | undefined;
  /** Makes the iteration throw an AbortError. */
  readonly signal?: AbortSignal | undefined;
}

export interface HistoryOptions extends CallOptions {
  /** The first revision to include. Default: the oldest one retained. */
  readonly from?: number | undefined;
}

export interface ChangesOptions extends CallOptions {
  /** The start time: a `Date`, or ISO 8601 with a time zone. Default: the oldest retained change. */
  readonly since?: Date | string | undefined;
  /** The first revision to include, as an alternative to `since`. */
  readonly from?: number | undefined;
}

export interface KeepOptions {
  /** The TTL of the lease in seconds. Default: 10. */
  readonly ttl?: number | undefined;
  /** Ends the wait with an AbortError. It has no effect once the promise has resolved. */
  readonly signal?: AbortSignal | undefined;
}

export interface ServicesOptions {
  /** If the service loses all its instances, keep listing those that left in the last 15 s, until one registers. */
  readonly keepLast?: boolean | undefined;
}

export interface LockOptions extends KeepOptions {
  /**
   * Seconds to wait for a held lock before rejecting with CONFLICT. 0 means do not wait. If the cluster is unavailable,
   * the call rejects with TIMEOUT up to one request timeout later. Default: no limit.
   */
  readonly wait?: number | undefined;
  /** Names this client to other waiters. Default: host name and process id. */
  readonly value?: string | undefined;
  /** Called with the current holder whenever this client has to wait. */
  readonly onWait?:
    | ((holder: { readonly value: string; readonly key: string; readonly fence: number }) => void)
    | undefined;
}

export interface OnceOptions extends KeepOptions {
  /**
   * Seconds for which the run is recorded, or `Infinity`. Required if the id has no year or Unix time. By default, a
   * finished run is recorded until it is a day old and its job has 10,000 newer runs. The attempts of an unfinished run
   * are forgotten a day after the last one.
   */
  readonly keep?: number | undefined;
  /** After this many failed attempts across all instances, `once` rejects with CONFLICT. Default: 3. */
  readonly attempts?: number | undefined;
}

// Does not compile while `TxnOp` lacks an operation that transactions support.
true satisfies KeyOp['op'] extends TxnOp['op'] ? true : 'add the new operation to TxnOp';

/** The options of `connect` and of all calls together. */
type AnyOptions = ClientOptions &
  SetOptions &
  ListOptions &
  RangeOptions &
  WatchOptions &
  AddOptions &
  HistoryOptions &
  ChangesOptions &
  LockOptions &
  OnceOptions;

/** All known option names. The type makes the compiler report one that is missing here. */
export const OPTION_NAMES: Readonly<Record<keyof AnyOptions, true>> = {
  attempts: true,
  by: true,
  bytes: true,
  depth: true,
  desc: true,
  failFast: true,
  from: true,
  identity: true,
  if: true,
  initial: true,
  keep: true,
  lease: true,
  limit: true,
  lookup: true,
  maxCreate: true,
  maxMod: true,
  message: true,
  minCreate: true,
  minMod: true,
  onCurrent: true,
  onWait: true,
  only: true,
  password: true,
  prev: true,
  progress: true,
  read: true,
  rev: true,
  session: true,
  shuffle: true,
  signal: true,
  since: true,
  timeout: true,
  tls: true,
  to: true,
  ttl: true,
  user: true,
  value: true,
  values: true,
  wait: true,
  who: true,
  window: true,
};

/**
 * Rejects unknown options, and `if` where `takesCondition` is false: an ignored condition would make the write
 * unconditional. Options of other methods are allowed, so that one options object can be shared between calls.
 */
export function checkOptions(op: string, options: object, takesCondition = false): void {
  for (const [name, value] of Object.entries(options)) {
    const isKnown = name === 'if' ? takesCondition : Object.hasOwn(OPTION_NAMES, name);
    if (isKnown || value === undefined) continue;
    const message = `${op} has no option ${excerpt(name)}; check the spelling or remove it`;
    throw localError('BAD_REQUEST', message, { op }, { field: name });
  }
}

const AT_REVISION = 'to read an earlier revision, use getAt, listAt or range';
const FROM_REVISION = 'to start at a revision, use "from"';
const IF_UNCHANGED = 'to write only if a key is unchanged, use "if" with its "mod"';
const ON_THE_OPERATION = 'give it to the operation that writes the key';
const ON_THE_TRANSACTION = 'give it to the transaction';
const EXPIRY_ON_THE_OPERATION = { lease: ON_THE_OPERATION, ttl: ON_THE_OPERATION, window: ON_THE_OPERATION };

/** For each call, the options of other calls that it can neither honour nor ignore, with the advice for the error. */
const UNSUPPORTED_OPTIONS = {
  get: { rev: AT_REVISION },
  watch: { rev: FROM_REVISION, since: FROM_REVISION },
  changes: { rev: FROM_REVISION },
  set: { rev: IF_UNCHANGED, window: 'use "ttl"' },
  add: { rev: IF_UNCHANGED, lease: 'use "ttl" or "window"' },
  remove: { rev: IF_UNCHANGED, to: 'name the range in the first argument, as { key, to }' },
  txn: { rev: IF_UNCHANGED, ...EXPIRY_ON_THE_OPERATION },
  transaction: { rev: IF_UNCHANGED, ...EXPIRY_ON_THE_OPERATION },
  'tx.set': {
    rev: 'read the key with tx.get',
    if: ON_THE_TRANSACTION,
    ttl: 'use "lease"',
    window: 'use "lease"',
    keep: 'use txn',
  },
  'tx.add': { rev: 'read the key with tx.get', if: ON_THE_TRANSACTION, lease: 'use "ttl" or "window"' },
} as const;

const UNSUPPORTED_BY_ANY_WRITE = { rev: 'remove it' };

/**
 * The error for an option that a call would ignore, so that it would not do what was asked. A call that is not in the
 * table must be a write.
 */
export function unsupportedOptionError(call: string, options: object): ClientError | undefined {
  const waysOn = UNSUPPORTED_OPTIONS[call as keyof typeof UNSUPPORTED_OPTIONS] ?? UNSUPPORTED_BY_ANY_WRITE;
  for (const name in waysOn) {
    if ((options as Record<string, unknown>)[name] === undefined) continue;
    const message = `${call} cannot honour the option "${name}": ${waysOn[name as 'rev']}`;
    return localError('BAD_REQUEST', message, { op: call }, { field: name });
  }
  return undefined;
}

export function rejectUnsupportedOptions(call: string, options: object): void {
  const error = unsupportedOptionError(call, options);
  if (error !== undefined) throw error;
}
