import { diskFull } from '../disk/disk-errors.ts';
import { LEVEL, type LevelHold, levelOf, type UpgradeCommand } from '../state/command-levels.ts';
import type { Forwarding } from '../peers/forwarding.ts';
import type { Responder } from '../ports/requests.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import type { ChangeRequest, RequestOf } from '../wire/ops.ts';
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
export class ClusterLevel {
  readonly #context: Context;
  /** The level that this node has proposed last, and in which term. */
  #proposed = { level: 0, term: 0 };
  /** The requests to release the level that wait until it has risen. */
  #releases: Responder[] = [];

  constructor(context: Context) {
    this.#context = context;
  }

  /**
   * The members that have not said that they know a level. A founder that `init --force` left out does not count: it
   * has no data to go back to, and if it appears with an earlier version, its handshake is rejected until it is upgraded.
   */
  #without(level: number): string[] {
    const { state, levelOf: known, isAbsent } = this.#context;
    const { id, configuration } = state;
    const counts = (node: string): boolean => known(node) !== undefined || isAbsent?.(node) !== true;
    return Object.keys(configuration.nodes).filter(
      node => node !== id && counts(node) && (known(node) ?? 0) < level,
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
  raise(): UpgradeCommand | undefined {
    const { store, state } = this.#context;
    if (this.hold !== undefined && this.#releases.length === 0) return undefined;
    let level = LEVEL;
    while (level > store.level && this.#without(level).length > 0) level -= 1;
    if (level <= store.level) return undefined;
    this.#proposed = { level, term: state.term };
    return { op: 'upgrade', level, version: VERSION };
  }

  /** Whether the log may have this change now. At the highest level it may have all changes. */
  allows(request: ChangeRequest): boolean {
    const { level } = this.#context.store;
    return level >= LEVEL || levelNeededBy(request) <= level;
  }

  /** The error for a change that the log may not have yet. */
  refusal(request: ChangeRequest): Failure {
    const { store } = this.#context;
    const level = levelNeededBy(request);
    const nodes = this.#without(level);
    const words = `this ${request.op} needs a cluster of level ${level}, and this one is at ${store.level}`;
    if (this.hold === undefined) {
      const remedy =
        nodes.length === 0
          ? 'all members know it by now: try again in a moment'
          : `${this.#upgrade(nodes)}, and try again`;
      return failure('CHANGE_IN_PROGRESS', `${words}; ${remedy}`, { level, nodes });
    }
    const held = 'the level is held, so that the upgrade can be taken back';
    const first = nodes.length === 0 ? ':' : `; first ${this.#upgrade(nodes)}; then`;
    const remedy = `${held}${first} raftline hold-level off releases it`;
    return failure('CHANGE_IN_PROGRESS', `${words}; ${remedy}`, { level, nodes, retry: false });
  }

  #upgrade(nodes: readonly string[]): string {
    const { id } = this.#context.state;
    return `start ${nodes.join(', ')} with the version that ${id} runs, or remove the nodes that are gone`;
  }

  /**
   * The error for a change that the leader does not know, since it runs an earlier version. Undefined when it knows
   * the change.
   */
  refusalBy(leader: string, request: ChangeRequest): Failure | undefined {
    const known = this.#context.levelOf(leader) ?? LEVEL;
    if (known >= LEVEL || levelNeededBy(request) <= known) return undefined;
    return this.refusal(request);
  }

  /**
   * Holds the level at this node. Unless another node has forwarded the request, also at all others that run this
   * version, so that the present leader knows it. Nodes that are upgraded later learn it in their first handshake.
   */
  holdEverywhere(
    { forward }: Pick<RequestOf<'hold-level'>, 'forward'>,
    responder: Responder,
    { reads, forwarding }: { readonly reads: Reads; readonly forwarding: Forwarding },
  ): void {
    const { store, state, holds } = this.#context;
    const { id: own, role, term, configuration } = state;
    const isRising = role === 'leader' && term === this.#proposed.term && store.level < this.#proposed.level;
    // A node that is not upgraded yet knows no higher level, and still has to remember the hold.
    if (isRising || (store.level >= LEVEL && forward !== false)) {
      responder.answer(failed(tooLate(isRising ? this.#proposed.level : store.level)));
      return;
    }
    if (this.hold === undefined && !holds.hold(store.level)) {
      responder.answer(failed(diskFull(`the disk of ${own}`)));
      return;
    }
    if (forward === false) {
      this.#answer(responder);
      return;
    }
    const others = Object.entries(configuration.nodes).filter(([id]) => id !== own && this.#takesHolds(id));
    const missing = new Set(others.map(([id]) => id));
    const finish = () => {
      // After this, an entry that raises the level has been applied here, if it came before the hold.
      reads.confirm(responder, () => {
        if (this.hold !== undefined) this.#answer(responder);
        else if (store.level >= LEVEL) responder.answer(failed(tooLate(store.level)));
        // A young cluster has just reached the level of the earlier version, which is the one to hold.
        else this.holdEverywhere({}, responder, { reads, forwarding });
      });
    };
    for (const [id, address] of others) {
      const { deadline, login } = responder;
      const answer: Responder['answer'] = outcome => {
        if (!outcome.ok) {
          const words = `the level may not be held yet, since ${id} has not confirmed it: try again`;
          responder.answer(failed(failure('NODE_UNREACHABLE', words, { definite: false })));
        } else if (missing.delete(id) && missing.size === 0) finish();
      };
      forwarding.forward({ op: 'hold-level', on: true }, { deadline, login, answer }, { id, address });
    }
    if (others.length === 0) finish();
  }

  /**
   * Whether a node has to be told of a hold. A leader is asked even if it is not known which version it runs. So is a node
   * that this one has greeted before the hold: it would learn of the hold only at the next handshake, and may lead before.
   */
  #takesHolds(id: string): boolean {
    const { state, levelOf: known, transport } = this.#context;
    const usual = id === state.leader || transport.isUp(id) ? FEATURE_LEVEL.holdLevel : 0;
    return (known(id) ?? usual) >= FEATURE_LEVEL.holdLevel;
  }

  /** Why the level cannot be released through this leader, which runs an earlier version; undefined if it can. */
  releaseRefusalBy(leader: string): Failure | undefined {
    return this.#takesHolds(leader) ? undefined : this.#releaseRefusal([leader]);
  }

  #releaseRefusal(nodes: readonly string[]): Failure {
    const words = `the level cannot rise yet, and stays held: ${this.#upgrade(nodes)}, and try again`;
    return failure('CHANGE_IN_PROGRESS', words, { nodes });
  }

  /** At the leader: raises the level although it is held, and answers when it has risen. */
  release(responder: Responder): void {
    const nodes = this.#without(this.#context.store.level + 1);
    if (this.hold === undefined) this.#answer(responder);
    else if (nodes.length > 0) responder.answer(failed(this.#releaseRefusal(nodes)));
    else this.#releases.push(responder);
  }

  #answer(responder: Responder): void {
    const { rev, level } = this.#context.store;
    responder.answer({ ok: true, rev, level });
  }

  /** Answers the requests to release the level, once it has risen. Called regularly. */
  sweep(now: number): void {
    if (this.#releases.length === 0) return;
    const isLeader = this.#context.state.role === 'leader';
    if (isLeader && this.hold !== undefined) {
      this.#releases = this.#releases.filter(({ deadline }) => deadline > now);
      return;
    }
    for (const responder of this.#releases.splice(0)) {
      if (this.hold === undefined) this.#answer(responder);
      else
        responder.answer(
          failed(failure('LEADER_LOST', 'the leader changed, and the level may still be held: try again')),
        );
    }
  }

  /**
   * Says which members run an earlier version, and so keep the cluster at its level. Members that are away are not
   * included.
   */
  get notice(): string | undefined {
    const { store, state, levelOf: known } = this.#context;
    if (store.level >= LEVEL) return undefined;
    const older = this.#without(LEVEL).filter(node => known(node) !== undefined);
    if (older.length === 0) return undefined;
    const who = `${older.join(', ')} ${older.length === 1 ? 'runs' : 'run'} an earlier version`;
    return `${who} of raftline than ${state.id}, and the cluster stays at level ${store.level} until every member is upgraded`;
  }
}

/** The error for a hold of a level that has risen. */
function tooLate(level: number): Failure {
  const words = `the cluster is at level ${level} already, so there is nothing to hold`;
  return failure(
    'BAD_REQUEST',
    `${words}; to go back to an earlier version, restore a backup from before the upgrade`,
  );
}

/** The level that a cluster needs for the command of a request. */
function levelNeededBy({ id, timeout, forward, ...command }: ChangeRequest): number {
  return levelOf(command);
}
