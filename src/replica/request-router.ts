import { readLocally } from '../state/queries.ts';
import type { Forwarding } from '../peers/forwarding.ts';
import { type Responder, routeOf } from '../ports/requests.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { type ClusterRequest, isOfKind, OPS, type Request } from '../wire/ops.ts';
import { failed, type Outcome } from '../wire/reply.ts';
import { backUp } from './backup.ts';
import type { Changes } from './changes.ts';
import type { ClusterLevel } from './cluster-level.ts';
import type { Compaction } from './compaction.ts';
import type { ReplicaContext } from './context.ts';
import { leaderOf, noLeader, notLeader } from './leadership.ts';
import type { LeadershipTransfers } from './leadership-transfers.ts';
import type { MembershipChanges } from './membership.ts';
import type { Reads } from './reads.ts';
import type { Watches } from './watches.ts';

type Context = Pick<
  ReplicaContext,
  'store' | 'core' | 'state' | 'storage' | 'clock' | 'leaderTimeout' | 'hasHeartbeats'
>;

/** The parts of the replica that carry out requests. */
export interface RequestHandlers {
  readonly changes: Changes;
  readonly reads: Reads;
  readonly watches: Watches;
  readonly transfers: LeadershipTransfers;
  readonly membership: MembershipChanges;
  readonly compaction: Compaction;
  readonly forwarding: Forwarding;
  readonly level: ClusterLevel;
}

/** Gives each request, from a client or forwarded by another node, to the part of the replica that carries it out. */
export class RequestRouter {
  readonly #context: Context;
  readonly #handlers: RequestHandlers;

  constructor(context: Context, handlers: RequestHandlers) {
    this.#context = context;
    this.#handlers = handlers;
  }

  /**
   * Whether a request has to wait until this node has applied the revision that its client knows. The client may learn
   * earlier than this node that a change is committed, and must not be shown an earlier revision afterwards.
   */
  isBehind(request: Request, { pipeline }: Responder): boolean {
    const { store, hasHeartbeats } = this.#context;
    if (pipeline === undefined || pipeline.rev <= store.rev) return false;
    return routeOf(request) === undefined || (!hasHeartbeats && OPS[request.op].kind === 'read');
  }

  /**
   * Calls `run` when this node has applied the revision that the client knows, or after a few seconds, since a node
   * that is cut off may never get it. Only `snapshot` waits until its deadline.
   */
  catchUp(request: Request, { pipeline, deadline }: Responder, run: () => void): void {
    const { clock, leaderTimeout } = this.#context;
    const until = request.op === 'snapshot' ? deadline : clock.now() + leaderTimeout;
    this.#handlers.reads.reach(pipeline?.rev ?? 0, until, run);
  }

  /** Resolves when this node has applied all that is committed by now, or with the reason why it has not. */
  catchUpWithLeader(): Promise<Failure | undefined> {
    const { clock, leaderTimeout } = this.#context;
    return new Promise(resolve => {
      const words =
        'this node is too far behind the others to check this; try again later, or ask another node';
      const late = clock.after(leaderTimeout, () => resolve(failure('BUSY', words)));
      const end = (why?: Failure) => {
        late.stop();
        resolve(why);
      };
      const answer = (outcome: Outcome) => end(outcome.ok ? undefined : outcome.error);
      this.#handlers.reads.confirm({ deadline: clock.now() + leaderTimeout, answer }, () => end());
    });
  }

  /** Handles any request that is not about this node alone. */
  route(request: Request, responder: Responder): void {
    const { store, hasHeartbeats } = this.#context;
    const { changes, reads, watches, compaction } = this.#handlers;
    if (isOfKind(request, 'change')) {
      changes.submit(request, responder);
      return;
    }
    if (isOfKind(request, 'read')) {
      if (hasHeartbeats) reads.read(request, responder);
      else responder.answer(readLocally(store, request));
      return;
    }
    if (isOfKind(request, 'watch')) {
      watches.watch(request, responder);
      return;
    }
    if (isOfKind(request, 'node')) throw new Error(`${request.op} is not for a replica`);
    switch (request.op) {
      case 'transfer-leader':
      case 'add-learner':
      case 'change-membership':
      case 'remove-node':
        this.#atLeader(request, responder);
        return;
      case 'hold-level':
        if (request.on) {
          const hold = () => this.#handlers.level.holdEverywhere(request, responder, this.#handlers);
          // After a restart, this node may not know the present level yet.
          reads.confirm(responder, () => this.#ifAllowedHere(request, responder, hold));
        } else this.#atLeader(request, responder);
        return;
      case 'backup':
        reads.confirm(responder, () =>
          this.#ifAllowedHere(request, responder, () => backUp(this.#context, responder)),
        );
        return;
      case 'snapshot':
        this.#ifAllowedHere(request, responder, () => compaction.request(responder));
        return;
      case 'init':
        throw new Error('init is not for a replica');
      default:
        request satisfies never;
    }
  }

  /** Calls `run` if the user has the right to the request. Before it is refused, this node catches up with its leader. */
  ifAllowed(request: Request, responder: Responder, run: () => void): void {
    if (this.#context.store.access.refusal(responder.login, request) === undefined) run();
    else this.#handlers.reads.confirm(responder, () => this.#ifAllowedHere(request, responder, run));
  }

  /** Calls `run` if the user has the right to the request, as far as this node knows. Otherwise answers the error. */
  #ifAllowedHere(request: Request, responder: Responder, run: () => void): void {
    const refusal = this.#context.store.access.refusal(responder.login, request);
    if (refusal === undefined) run();
    else responder.answer(failed(refusal));
  }

  /** Handles a request that only the leader can carry out, or forwards it. */
  #atLeader(request: Exclude<ClusterRequest, { op: 'init' | 'snapshot' }>, responder: Responder): void {
    const { core, state, store } = this.#context;
    const { reads, transfers, membership, forwarding, level } = this.#handlers;
    const leader = leaderOf(state);
    if (state.role === 'leader') {
      const run = () => {
        // Another node may have become the leader since the request came.
        if (state.role !== 'leader') this.#atLeader(request, responder);
        else if (request.op === 'transfer-leader') transfers.begin(request, responder);
        else if (request.op === 'hold-level') level.release(responder);
        else membership.change(request, responder);
      };
      // A new leader has old rights until it has applied its no-op. It may not even know that access control is on. Until
      // the no-op is committed, it refuses all changes of the members anyway.
      const { applied, commit, leadsFrom } = state;
      const isOutdated = applied < leadsFrom && (request.op === 'transfer-leader' || commit >= leadsFrom);
      if (store.access.isOn || isOutdated)
        reads.confirm(responder, () => this.#ifAllowedHere(request, responder, run));
      else run();
    } else if (request.forward === false) responder.answer(failed(notLeader(leader)));
    else if (leader === null) responder.answer(failed(noLeader(core)));
    else {
      const refusal = request.op === 'hold-level' ? level.releaseRefusalBy(leader.id) : undefined;
      if (refusal === undefined) forwarding.forward(request, responder, leader);
      else responder.answer(failed(refusal));
    }
  }
}
