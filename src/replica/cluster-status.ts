import { LEVEL } from '../state/command-levels.ts';
import type { State } from '../raft/state.ts';
import type { MemberStatus } from '../wire/status.ts';
import { entryOf } from '../wire/text.ts';
import type { ReplicaContext } from './context.ts';

/** The leader and the members, as this node knows them: for `status`, and as events for watches of the cluster. */
export class ClusterStatus {
  readonly #state: State;
  readonly #levelOf: ReplicaContext['levelOf'];
  /** The state as of the last call of `changes`. */
  #last: Pick<State, 'term' | 'leader' | 'configuration'>;

  constructor({ state, levelOf }: Pick<ReplicaContext, 'state' | 'levelOf'>) {
    this.#state = state;
    this.#levelOf = levelOf;
    this.#last = { term: state.term, leader: state.leader, configuration: state.configuration };
  }

  /** The members. The leader also tells how far each has come. */
  get members(): readonly MemberStatus[] {
    const { id: own, role, log, progress, configuration } = this.#state;
    const { nodes, voters } = configuration;
    return Object.entries(nodes).map(([id, address]): MemberStatus => {
      const member = { id, address, role: voters.includes(id) ? 'voter' : 'learner' } as const;
      if (role !== 'leader') return member;
      const last = log.last.index;
      if (id === own) return { ...member, match: last, lag: 0, active: true, level: LEVEL };
      const { match = 0, mode, isActive = false, wasActive = false } = progress.get(id) ?? {};
      // A new leader knows it only once the member has answered.
      const isKnown = match > 0 || mode !== 'probe';
      const level = this.#levelOf(id);
      return {
        ...member,
        ...(isKnown && { match, lag: last - match }),
        active: isActive || wasActive,
        ...(level !== undefined && { level }),
      };
    });
  }

  /** The leader and the members as they are now, as events. */
  get events(): readonly object[] {
    return [this.#leaderEvent(), this.#membersEvent()];
  }

  /** Events for what has changed since the last call. */
  changes(): readonly object[] {
    const { term, leader, configuration } = this.#state;
    const last = this.#last;
    const isSameLeader = last.term === term && last.leader === leader;
    const isSameCluster = last.configuration === configuration;
    if (isSameLeader && isSameCluster) return [];
    this.#last = { term, leader, configuration };
    return [...(isSameLeader ? [] : [this.#leaderEvent()]), ...(isSameCluster ? [] : [this.#membersEvent()])];
  }

  #leaderEvent(): object {
    const { term, leader: id, configuration } = this.#state;
    const address = id === null ? null : (entryOf(configuration.nodes, id) ?? null);
    return { type: 'leader', id, address, term };
  }

  #membersEvent(): object {
    const members = this.members.map(({ id, address, role }) => ({ id, address, role }));
    return { type: 'members', members };
  }
}
