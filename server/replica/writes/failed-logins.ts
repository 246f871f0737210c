import type { FailedLogins } from '../../state/access-log.ts';
import type { FailedLoginsCommand } from '../../state/command-levels.ts';
import type { ReplicaContext } from '../context.ts';

/** Rate-limits reports, so that password guessing cannot flood the log. */
const REPORT_INTERVAL_MS = 1_000;
/** Once a report has this many users, failures of any others are counted under the empty user name. */
const MAX_USERS_PER_REPORT = 64;

/**
 * Collects failed logins for the audit log. A follower piggybacks them on a heartbeat response, and the leader
 * appends them to the log. Delivery is best effort: a report is lost if a node or a connection fails.
 */
export class FailedLoginReports {
  readonly #context: Pick<ReplicaContext, 'clock'>;
  readonly #failuresByUser = new Map<string, { count: number; address: string }>();
  #reportedAt = Number.NEGATIVE_INFINITY;

  constructor(context: Pick<ReplicaContext, 'clock'>) {
    this.#context = context;
  }

  /** `user` is empty for an unknown name, which may be a password typed into the wrong field. */
  add(user: string, count: number, address: string): void {
    const name =
      this.#failuresByUser.has(user) || this.#failuresByUser.size < MAX_USERS_PER_REPORT ? user : '';
    this.#failuresByUser.set(name, { count: count + (this.#failuresByUser.get(name)?.count ?? 0), address });
  }

  /** Undefined if there is nothing to report, or the last report was too recent. */
  #takeReport(): FailedLogins | undefined {
    if (this.#failuresByUser.size === 0) return undefined;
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
  takeDueCommand(): Pick<FailedLoginsCommand, 'op' | 'logins'> | undefined {
    const logins = this.#takeReport();
    return logins && { op: 'refused', logins };
  }

  /** At a follower: adds the report to a response to the leader, if one is due. */
  annotate<HeartbeatReply extends object>(response: HeartbeatReply): HeartbeatReply {
    const logins = this.#takeReport();
    return logins === undefined ? response : { ...response, failedLogins: logins };
  }

  /** Leader only: merges a follower's report. */
  receive(report: FailedLogins): void {
    for (const [user, count, address] of report) this.add(user, count, address);
  }
}
