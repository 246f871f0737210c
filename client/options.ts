import type { LeaseId, ReadMode } from '../src/wire/fields.ts';
import type { Condition } from '../src/wire/key-ops.ts';
import { excerpt } from '../src/wire/text.ts';
import { localError } from './errors.ts';

/**
 * The type of a field that programs for 0.2.0 read as one type, while programs for 0.3.0 assign a wider one. No other
 * type allows both. The nodes validate these fields.
 */
// biome-ignore lint/suspicious/noExplicitAny: see above
type Unchecked = any;

/** Certificates and a key in PEM format: their text, not the names of files. */
export interface TlsOptions {
  /** The authority that has signed the certificates of the nodes. Default: the authorities that Node.js trusts. */
  readonly ca?: string | Uint8Array;
  /** The certificate of the user, if the nodes ask for one. */
  readonly cert?: string | Uint8Array;
  /** The key of `cert`. */
  readonly key?: string | Uint8Array;
}

/** `false`, typed so that `options.tls?.ca` compiles. */
type NoTls = false & { readonly [Name in keyof TlsOptions]?: never };

export interface ClientOptions {
  /**
   * The user of this client, for a cluster with access control. Default: the user in an address, as in
   * `raftline://app@host:7001`, or `RAFTLINE_USER`. An empty text: no user.
   */
  readonly user?: string;
  /**
   * The password of the user. Default: `RAFTLINE_PASSWORD`, or the first line of the file `RAFTLINE_PASSWORD_FILE`, which
   * is read again when the password has changed.
   */
  readonly password?: string;
  /**
   * Certificates in PEM format, for addresses such as `raftlines://host:7001`. Default: those of the files that
   * `RAFTLINE_TLS_CA`, `RAFTLINE_TLS_CERT` and `RAFTLINE_TLS_KEY` name, which are read again for each connection. False:
   * no TLS, whatever these variables say, for a program that uses two clusters.
   */
  readonly tls?: TlsOptions | NoTls;
  /**
   * Milliseconds that a request may take, retries included. Each request can set its own. Default: 5,000, and 60,000 for
   * `set-user`. If it is set, `watch`, `watchCluster`, `register`, `elect` and the `ready` of a cache or of services also
   * reject when no node answers at their start. Without it they keep waiting.
   */
  readonly timeout?: number;
  /**
   * Resolves a host name to IP addresses. Default: the system's resolver. A name may have several addresses: each is
   * tried in turn, and the name is resolved again for each round.
   */
  readonly lookup?: (name: string) => Promise<readonly string[]>;
  /**
   * Whether the client uses the addresses in random order, so that many clients with the same list spread over the
   * nodes. False: it begins with the first, for example because that is the nearest. Default: true.
   */
  readonly shuffle?: boolean;
  /**
   * What a request does when no node can be reached, or the node is not yet part of a cluster. True: it fails as soon
   * as every address was tried once. False, the default: it tries again until its deadline, so it survives a restart.
   */
  readonly failFast?: boolean;
  /**
   * Whether changes are numbered in a session. A numbered change whose reply was lost is sent again, and still happens
   * exactly once. The first change takes one round trip more, to open the session; reads need none. Default: true.
   *
   * `ttl` is the number of seconds for which the cluster remembers an unused session; default 3,600. A cluster holds at
   * most 100,000 sessions, so give many short-lived programs a short `ttl`, or `false`. With `false`, before stage 6,
   * and while the cluster has no room for a session, a change whose reply was lost is not sent again: it fails with
   * `definite: false`.
   */
  readonly session?: boolean | { readonly ttl: number };
}

export interface CallOptions {
  /** Milliseconds that the request may take, retries included. Default: the `timeout` of the client. */
  readonly timeout?: number;
  /** Aborts the request: it rejects at once with an AbortError. A change that was already sent may still happen. */
  readonly signal?: AbortSignal;
}

export interface ReadOptions extends CallOptions {
  /**
   * "linearizable", the default, sees every change that was confirmed before the read began. "stale" returns what the
   * node itself has, at once and even without a leader; it may be out of date.
   */
  readonly read?: ReadMode;
}

export interface ChangeOptions extends CallOptions {
  /**
   * One condition or several, such as `{ mod: 7 }` or `{ absent: true }`. Unless all hold, the change fails with
   * CONFLICT.
   */
  readonly if?: Condition | readonly Condition[];
}

