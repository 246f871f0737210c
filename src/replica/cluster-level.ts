import { diskFull } from '../disk/disk-errors.ts';
import type { RequestForwarder } from '../peers/forwarding.ts';
import type { Responder } from '../ports/requests.ts';
import {
  type LevelHold,
  MAX_FEATURE_LEVEL,
  requiredFeatureLevel,
  type UpgradeCommand,
} from '../state/command-levels.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import type { RequestOf, WriteRequest } from '../wire/ops.ts';
import { failed } from '../wire/reply.ts';
import { VERSION } from '../wire/version.ts';
import type { ReplicaContext } from './context.ts';
import type { Reads } from './reads.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'levelOf' | 'isAbsent' | 'holds' | 'transport'>;

/**
 * The level of the cluster decides which commands its log may have (see `command-levels.ts`). During an upgrade, nodes of
 * several versions run side by side, and each must be able to apply every entry. So the leader refuses commands that
 * a member does not know yet. When all members know a higher level, the leader raises the level with an entry in the
 * log.
 *
 * From then on, earlier versions refuse the data. So an operator can hold the level. This cannot be an entry of the log,
 * which earlier versions would not know. Instead, each node stores the hold in its data directory, and tells it to others
 * in its handshake. A leader raises the level only after a handshake with every member. So it knows of the hold if any
 * member does, and no node can forget it. The entry that raises the level ends the hold everywhere.
 */
export class ClusterFeatureLevel {
  readonly #context: Context;
  /** The level that this node has proposed last, and in which term. */
  #proposed = { level: 0, term: 0 };
  /** The requests to release the level that wait until it has risen. */
  #releaseRequests: Responder[] = [];

  constructor(context: Context) {
    this.#context = context;
  }

