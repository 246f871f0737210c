import { shortened } from '../wire/text.ts';
import type { AccessRequest } from './access.ts';
import type { Attribution } from './history.ts';

/** A change of rights, or logins that were refused. */
export interface AccessNote extends Attribution {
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
export type RefusedLogins = readonly (readonly [user: string, count: number, address: string])[];

/** The most changes of rights that are kept, and the most notes of refused logins. Neither can push out the other. */
const MOST = 1_000;
/**
 * The most bytes of either list. All notes are one record of a snapshot, which other nodes must be able to receive as one
 * line.
 */
const MOST_BYTES = 480_000;
/** Roughly the most bytes of a note without `about`, and of a character in `about`, as JSON. */
const NOTE_BYTES = 256;
const CHARACTER_BYTES = 6;
/** The most characters of a list of roles or prefixes. */
const MOST_LISTED = 500;
/** Refused logins of one user within this many milliseconds are one note. */
const TOGETHER = 60_000;

/**
 * Who changed which rights, and whose logins were refused. Like the history, it is no part of the replicated state. Only
 * the revision of the latest change of rights is (see `Store.rightsRev`). An `AccessLog` never changes.
 */
export class AccessLog {
  readonly rights: readonly AccessNote[];
  readonly logins: readonly AccessNote[];

  constructor(rights: readonly AccessNote[] = [], logins: readonly AccessNote[] = []) {
    this.rights = rights;
    this.logins = logins;
  }

  /** All notes, in the order of their revisions. */
  get notes(): readonly AccessNote[] {
    return [...this.rights, ...this.logins].sort((a, b) => a.rev - b.rev || (a.date ?? 0) - (b.date ?? 0));
  }

  /** The log in a new cluster, whose revisions are higher by `step` (see `Store.succeed`). */
  inherit(step: number): AccessLog {
    const moved = (notes: readonly AccessNote[]) => notes.map(note => ({ ...note, rev: note.rev + step }));
    return new AccessLog(moved(this.rights), moved(this.logins));
  }

  /** The log after a change of rights. */
  changed(request: AccessRequest, rev: number, { date, user }: Attribution): AccessLog {
    const name = 'user' in request ? request.user : 'role' in request ? request.role : undefined;
    const note: AccessNote = {
      rev,
      date,
      user,
      op: request.op,
      name,
      about: wordsFor(request),
    };
    return new AccessLog(latestOf([...this.rights, note]), this.logins);
  }

  /** The log after some logins were refused. */
  refused(refused: RefusedLogins, rev: number, date: number | undefined): AccessLog {
    const logins = [...this.logins];
    for (const [user, count, address] of refused) {
      const name = user === '' ? undefined : user;
      const at = logins.findLastIndex(each => each.name === name);
      const last = logins[at];
      const isRecent = last?.date !== undefined && date !== undefined && date - last.date < TOGETHER;
      if (last !== undefined && isRecent) logins[at] = { ...last, address, count: (last.count ?? 0) + count };
      else logins.push({ rev, date, user: undefined, op: 'auth', name, address, count });
    }
    return new AccessLog(this.rights, latestOf(logins));
  }
}

/** The latest notes that may be kept. */
function latestOf(notes: readonly AccessNote[]): readonly AccessNote[] {
  let first = notes.length;
  for (let left = MOST_BYTES; first > 0 && notes.length - first < MOST; first -= 1) {
    left -= NOTE_BYTES + CHARACTER_BYTES * (notes[first - 1]?.about?.length ?? 0);
    if (left < 0) break;
  }
  return notes.slice(first);
}

function listed(names: readonly string[]): string {
  return shortened(names.join(','), MOST_LISTED);
}

/** What a change of rights has given, as `raftline user set` and `raftline role set` have it. Never a password. */
function wordsFor(request: AccessRequest): string | undefined {
  const words: string[] = [];
  switch (request.op) {
    case 'set-user':
      if (request.hash !== undefined) words.push('a new password');
      if (request.roles !== undefined && request.roles.length > 0)
        words.push(`roles ${listed(request.roles)}`);
      break;
    case 'set-role':
      for (const right of ['read', 'write'] as const)
        if (request[right] !== undefined && request[right].length > 0)
          words.push(`${right} ${listed(request[right].map(prefix => prefix || "''"))}`);
      for (const right of ['cluster', 'backup'] as const) if (request[right] === true) words.push(right);
      for (const [limit, most] of Object.entries(request.limits ?? {})) words.push(`max-${limit} ${most}`);
      break;
    case 'access':
      return request.on ? 'on' : 'off';
    default:
      return undefined;
  }
  if (request.all === true) words.push('all');
  return words.join(', ') || undefined;
}
