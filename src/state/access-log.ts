import { truncateText } from '../wire/text.ts';
import type { AccessRequest } from './access.ts';
import type { Attribution } from './history.ts';

/** A change of rights, or logins that were refused. */
export interface AuditRecord extends Attribution {
  /** The revision of the change; for refused logins the last one before them. */
  readonly rev: number;
  /** What was asked for, such as `set-user`; `auth` for refused logins. */
  readonly op: AccessRequest['op'] | 'auth';
  /** The user or the role. Missing for logins with the name of no user, since people also type passwords there. */
  readonly name: string | undefined;
  /** The rights that were given, in words. */
  readonly about?: string | undefined;
  /** How many logins were refused. */
  readonly count?: number;
  /** The address from which the last refused login came. */
  readonly address?: string;
}

/** Refused logins, as a node reports them to its leader, and the leader writes them into the log. */
export type FailedLogins = readonly (readonly [user: string, count: number, address: string])[];

/** The most changes of rights that are kept, and the most notes of refused logins. Neither can push out the other. */
const MAX_RECORDS = 1_000;
/**
 * The most bytes of either list. All notes are one record of a snapshot, which other nodes must be able to receive as one
 * line.
 */
const MAX_LIST_BYTES = 480_000;
/** Roughly the most bytes of a note without `about`, and of a character in `about`, as JSON. */
const RECORD_OVERHEAD_BYTES = 256;
const MAX_BYTES_PER_CHARACTER = 6;
/** The most characters of a list of roles or prefixes. */
const MAX_LISTED_CHARACTERS = 500;
/** Refused logins of one user within this many milliseconds are one note. */
const MERGE_WINDOW_MS = 60_000;

/**
 * Who changed which rights, and whose logins were refused. Like the history, it is no part of the replicated state. Only
 * the revision of the latest change of rights is (see `Store.rightsRev`). An `AccessLog` never changes.
 */
export class AccessLog {
  readonly rights: readonly AuditRecord[];
  readonly logins: readonly AuditRecord[];

  constructor(rights: readonly AuditRecord[] = [], logins: readonly AuditRecord[] = []) {
    this.rights = rights;
    this.logins = logins;
  }

  /** All notes, in the order of their revisions. */
  get records(): readonly AuditRecord[] {
    return [...this.rights, ...this.logins].sort((a, b) => a.rev - b.rev || (a.date ?? 0) - (b.date ?? 0));
  }

  /** The log in a new cluster, whose revisions are higher by `step` (see `Store.succeed`). */
  rebase(offset: number): AccessLog {
    const shiftRevisions = (records: readonly AuditRecord[]) =>
      records.map(record => ({ ...record, rev: record.rev + offset }));
    return new AccessLog(shiftRevisions(this.rights), shiftRevisions(this.logins));
  }

  /** The log after a change of rights. */
  withAccessChange(request: AccessRequest, rev: number, { date, user }: Attribution): AccessLog {
    const name = 'user' in request ? request.user : 'role' in request ? request.role : undefined;
    const record: AuditRecord = {
      rev,
      date,
      user,
      op: request.op,
      name,
      about: describeChange(request),
    };
    return new AccessLog(trimToLimits([...this.rights, record]), this.logins);
  }

  /** The log after some logins were refused. */
  withFailedLogins(failedLogins: FailedLogins, rev: number, date: number | undefined): AccessLog {
    const logins = [...this.logins];
    for (const [user, count, address] of failedLogins) {
      const name = user === '' ? undefined : user;
      const index = logins.findLastIndex(record => record.name === name);
      const last = logins[index];
      const isRecent = last?.date !== undefined && date !== undefined && date - last.date < MERGE_WINDOW_MS;
      if (last !== undefined && isRecent)
        logins[index] = { ...last, address, count: (last.count ?? 0) + count };
      else logins.push({ rev, date, user: undefined, op: 'auth', name, address, count });
    }
    return new AccessLog(this.rights, trimToLimits(logins));
  }
}

/** The latest notes that may be kept. */
function trimToLimits(records: readonly AuditRecord[]): readonly AuditRecord[] {
  let first = records.length;
  for (let bytesLeft = MAX_LIST_BYTES; first > 0 && records.length - first < MAX_RECORDS; first -= 1) {
    bytesLeft -= RECORD_OVERHEAD_BYTES + MAX_BYTES_PER_CHARACTER * (records[first - 1]?.about?.length ?? 0);
    if (bytesLeft < 0) break;
  }
  return records.slice(first);
}

function formatList(names: readonly string[]): string {
  return truncateText(names.join(','), MAX_LISTED_CHARACTERS);
}

/** What a change of rights has given, as `raftline user set` and `raftline role set` have it. Never a password. */
function describeChange(request: AccessRequest): string | undefined {
  const parts: string[] = [];
  switch (request.op) {
    case 'set-user':
      if (request.hash !== undefined) parts.push('a new password');
      if (request.roles !== undefined && request.roles.length > 0)
        parts.push(`roles ${formatList(request.roles)}`);
      break;
    case 'set-role':
      for (const permission of ['read', 'write'] as const)
        if (request[permission] !== undefined && request[permission].length > 0)
          parts.push(`${permission} ${formatList(request[permission].map(prefix => prefix || "''"))}`);
      for (const permission of ['cluster', 'backup'] as const)
        if (request[permission] === true) parts.push(permission);
      for (const [limit, max] of Object.entries(request.limits ?? {})) parts.push(`max-${limit} ${max}`);
      break;
    case 'access':
      return request.on ? 'on' : 'off';
    default:
      return undefined;
  }
  if (request.all === true) parts.push('all');
  return parts.join(', ') || undefined;
}
