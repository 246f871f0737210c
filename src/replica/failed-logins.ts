import type { FailedLogins } from '../state/access-log.ts';
import type { FailedLoginsCommand } from '../state/command-levels.ts';
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import type { ReplicaContext } from './context.ts';

/** Milliseconds between two reports, so that a flood of guesses neither fills the log nor keeps the nodes busy. */
const REPORT_INTERVAL_MS = 1_000;
/** The most users in one report. The logins of all others count as logins of nobody. */
const MAX_USERS_PER_REPORT = 64;

/**
 * Collects refused logins, so that administrators find them among the changes. A follower reports them to its leader with
 * an answer to a heartbeat, and the leader writes them into the log. A report can be lost when a node or a connection
 * fails.
 */
export class FailedLoginReports {
  readonly #context: Pick<ReplicaContext, 'store' | 'clock'>;
  readonly #failuresByUser = new Map<string, { count: number; address: string }>();
  #reportedAt = Number.NEGATIVE_INFINITY;

  constructor(context: Pick<ReplicaContext, 'store' | 'clock'>) {
    this.#context = context;
  }

  /** `user`: empty if no user has the name that was sent, since people also type passwords there. */
  add(user: string, count: number, address: string): void {
    const name =
      this.#failuresByUser.has(user) || this.#failuresByUser.size < MAX_USERS_PER_REPORT ? user : '';
    this.#failuresByUser.set(name, { count: count + (this.#failuresByUser.get(name)?.count ?? 0), address });
  }

  /** Takes what is to be reported now; undefined if there is nothing, or if the last report was a moment ago. */
  #takeReport(): FailedLogins | undefined {
    if (this.#failuresByUser.size === 0 || this.#context.store.level < FEATURE_LEVEL.auditLog)
      return undefined;
    const now = this.#context.clock.now();
    if (now - this.#reportedAt < REPORT_INTERVAL_MS) return undefined;
    this.#reportedAt = now;
    const failures = [...this.#failuresByUser].map(
      ([user, { count, address }]) => [user, count, address] as const,
    );
    this.#failuresByUser.clear();
    return failures;
  }

  /** At the leader: the command for the log, if one is due. */
  get dueCommand(): Pick<FailedLoginsCommand, 'op' | 'logins'> | undefined {
    const logins = this.#takeReport();
    return logins && { op: 'refused', logins };
  }

  /** At a follower: adds the report to an answer to the leader, if one is due. */
  annotate<HeartbeatReply extends object>(response: HeartbeatReply): HeartbeatReply {
    const logins = this.#takeReport();
    return logins === undefined ? response : { ...response, refused: JSON.stringify(logins) };
  }

  /** At the leader: a follower has sent a report. */
  receive(report: string): void {
    for (const [user, count, address] of JSON.parse(report) as FailedLogins) this.add(user, count, address);
  }
}
