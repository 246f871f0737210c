import { type Failure, failure } from '../../../src/wire/errors.ts';
import { MIN_SERVING_LEVEL } from '../../../src/wire/feature-levels.ts';
import { type Notice, notice } from '../../../src/wire/notice.ts';
import type { RequestOf, WriteRequest } from '../../../src/wire/ops.ts';
import { failed } from '../../../src/wire/reply.ts';
import { VERSION } from '../../../src/wire/version.ts';
import { diskFull } from '../../disk/disk-errors.ts';
import type { RequestForwarder } from '../../peers/forwarding.ts';
import { ownResponder, type Responder } from '../../ports/requests.ts';
import {
  type LevelHold,
  MAX_FEATURE_LEVEL,
  requiredFeatureLevel,
  type UpgradeCommand,
} from '../../state/command-levels.ts';
import type { ReplicaContext } from '../context.ts';
import type { Reads } from '../reads/reads.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'levelOf' | 'isAbsent' | 'holds' | 'transport'>;

/**
 * The cluster's feature level determines which commands its log may contain (see `command-levels.ts`). During a
 * rolling upgrade every version must be able to apply every entry, so the leader rejects commands that some member
 * does not support. Once all members support a higher level, the leader raises it with a log entry.
 *
 * Every member supports `MIN_SERVING_LEVEL`, so a leader raises the level that far at once, and writes wait for it.
 *
 * After an upgrade, earlier versions cannot open the data, so an operator can hold the level to keep a rollback possible.
 * The hold cannot be a log entry, which earlier versions would not understand. Instead, each node stores it in its
 * data directory and announces it in its handshake. A leader raises the level only after a handshake with every
 * member, so it knows of the hold if any member does. The entry that raises the level releases the hold everywhere.
 */
export class ClusterFeatureLevel {
  readonly #context: Context;
  readonly #minLevel: number;
  /** The last upgrade that this node proposed. */
  #lastProposedUpgrade = { level: 0, term: 0 };
  /** The `hold-level off` requests that are waiting for the level to rise. */
  #releaseRequests: Responder[] = [];

  constructor(context: Context, minLevel = MIN_SERVING_LEVEL) {
    this.#context = context;
    this.#minLevel = minLevel;
  }