/** `Id` is the type of `lease`: a number, and beyond 2^53 its digits as a string. */
export interface SetOptions<Id extends LeaseId = Unchecked> extends ChangeOptions {
  /** True: the reply has the entry that was there before, as `prev`. */
  readonly prev?: boolean;
  /** Seconds after which the cluster removes the key, unless it is written again. Not together with `lease`. */
  readonly ttl?: number;
  /** The id of a lease. The key is removed when the lease ends. Without it, the key belongs to no lease any more. */
  readonly lease?: Id;
  /**
   * What stays as it is: the `value` (then the given one must be empty), the `lease`, or `both`. The key must exist.
   */
  readonly keep?: 'value' | 'lease' | 'both';
}

export interface GrantOptions extends CallOptions {
  /** The id of the new lease: a positive integer, and beyond 2^53 its digits as text. Default: the next one. */
  readonly lease?: LeaseId;
}

export interface AddOptions extends ChangeOptions {
  /** True: the reply has the entry that was there before, as `prev`. */
  readonly prev?: boolean;
  /**
   * If the key does not exist yet, it is removed after this many seconds, however often it is added to. An existing key
   * keeps the lease that it has.
   */
  readonly ttl?: number;
}

export interface ListOptions extends ReadOptions {
  /** Levels of the tree below the prefix. Deeper keys are shown once, as their directory, which ends in `/`. */
  readonly depth?: number;
  /** True: entries with values and revisions, instead of the keys alone. */
  readonly values?: boolean;
  /** Keys per page, at most 10,000. It does not limit the result: pages are requested until the end. */
  readonly limit?: number;
}

/** What `range` asks for. */
export interface RangeFields {
  /** The end: the range has the keys before this one. The empty text is the end of all keys. Default: only the one key. */
  readonly to?: string;
  /** The most keys in the reply. Default: as many as fit. */
  readonly limit?: number;
  /** The order of the keys. Default: `key`. */
  readonly by?: 'key' | 'version' | 'create' | 'mod' | 'value';
  /** True: the last one in this order comes first. */
  readonly desc?: boolean;
  /** `keys`: entries without their values. `count`: only the number of keys. */
  readonly only?: 'keys' | 'count';
  /** Only keys that were last written in this revision or later. */
  readonly minMod?: number;
  /** Only keys that were last written in this revision or earlier. */
  readonly maxMod?: number;
  /** Only keys that were created in this revision or later. */
  readonly minCreate?: number;
  /** Only keys that were created in this revision or earlier. */
  readonly maxCreate?: number;
}

export interface RangeOptions extends RangeFields, ReadOptions {
  /**
   * Reads the keys as they were at this revision. Rejects with COMPACTED when the node no longer knows, and with FUTURE_REV
   * when the store has not reached it.
   */
  readonly rev?: number;
}

export interface RemoveOptions extends ChangeOptions {
  /** True: the reply has the removed keys, as `entries`. */
  readonly prev?: boolean;
}

/** The fields of `get`, `set`, `remove` and `list`. */
type BasicField =
  | 'key'
  | 'value'
  | 'if'
  | 'lease'
  | 'prev'
  | 'prefix'
  | 'depth'
  | 'values'
  | 'limit'
  | 'after';

/**
 * An operation that 0.2.0 did not have. A program that has ruled out three of the four basic operations reads the fields
 * of the fourth, so these must be readable here too.
 */
type Extended<Op> = Op & { readonly [Name in Exclude<BasicField, keyof Op>]?: Unchecked };

/** One operation of a `txn`. */
export type TxnOp =
  | { readonly op: 'get'; readonly key: string }
  | Extended<{ readonly op: 'range'; readonly key: string } & RangeFields>
  | Extended<NestedTxn>
  | {
      readonly op: 'set';
      readonly key: string;
      readonly value: string;
      readonly if?: Condition | readonly Condition[];
      readonly lease?: SetOptions['lease'];
      readonly prev?: boolean;
      readonly keep?: SetOptions['keep'];
    }
  | Extended<{
      readonly op: 'add';
      readonly key: string;
      readonly by: number;
      readonly if?: Condition | readonly Condition[];
      readonly prev?: boolean;
      readonly ttl?: number;
    }>
  | {
      readonly op: 'remove';
      readonly key: string;
      readonly to?: string;
      readonly if?: Condition | readonly Condition[];
      readonly prev?: boolean;
    }
  | {
      readonly op: 'remove';
      readonly prefix: string;
      readonly if?: Condition | readonly Condition[];
      readonly prev?: boolean;
    }
  | {
      readonly op: 'list';
      readonly prefix?: string;
      readonly depth?: number;
      readonly values?: boolean;
      readonly limit?: number;
      readonly after?: string;
    };

