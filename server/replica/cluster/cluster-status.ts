import { getOwn } from '../../../src/collections/get-own.ts';
import type { State } from '../../../src/raft/state.ts';
import type { MemberStatus } from '../../../src/wire/status.ts';
import { MAX_FEATURE_LEVEL } from '../../state/command-levels.ts';
import type { ReplicaContext } from '../context.ts';

/** This node's view of the leader and the members, for `status` and for cluster watches. */
export class ClusterStatus {
  readonly #state: State;
  readonly #levelOf: ReplicaContext['levelOf'];
  readonly #priorityOf: ReplicaContext['priorityOf'];
  /** The state as of the last `takeChanges`. */
  #previous: Pick<State, 'term' | 'leader' | 'configuration'>;

  constructor({ state, levelOf, priorityOf }: Pick<ReplicaContext, 'state' | 'levelOf' | 'priorityOf'>) {
    this.#state = state;
    this.#levelOf = levelOf;
    this.#priorityOf = priorityOf;
    this.#previous = { term: state.term, leader: state.leader, configuration: state.configuration };
  }

  /** At the leader, this includes each member's replication progress. */
  get members(): readonly MemberStatus[] {
    const { id: selfId, role, log, progress, configuration } = this.#state;
    const { nodes, voters } = configuration;
    return Object.entries(nodes).map(([id, address]): MemberStatus => {
      const priority = this.#priorityOf(id);
      const member = {
        id,
        address,
        role: voters.includes(id) ? 'voter' : 'learner',
        ...(priority > 0 && { priority }),
      } as const;
      if (role !== 'leader') return member;
      const lastIndex = log.last.index;
      if (id === selfId)
        return { ...member, match: lastIndex, lag: 0, active: true, level: MAX_FEATURE_LEVEL };
      const { matchIndex = 0, mode, isReachable = false } = progress.get(id) ?? {};
      // A new leader does not know the match index until the member has responded.
      const isMatchKnown = matchIndex > 0 || mode !== 'probe';
      const level = this.#levelOf(id);
      return {
        ...member,
        ...(isMatchKnown && { match: matchIndex, lag: lastIndex - matchIndex }),
        active: isReachable,
        ...(level !== undefined && { level }),
      };
    });
  }

  /** The current leader and members as events, with which a cluster watch starts. */
  get events(): readonly object[] {
    return [this.#leaderEvent(), this.#membersEvent()];
  }

  /** Events for what has changed since the last call. */
  takeChanges(): readonly object[] {
    const { term, leader, configuration } = this.#state;
    const previous = this.#previous;
    const isSameLeader = previous.term === term && previous.leader === leader;
    const isSameCluster = previous.configuration === configuration;
    if (isSameLeader && isSameCluster) return [];
    this.#previous = { term, leader, configuration };
    return [...(isSameLeader ? [] : [this.#leaderEvent()]), ...(isSameCluster ? [] : [this.#membersEvent()])];
  }

  #leaderEvent(): object {
    const { term, leader: id, configuration } = this.#state;
    const address = id === null ? null : (getOwn(configuration.nodes, id) ?? null);
    return { type: 'leader', id, address, term };
  }

  #membersEvent(): object {
    const members = this.members.map(({ id, address, role }) => ({ id, address, role }));
    return { type: 'members', members };
  }
}