  /**
   * The members that have not announced support for a level. A founding member that `init --force` left out does not
   * count: it has no data to roll back, and its handshake is rejected until it is upgraded.
   */
  #membersBelow(level: number): string[] {
    const { state, levelOf, isAbsent } = this.#context;
    const peers = Object.keys(state.configuration.nodes).filter(node => node !== state.id);
    const isRelevant = (node: string): boolean => levelOf(node) !== undefined || isAbsent?.(node) !== true;
    return peers.filter(node => isRelevant(node) && (levelOf(node) ?? 0) < level);
  }

  get hold(): LevelHold | undefined {
    const { store, holds } = this.#context;
    const hold = holds.latest();
    return hold !== undefined && hold.level >= Math.max(store.level, this.#minLevel) ? hold : undefined;
  }

  /**
   * The command that raises the level; undefined while it is held or some member does not support a higher one. Call
   * only at a leader that has applied its no-op.
   */
  proposeUpgrade(): UpgradeCommand | undefined {
    const { store, state } = this.#context;
    const isHeld = this.hold !== undefined && this.#releaseRequests.length === 0;
    const floor = Math.max(store.level, this.#minLevel);
    let level = isHeld ? floor : MAX_FEATURE_LEVEL;
    while (level > floor && this.#membersBelow(level).length > 0) level -= 1;
    if (level <= store.level) return undefined;
    this.#lastProposedUpgrade = { level, term: state.term };
    return { op: 'upgrade', level, version: VERSION };
  }

  /** Whether the current feature level permits this write. */
  allows(request: WriteRequest): boolean {
    const { level } = this.#context.store;
    return level >= MAX_FEATURE_LEVEL || levelNeededBy(request) <= level;
  }

  /** The error for a write that needs a higher feature level. */
  rejectionFor(request: WriteRequest): Failure {
    const { store } = this.#context;
    const level = levelNeededBy(request);
    const nodes = this.#membersBelow(level);
    const message = `this ${request.op} requires feature level ${level}, but the cluster is at ${store.level}`;
    if (this.hold === undefined) {
      const hint =
        nodes.length === 0
          ? 'all members now support it: try again in a moment'
          : `${this.#upgradeHint(nodes)}, and try again`;
      return failure('CHANGE_IN_PROGRESS', `${message}; ${hint}`, { level, nodes });
    }
    const heldNotice = 'the feature level is held, so that the upgrade can be rolled back';
    const upgradeStep = nodes.length === 0 ? ':' : `; first ${this.#upgradeHint(nodes)}; then`;
    const hint = `${heldNotice}${upgradeStep} raftline hold-level off releases it`;
    return failure('CHANGE_IN_PROGRESS', `${message}; ${hint}`, { level, nodes, retry: false });
  }

  #upgradeHint(nodes: readonly string[]): string {
    const { id } = this.#context.state;
    return `upgrade ${nodes.join(', ')} to the version that ${id} runs, or remove nodes that are permanently lost`;
  }

  /** Rejects a write that the leader does not support because it runs an earlier version. */
  checkLeaderSupport(leader: string, request: WriteRequest): Failure | undefined {
    const leaderLevel = this.#context.levelOf(leader) ?? MAX_FEATURE_LEVEL;
    if (leaderLevel >= MAX_FEATURE_LEVEL || levelNeededBy(request) <= leaderLevel) return undefined;
    return this.rejectionFor(request);
  }

  /**
   * Holds the level at this node and, unless the request was forwarded, at the leader and all connected peers.
   * The others learn of it in their next handshake.
   */
  holdEverywhere(
    { forward }: Pick<RequestOf<'hold-level'>, 'forward'>,
    responder: Responder,
    { reads, forwarding }: { readonly reads: Reads; readonly forwarding: RequestForwarder },
  ): void {
    const { store, state, holds, levelOf } = this.#context;
    const { id: selfId, role, term, configuration } = state;
    if (store.level < this.#minLevel) {
      responder.reply(failed(tooLowToHold(store.level)));
      return;
    }
    const isUpgradeInFlight =
      role === 'leader' &&
      term === this.#lastProposedUpgrade.term &&
      store.level < this.#lastProposedUpgrade.level;
    // Even at `MAX_FEATURE_LEVEL`, a peer may support a higher level. So may the sender of a forwarded hold.
    const canLevelRise =
      store.level < MAX_FEATURE_LEVEL ||
      forward === false ||
      Object.keys(configuration.nodes).some(id => (levelOf(id) ?? 0) > store.level);
    if (isUpgradeInFlight || !canLevelRise) {
      responder.reply(
        failed(alreadyUpgraded(isUpgradeInFlight ? this.#lastProposedUpgrade.level : store.level)),
      );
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
      ([id]) => id !== selfId && this.#mustConfirmHold(id),
    );
    const unconfirmed = new Set(peers.map(([id]) => id));
    const finish = () => {
      // After the read barrier, any upgrade entry that preceded the hold has been applied here.
      reads.confirm(responder, () => {
        if (this.hold !== undefined) this.#replyWithLevel(responder);
        else if (store.level >= MAX_FEATURE_LEVEL) responder.reply(failed(alreadyUpgraded(store.level)));
        // The level has just risen past the hold. Hold the new level instead.
        else this.holdEverywhere({}, responder, { reads, forwarding });
      });
    };
    for (const [id, address] of peers) {
      const { deadline, login } = responder;
      const reply: Responder['reply'] = outcome => {
        if (!outcome.ok) {
          const message = `the feature level may not be held yet, since ${id} has not confirmed it: try again`;
          responder.reply(failed(failure('NODE_UNREACHABLE', message, { definite: false })));
        } else if (unconfirmed.delete(id) && unconfirmed.size === 0) finish();
      };
      forwarding.forward({ op: 'hold-level', on: true }, ownResponder({ deadline, login, reply }), {
        id,
        address,
      });
    }
    if (peers.length === 0) finish();
  }

  /** The leader and connected nodes would learn of a hold only at the next handshake, possibly after raising the level. */
  #mustConfirmHold(id: string): boolean {
    const { state, levelOf, transport } = this.#context;
    return id === state.leader || transport.isUp(id) || levelOf(id) !== undefined;
  }

  #releaseRejection(nodes: readonly string[]): Failure {
    const message = `the feature level cannot be raised yet, and stays held: ${this.#upgradeHint(nodes)}, and try again`;
    return failure('CHANGE_IN_PROGRESS', message, { nodes });
  }

  /** Leader only: raises the level despite the hold, and replies once it has risen. */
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

  /** Replies to `hold-level off` requests once the level has risen. Called periodically. */
  sweep(now: number): void {
    if (this.#releaseRequests.length === 0) return;
    const isLeader = this.#context.state.role === 'leader';
    if (isLeader && this.hold !== undefined) {
      this.#releaseRequests = this.#releaseRequests.filter(({ deadline }) => deadline > now);
      return;
    }
    const message = 'the leader changed, and the feature level may still be held: try again';
    for (const responder of this.#releaseRequests.splice(0)) {
      if (this.hold === undefined) this.#replyWithLevel(responder);
      else responder.reply(failed(failure('LEADER_LOST', message)));
    }
  }

  /** Leader only: names the connected members whose earlier version keeps the cluster at its level. */
  get notices(): readonly Notice[] {
    const { store, state, levelOf } = this.#context;
    if (state.role !== 'leader' || store.level >= MAX_FEATURE_LEVEL) return [];
    const outdatedNodes = this.#membersBelow(MAX_FEATURE_LEVEL).filter(node => levelOf(node) !== undefined);
    if (outdatedNodes.length === 0) return [];
    const subject = `${outdatedNodes.join(', ')} ${outdatedNodes.length === 1 ? 'runs' : 'run'} an earlier version`;
    const message = `${subject} of raftline than ${state.id}, and the cluster stays at feature level ${store.level} until every member is upgraded`;
    return [notice('outdated-members', message)];
  }
}

function tooLowToHold(level: number): Failure {
  const message = `the cluster is at feature level ${level}, but the first leader of this version raises it to ${MIN_SERVING_LEVEL}`;
  return failure('CHANGE_IN_PROGRESS', `${message}; it can be held only from then on`);
}

function alreadyUpgraded(level: number): Failure {
  const message = `the cluster is already at feature level ${level}, so there is nothing to hold`;
  const hint =
    'any version that supports this level opens the data; to go back further, restore a backup from before the upgrade';
  return failure('BAD_REQUEST', `${message}; ${hint}`);
}

function levelNeededBy({ id, timeout, forward, ...command }: WriteRequest): number {
  return requiredFeatureLevel(command);
}