/** The conditions and operations of `client.txn`. All changes happen in one revision, or none does. */
export interface Txn {
  /** One condition or several, each with its `key`. Without any, `then` is carried out. */
  readonly if?: Condition | readonly Condition[];
  /** Carried out when all conditions hold; at most 128 operations. */
  readonly then: readonly TxnOp[];
  /** Carried out when a condition does not hold; at most 128 operations. */
  readonly else?: readonly TxnOp[];
}

interface NestedTxn extends Txn {
  readonly op: 'txn';
}

export interface WatchOptions {
  /**
   * The first revision to report. To continue an earlier watch, give its last `rev` + 1. Default: changes that happen
   * after the node has accepted the watch.
   */
  readonly from?: number;
  /** True: the first update is a `reset` with all existing entries. Cannot be combined with `from`. */
  readonly initial?: boolean;
  /** True: each event has the entry that was there before, as `prev`. */
  readonly prev?: boolean;
  /** True: each update of type `events` has the `time` of the revision, and the `user` who made it. */
  readonly who?: boolean;
  /**
   * True: also reports, with an update without events, up to which revision nothing else has happened to the keys. That
   * comes about every 10 s, and when a watch from the past has caught up. A program can continue from there later.
   */
  readonly progress?: boolean;
  /** Aborts the watch: the iteration throws an AbortError. */
  readonly signal?: AbortSignal;
}

export interface HistoryOptions extends CallOptions {
  /** The first revision of interest. Default: as far back as the nodes know. */
  readonly from?: number;
}

export interface ChangesOptions extends CallOptions {
  /** The first time of interest: a `Date`, or ISO 8601 with its zone. Default: as far back as the nodes know. */
  readonly since?: Date | string;
  /** The first revision of interest, in place of a time. */
  readonly from?: number;
}

/** Options of locks, leaderships and service registrations, which the client keeps alive with a lease. */
export interface KeepOptions {
  /** Seconds after which the cluster ends it when it no longer hears from this process. Default: 10. */
  readonly ttl?: number;
  /** Aborts the wait: the promise rejects with an AbortError. It has no effect once the promise has resolved. */
  readonly signal?: AbortSignal;
}

export interface LockOptions extends KeepOptions {
  /**
   * Seconds to wait for the lock while others have it. Then the promise rejects with CONFLICT, and names the holder. With
   * 0 it does not wait. Default: as long as it takes.
   */
  readonly wait?: number;
  /**
   * The value of this client's key in the queue, which shows others who holds or waits. Default: host name and process
   * id.
   */
  readonly value?: string;
  /** Called with the current holder each time the client finds that another client is ahead of it in the queue. */
  readonly onWait?: (holder: {
    readonly value: string;
    readonly key: string;
    readonly fence: number;
  }) => void;
}

export interface OnceOptions extends KeepOptions {
  /** Seconds for which the cluster remembers that the work is done. Default: 86,400, which is a day. */
  readonly keep?: number;
  /** How often the work may begin before all instances give it up. Default: 3. */
  readonly attempts?: number;
}

/** The options of `connect` and of all calls together. */
type AnyOptions = ClientOptions &
  SetOptions &
  ListOptions &
  RangeOptions &
  WatchOptions &
  HistoryOptions &
  ChangesOptions &
  LockOptions &
  OnceOptions;

/** Their names. A new option is missing here until the program compiles again. */
const OPTION_NAMES: Readonly<Record<keyof AnyOptions, true>> = {
  attempts: true,
  by: true,
  depth: true,
  desc: true,
  failFast: true,
  from: true,
  if: true,
  initial: true,
  keep: true,
  lease: true,
  limit: true,
  lookup: true,
  maxCreate: true,
  maxMod: true,
  minCreate: true,
  minMod: true,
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
};

/**
 * Refuses an option that does not exist. Otherwise a misspelt condition would be ignored, and the change would happen
 * without it. For the same reason, a condition is refused where `takesCondition` is false. An option of another call is
 * ignored, so that a program can use one object of options for several calls.
 */
export function checkOptions(op: string, options: object, takesCondition = false): void {
  for (const [name, value] of Object.entries(options)) {
    const isKnown = name === 'if' ? takesCondition : Object.hasOwn(OPTION_NAMES, name);
    if (isKnown || value === undefined) continue;
    const message = `${op} has no option ${excerpt(name)}: correct its name, or leave it out`;
    throw localError('BAD_REQUEST', message, { op }, { field: name });
  }
}
