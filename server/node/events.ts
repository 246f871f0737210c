import { NO_LEADER_WARNING_MS, SILENT_MEMBER_WARNING_MS } from '../../src/wire/limits.ts';
import type { Notice } from '../../src/wire/notice.ts';
import type { NodeStatus } from '../api/lines/status.ts';
import type { NodeEvent } from '../ports/events.ts';

/** Rate-limits snapshot events. A busy node takes a snapshot every few seconds. */
const SNAPSHOT_EVENT_INTERVAL_MS = 60_000;
/** A problem counts as solved only after it has been absent this long, which suppresses flapping. */
const PROBLEM_SOLVED_AFTER_MS = 10_000;

/** A notice, or a silent member, which `status` shows in its member list instead. */
interface Problem {
  readonly code: Notice['code'] | 'member-silent';
  readonly message: string;
}

/**
 * Leaves out what changes while a problem lasts: the advice on a silent member, the error of the last dial, and the
 * largest consumer of full memory.
 */
function identityOf({ code, message }: Problem): string {
  if (code === 'member-silent') return message.replace(/: .*/, '');
  if (code === 'peer-unresolved' || code === 'peer-unreachable') return message.replace(/\(.*\)/, '');
  return code === 'memory-full' ? code : message;
}

export interface Connections {
  isUp(id: string): boolean;
  /** Whether the member is reachable, but one of the two nodes rejects the other's handshake. */
  isRejected(id: string): boolean;
  /** Whether a notice blames the member's name or address. */
  hasAddressProblem?(id: string): boolean;
}

const ALL_UP: Connections = { isUp: () => true, isRejected: () => false };

/** Derives log events from the differences between consecutive statuses of a node. */
export class EventDetector {
  #lastCheck: { readonly status: NodeStatus; readonly at: number } | undefined;
  /** The leader and term that were last reported. */
  #leader: { readonly id: string; readonly term: number } | undefined;
  /** Set while this member has no leader. */
  #outage: { readonly since: number; isReported: boolean } | undefined;
  #snapshotReportedAt: number | undefined;
  /** The unresolved problems as they were reported, by `identityOf`. */
  readonly #problems = new Map<string, Problem & { readonly lastSeenAt: number }>();
  /** Leader only: when each unresponsive member went silent. */
  readonly #silentSince = new Map<string, number>();

