/**
 * The columns of the operation table. Whatever must hold for a whole class of operations is looked up in the table
 * instead of a list of names, and no column has a default, so a new operation cannot bypass a rule by omission.
 */
import type { Fields, LoggedFields, SESSION_FIELDS, writeMessage } from './fields.ts';

/**
 * - `node`: about the node that receives it.
 * - `read`: reads the store.
 * - `change`: writes to the store, through the log from stage 4 on.
 * - `watch`: manages watches, which last as long as the connection.
 * - `backup`: streams the whole store.
 * - `cluster`: administers the cluster.
 */
export type OpKind = 'node' | 'read' | 'change' | 'watch' | 'backup' | 'cluster';

/**
 * What an operation requires while access control is on:
 * - `none`: nothing.
 * - `login`: any authenticated user.
 * - `read`, `write`: that permission on the request's `key` or `prefix` (all keys if it has neither), and read
 *   permission on the keys of its conditions.
 * - `parts`: the permissions of its operations and conditions.
 * - `cluster`, `backup`: that permission.
 * - `all`: every permission.
 */
export type Permission = 'none' | 'login' | 'read' | 'write' | 'parts' | 'cluster' | 'backup' | 'all';

/**
 * What an operation can leave in memory after its reply (see docs/design/memory.md):
 * - `data`: keys or leases. It is rejected while memory is full.
 * - `metadata`: users, roles, policies, sessions or watches. It is accepted for as long as it fits in the heap.
 * - `nothing`: only what has a limit or a reserve of its own, such as the history or a cache.
 *
 * The result that a session retains of any write counts as metadata.
 */
export type Retention = 'data' | 'metadata' | 'nothing';

interface CommonTraits {
  /** The first stage that supports the operation. */
  readonly stage: number;
  readonly right: Permission;
  readonly retains: Retention;
  /** A one-line description for `help`. */
  readonly about: string;
  /** An example request line for `help`. */
  readonly example: string;
  readonly required: Fields;
  readonly optional: Fields;
}

interface AdminOp extends CommonTraits {
  readonly kind: 'node' | 'backup' | 'cluster';
}

interface StoreTraits extends CommonTraits {
  /** Whether a client's namespace adds its prefix to the keys of the request, and strips it from those of the reply. */
  readonly isNamespaced: boolean;
}

interface ReadOp extends StoreTraits {
  readonly kind: 'read' | 'watch';
}

/** An operation that may be written to the log: a write, or a read in a transaction. */
export interface LoggedOp {
  /** The lowest feature level at which it may be written to the log (see `server/state/command-levels.ts`). */
  readonly level: number;
  readonly required: LoggedFields;
  readonly optional: LoggedFields;
}

interface WriteTraits extends StoreTraits {
  readonly kind: 'change';
  /** Whether it may store a value, which the leader must then validate against the schemas. */
  readonly writesValue: boolean;
  /** Whether the leader must always timestamp its log entry. A `ttl`, a `window` or a session also causes that. */
  readonly needsTime: boolean;
}

/** Where a write to a key gets the value that it stores. */
type ValueTraits =
  | { readonly writesValue: false }
  | {
      readonly writesValue: true;
      /**
       * The field with text for the value. It may be secret, so the leader empties it in a write that a schema rejects.
       * `OwnFieldNames` checks that the row has this field.
       */
      readonly valueField: string | null;
      /** Whether the new value is computed from the stored one, so that earlier writes decide whether it is valid. */
      readonly computesValue: boolean;
    };

/** A row of `OPS`. Every write has the fields of a session, so that clients can retry it. */
export type Op = AdminOp | ReadOp | (WriteTraits & LoggedOp & { readonly optional: typeof SESSION_FIELDS });

/**
 * A row of an operation on keys, which is both a request and a step of a transaction. `standalone` has the optional
 * fields that only the request has. For a write they include its `message` in the audit log.
 */
export type KeyOpRow = LoggedOp & { readonly isNamespaced: true } & (
    | (ReadOp & { readonly right: 'read'; readonly standalone: Fields })
    | (WriteTraits &
        ValueTraits & {
          readonly right: 'write';
          readonly standalone: LoggedFields &
            typeof SESSION_FIELDS & { readonly message: typeof writeMessage };
        })
  );

/** What a table must also satisfy: a column that names a field names one of the fields of its own row. */
export type OwnFieldNames<Rows extends Record<string, LoggedOp>> = {
  readonly [Name in keyof Rows]: LoggedOp & {
    readonly valueField?: keyof Rows[Name]['required'] | keyof Rows[Name]['optional'] | null;
  };
};