  /**
   * The members that have not said that they know a level. A founder that `init --force` left out does not count: it
   * has no data to go back to, and if it appears with an earlier version, its handshake is rejected until it is upgraded.
   */
  #membersBelow(level: number): string[] {
    const { state, levelOf: levelOfNode, isAbsent } = this.#context;
    const { id, configuration } = state;
    const counts = (node: string): boolean => levelOfNode(node) !== undefined || isAbsent?.(node) !== true;
    return Object.keys(configuration.nodes).filter(
      node => node !== id && counts(node) && (levelOfNode(node) ?? 0) < level,
    );
  }

  /** The present hold of the level; undefined if it may rise. */
  get hold(): LevelHold | undefined {
    const { store, holds } = this.#context;
    const hold = holds.latest();
    return hold !== undefined && hold.level >= store.level ? hold : undefined;
  }

  /**
   * The command that raises the level, for the log; undefined until all members know a higher one, and while the level
   * is held. Only for a leader that has applied its no-op.
   */
  proposeUpgrade(): UpgradeCommand | undefined {
    const { store, state } = this.#context;
    if (this.hold !== undefined && this.#releaseRequests.length === 0) return undefined;
    let level = MAX_FEATURE_LEVEL;
    while (level > store.level && this.#membersBelow(level).length > 0) level -= 1;
    if (level <= store.level) return undefined;
    this.#proposed = { level, term: state.term };
    return { op: 'upgrade', level, version: VERSION };
  }

  /** Whether the log may have this change now. At the highest level it may have all changes. */
  allows(request: WriteRequest): boolean {
    const { level } = this.#context.store;
    return level >= MAX_FEATURE_LEVEL || levelNeededBy(request) <= level;
  }

  /** The error for a change that the log may not have yet. */
  rejectionFor(request: WriteRequest): Failure {
    const { store } = this.#context;
    const level = levelNeededBy(request);
    const nodes = this.#membersBelow(level);
    const message = `this ${request.op} needs a cluster of level ${level}, and this one is at ${store.level}`;
    if (this.hold === undefined) {
      const hint =
        nodes.length === 0
          ? 'all members know it by now: try again in a moment'
          : `${this.#upgradeHint(nodes)}, and try again`;
      return failure('CHANGE_IN_PROGRESS', `${message}; ${hint}`, { level, nodes });
    }
    const heldNotice = 'the level is held, so that the upgrade can be taken back';
    const upgradeStep = nodes.length === 0 ? ':' : `; first ${this.#upgradeHint(nodes)}; then`;
    const hint = `${heldNotice}${upgradeStep} raftline hold-level off releases it`;
    return failure('CHANGE_IN_PROGRESS', `${message}; ${hint}`, { level, nodes, retry: false });
  }

  #upgradeHint(nodes: readonly string[]): string {
    const { id } = this.#context.state;
    return `start ${nodes.join(', ')} with the version that ${id} runs, or remove the nodes that are gone`;
  }

  /**
   * The error for a change that the leader does not know, since it runs an earlier version. Undefined when it knows
   * the change.
   */
  checkLeaderSupport(leader: string, request: WriteRequest): Failure | undefined {
    const leaderLevel = this.#context.levelOf(leader) ?? MAX_FEATURE_LEVEL;
    if (leaderLevel >= MAX_FEATURE_LEVEL || levelNeededBy(request) <= leaderLevel) return undefined;
    return this.rejectionFor(request);
  }

  /**
   * Holds the level at this node. Unless another node has forwarded the request, also at all others that run this
   * version, so that the present leader knows it. Nodes that are upgraded later learn it in their first handshake.
   */
  holdEverywhere(
    { forward }: Pick<RequestOf<'hold-level'>, 'forward'>,
    responder: Responder,
    { reads, forwarding }: { readonly reads: Reads; readonly forwarding: RequestForwarder },
  ): void {
    const { store, state, holds } = this.#context;
    const { id: selfId, role, term, configuration } = state;
    const isUpgradeInFlight =
      role === 'leader' && term === this.#proposed.term && store.level < this.#proposed.level;
    // A node that is not upgraded yet knows no higher level, and still has to remember the hold.
    if (isUpgradeInFlight || (store.level >= MAX_FEATURE_LEVEL && forward !== false)) {
      responder.reply(failed(alreadyUpgraded(isUpgradeInFlight ? this.#proposed.level : store.level)));
      return;
    }
    if (this.hold === undefined && !holds.hold(store.level)) {
      responder.reply(failed(diskFull(`the disk of ${selfId}`)));
      return;
    }
    if (forward === false) {
      this.#replyWithLevel(responder);
      return;
    }
    const peers = Object.entries(configuration.nodes).filter(
      ([id]) => id !== selfId && this.#supportsHolds(id),
    );
    const unconfirmed = new Set(peers.map(([id]) => id));
    const finish = () => {
      // After this, an entry that raises the level has been applied here, if it came before the hold.
      reads.confirm(responder, () => {
        if (this.hold !== undefined) this.#replyWithLevel(responder);
        else if (store.level >= MAX_FEATURE_LEVEL) responder.reply(failed(alreadyUpgraded(store.level)));
        // A young cluster has just reached the level of the earlier version, which is the one to hold.
        else this.holdEverywhere({}, responder, { reads, forwarding });
      });
    };
    for (const [id, address] of peers) {
      const { deadline, login } = responder;
      const reply: Responder['reply'] = outcome => {
        if (!outcome.ok) {
          const message = `the level may not be held yet, since ${id} has not confirmed it: try again`;
          responder.reply(failed(failure('NODE_UNREACHABLE', message, { definite: false })));
        } else if (unconfirmed.delete(id) && unconfirmed.size === 0) finish();
      };
      forwarding.forward({ op: 'hold-level', on: true }, { deadline, login, reply }, { id, address });
    }
    if (peers.length === 0) finish();
  }

  /**
   * Whether a node has to be told of a hold. A leader is asked even if it is not known which version it runs. So is a node
   * that this one has greeted before the hold: it would learn of the hold only at the next handshake, and may lead before.
   */
  #supportsHolds(id: string): boolean {
    const { state, levelOf: levelOfNode, transport } = this.#context;
    const assumedLevel = id === state.leader || transport.isUp(id) ? FEATURE_LEVEL.holdLevel : 0;
    return (levelOfNode(id) ?? assumedLevel) >= FEATURE_LEVEL.holdLevel;
  }

  /** Why the level cannot be released through this leader, which runs an earlier version; undefined if it can. */
  checkReleaseSupport(leader: string): Failure | undefined {
    return this.#supportsHolds(leader) ? undefined : this.#releaseRejection([leader]);
  }

  #releaseRejection(nodes: readonly string[]): Failure {
    const message = `the level cannot rise yet, and stays held: ${this.#upgradeHint(nodes)}, and try again`;
    return failure('CHANGE_IN_PROGRESS', message, { nodes });
  }

  /** At the leader: raises the level although it is held, and answers when it has risen. */
  release(responder: Responder): void {
    const nodes = this.#membersBelow(this.#context.store.level + 1);
    if (this.hold === undefined) this.#replyWithLevel(responder);
    else if (nodes.length > 0) responder.reply(failed(this.#releaseRejection(nodes)));
    else this.#releaseRequests.push(responder);
  }

  #replyWithLevel(responder: Responder): void {
    const { rev, level } = this.#context.store;
    responder.reply({ ok: true, rev, level });
  }

  /** Answers the requests to release the level, once it has risen. Called regularly. */
  sweep(now: number): void {
    if (this.#releaseRequests.length === 0) return;
    const isLeader = this.#context.state.role === 'leader';
    if (isLeader && this.hold !== undefined) {
      this.#releaseRequests = this.#releaseRequests.filter(({ deadline }) => deadline > now);
      return;
    }
    for (const responder of this.#releaseRequests.splice(0)) {
      if (this.hold === undefined) this.#replyWithLevel(responder);
      else
        responder.reply(
          failed(failure('LEADER_LOST', 'the leader changed, and the level may still be held: try again')),
        );
    }
  }

  /**
   * Says which members run an earlier version, and so keep the cluster at its level. Members that are away are not
   * included.
   */
  get notice(): string | undefined {
    const { store, state, levelOf: levelOfNode } = this.#context;
    if (store.level >= MAX_FEATURE_LEVEL) return undefined;
    const outdatedNodes = this.#membersBelow(MAX_FEATURE_LEVEL).filter(
      node => levelOfNode(node) !== undefined,
    );
    if (outdatedNodes.length === 0) return undefined;
    const subject = `${outdatedNodes.join(', ')} ${outdatedNodes.length === 1 ? 'runs' : 'run'} an earlier version`;
    return `${subject} of raftline than ${state.id}, and the cluster stays at level ${store.level} until every member is upgraded`;
  }
}

/** The error for a hold of a level that has risen. */
function alreadyUpgraded(level: number): Failure {
  const message = `the cluster is at level ${level} already, so there is nothing to hold`;
  return failure(
    'BAD_REQUEST',
    `${message}; to go back to an earlier version, restore a backup from before the upgrade`,
  );
}

/** The level that a cluster needs for the command of a request. */
function levelNeededBy({ id, timeout, forward, ...command }: WriteRequest): number {
  return requiredFeatureLevel(command);
}