  /** `now`: milliseconds on any clock. */
  detect(status: NodeStatus, now: number, connections: Connections = ALL_UP): NodeEvent[] {
    const previous = this.#lastCheck?.status;
    const isSameCluster = previous !== undefined && previous.cluster === status.cluster;
    const hasLostLeadership = previous?.role === 'leader' && status.role !== 'leader';
    const events = [
      ...this.#leadershipEvents(status, now, connections),
      ...(isSameCluster ? membershipEvents(previous, status) : []),
      ...(isSameCluster ? this.#snapshotEvents(previous, status, now) : []),
      ...this.#problemEvents(status, now, connections, hasLostLeadership),
    ];
    this.#lastCheck = { status, at: now };
    return events;
  }

  *#leadershipEvents(status: NodeStatus, now: number, connections: Connections): Generator<NodeEvent> {
    const { node, role, term, leader, cluster, removed, members } = status;
    const details = { node, term, leader: leader?.id ?? null };
    if (this.#leader?.id === node && role !== 'leader') {
      const message = `${node} is no longer the leader (term ${this.#leader.term})`;
      yield { event: 'lead-lost', level: 'info', message, ...details };
      this.#leader = undefined;
    }
    if (leader !== null || cluster === null || removed) this.#outage = undefined;
    else this.#outage ??= { since: now, isReported: false };
    if (this.#outage?.isReported === false && now - this.#outage.since >= NO_LEADER_WARNING_MS) {
      const disconnected = members.map(({ id }) => id).filter(id => id !== node && !connections.isUp(id));
      const unreachable = disconnected.filter(id => !connections.isRejected(id));
      const rejected = disconnected.filter(id => connections.isRejected(id));
      let reason = unreachable.length > 0 ? `, and has no connection to ${unreachable.join(', ')}` : '';
      if (rejected.length > 0)
        reason += `, and its handshake with ${rejected.join(', ')} fails (see raftline status)`;
      const message = `${node} has had no leader for ${NO_LEADER_WARNING_MS / 1_000} s${reason}: writes and linearizable reads are blocked`;
      yield { event: 'no-leader', level: 'warn', message, ...details, away: unreachable, rejected };
      this.#leader = undefined;
      this.#outage.isReported = true;
    }
    if (leader === null || (leader.id === this.#leader?.id && term === this.#leader.term)) return;
    this.#leader = { id: leader.id, term };
    const summary = leader.id === node ? `${node} leads` : `${node} follows ${leader.id}`;
    yield { event: 'leader', level: 'info', message: `${summary} (term ${term})`, ...details };
  }

  *#snapshotEvents(previous: NodeStatus, { node, snapshot }: NodeStatus, now: number): Generator<NodeEvent> {
    const { index, bytes } = snapshot;
    if (index <= previous.snapshot.index) return;
    if (this.#snapshotReportedAt !== undefined && now - this.#snapshotReportedAt < SNAPSHOT_EVENT_INTERVAL_MS)
      return;
    this.#snapshotReportedAt = now;
    const message = `${node} saved a snapshot up to entry ${index} (${bytes} bytes)`;
    yield { event: 'snapshot', level: 'info', message, node, index, bytes };
  }

  /** Emits an event when a problem that needs an operator appears, and another when it is resolved. */
  *#problemEvents(
    status: NodeStatus,
    now: number,
    connections: Connections,
    hasLostLeadership: boolean,
  ): Generator<NodeEvent> {
    const { node, notices } = status;
    const current = [...notices, ...this.#silentMembers(status, now, connections)];
    for (const problem of current) {
      const reported = this.#problems.get(identityOf(problem));
      const { code, message } = reported ?? problem;
      if (reported === undefined) yield { event: 'attention', level: 'warn', message, node, code };
      this.#problems.set(identityOf(problem), { code, message, lastSeenAt: now });
    }
    for (const [identity, { code, message, lastSeenAt }] of this.#problems) {
      if (current.some(problem => identityOf(problem) === identity)) continue;
      // Only a leader sees other members' problems. If one vanished together with this node's leadership, it is not
      // solved, so drop it without an event. The next leader reports it if it persists.
      if (hasLostLeadership && lastSeenAt === this.#lastCheck?.at) this.#problems.delete(identity);
      else if (now - lastSeenAt >= PROBLEM_SOLVED_AFTER_MS) {
        this.#problems.delete(identity);
        yield { event: 'solved', level: 'info', message: `solved: ${message}`, node, code };
      }
    }
  }

  /** Returns a problem for each member that has not responded to this leader for a while. */
  #silentMembers({ node, role, members }: NodeStatus, now: number, connections: Connections): Problem[] {
    const silent = members.filter(({ active }) => role === 'leader' && active === false);
    for (const id of this.#silentSince.keys())
      if (!silent.some(member => member.id === id)) this.#silentSince.delete(id);
    return silent.flatMap(({ id, address }) => {
      const since = this.#silentSince.get(id) ?? now;
      this.#silentSince.set(id, since);
      if (now - since < SILENT_MEMBER_WARNING_MS) return [];
      return {
        code: 'member-silent',
        message: `${id} at ${address} ${describeSilence(node, id, connections)}`,
      };
    });
  }
}

/** Advises a restart or a removal only if nothing points to the member's name or address. */
function describeSilence(leader: string, id: string, connections: Connections): string {
  if (connections.isRejected(id)) return 'is reachable, but the handshake with it fails: see raftline status';
  const hint = connections.hasAddressProblem?.(id)
    ? 'see raftline status'
    : `start it again, or run raftline remove-node ${id} if it is lost`;
  return `does not respond to its leader ${leader}: ${hint}`;
}

function* membershipEvents(previous: NodeStatus, { node, members }: NodeStatus): Generator<NodeEvent> {
  if (previous.members.length === 0) return;
  const previousRoles = new Map(previous.members.map(({ id, role }) => [id, role]));
  for (const { id, role, address } of members) {
    const previousRole = previousRoles.get(id);
    previousRoles.delete(id);
    if (previousRole === role) continue;
    const phrase = previousRole === undefined ? 'joined as ' : 'is now ';
    const message = `${id} ${phrase}${role === 'voter' ? 'a voter' : 'a learner'}`;
    yield { event: 'member', level: 'info', message, node, member: id, role, address };
  }
  for (const id of previousRoles.keys())
    yield { event: 'member-left', level: 'info', message: `${id} is no longer a member`, node, member: id };
}
