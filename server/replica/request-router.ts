import { type Failure, failure } from '../../src/wire/errors.ts';
import { type ClusterRequest, isOfKind, OPS, type Request } from '../../src/wire/ops.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';
import type { RequestForwarder } from '../peers/forwarding.ts';
import { clientOriginOf, ownResponder, type Responder, routeOf } from '../ports/requests.ts';
import { isQuery, readLocally } from '../state/queries.ts';
import type { ClusterFeatureLevel } from './cluster/cluster-level.ts';
import { leaderOf, noLeader, notLeader } from './cluster/leadership.ts';
import type { LeadershipTransfers } from './cluster/leadership-transfers.ts';
import type { MembershipChanges } from './cluster/membership.ts';
import type { ReplicaContext } from './context.ts';
import type { LeaseReads } from './leases/lease-reads.ts';
import type { Reads } from './reads/reads.ts';
import { streamBackup } from './snapshots/backup.ts';
import type { Compaction } from './snapshots/compaction.ts';
import type { Watches } from './watches/watches.ts';
import { withViolations } from './writes/schema-violations.ts';
import type { Writes } from './writes/writes.ts';

type Context = Pick<
  ReplicaContext,
  | 'store'
  | 'core'
  | 'state'
  | 'storage'
  | 'clock'
  | 'scheduler'
  | 'memory'
  | 'leaderTimeout'
  | 'hasHeartbeats'
>;

/** The parts of the replica that carry out requests. */
export interface RequestHandlers {
  readonly writes: Writes;
  readonly reads: Reads;
  readonly leaseReads: LeaseReads;
  readonly watches: Watches;
  readonly transfers: LeadershipTransfers;
  readonly membership: MembershipChanges;
  readonly compaction: Compaction;
  readonly forwarding: RequestForwarder;
  readonly level: ClusterFeatureLevel;
}

/** Dispatches each request, from a client or forwarded by a peer, to its handler. */
export class RequestRouter {
  readonly #context: Context;
  readonly #handlers: RequestHandlers;

  constructor(context: Context, handlers: RequestHandlers) {
    this.#context = context;
    this.#handlers = handlers;
  }

  /**
   * Whether a request has to wait until this node has applied the last revision that its client saw. The client may
   * learn of a commit before this node does, and must not read an earlier revision afterwards.
   */
  isBehind(request: Request, responder: Responder): boolean {
    const pipeline = clientOriginOf(responder)?.pipeline;
    const { store, hasHeartbeats } = this.#context;
    if (pipeline === undefined || pipeline.rev <= store.rev) return false;
    return routeOf(request) === undefined || (!hasHeartbeats && OPS[request.op].kind === 'read');
  }

  /**
   * Proceeds once this node has applied the client's revision, or after `leaderTimeout`, since a partitioned node may
   * never catch up. A `snapshot` request waits until its own deadline instead.
   */
  waitForClientRevision(request: Request, responder: Responder, proceed: () => void): void {
    const { clock, leaderTimeout } = this.#context;
    const until = request.op === 'snapshot' ? responder.deadline : clock.now() + leaderTimeout;
    this.#handlers.reads.waitForRevision(clientOriginOf(responder)?.pipeline?.rev ?? 0, until, proceed);
  }

  /** Proceeds as soon as this node is not loading a snapshot. */
  whenLoaded(responder: Responder, proceed: () => void): void {
    this.#handlers.reads.whenLoaded(responder, proceed);
  }

  /** Resolves once this node has applied everything committed so far, or with the failure that prevented it. */
  catchUpWithLeader(): Promise<Failure | undefined> {
    const { clock, leaderTimeout } = this.#context;
    return new Promise(resolve => {
      const message =
        'this node is too far behind to check permissions; try again later, or use another node';
      const timer = clock.after(leaderTimeout, () => resolve(failure('BUSY', message)));
      const finish = (error?: Failure) => {
        timer.stop();
        resolve(error);
      };
      const reply = (outcome: Outcome) => finish(outcome.ok ? undefined : outcome.error);
      this.#handlers.reads.confirm(ownResponder({ deadline: clock.now() + leaderTimeout, reply }), () =>
        finish(),
      );
    });
  }

  /** The size of the reply to a read, if it is known from a recent identical read. */
  knownReplyBytes(request: Request, maxBytes: number | undefined): number | undefined {
    return this.#handlers.reads.shared.replyBytesOf(request, maxBytes);
  }

  /** Handles every request except those of kind `node`, which `ClientRequests` serves. */
  route(request: Request, responder: Responder): void {
    const { store, clock, hasHeartbeats } = this.#context;
    const { writes, reads, leaseReads, watches, compaction } = this.#handlers;
    if (isQuery(request)) {
      if (!hasHeartbeats)
        responder.reply(readLocally(store, request, clientOriginOf(responder)?.maxReplyBytes));
      else if (request.op === 'leases') leaseReads.read(request, responder);
      else reads.read(request, responder);
      return;
    }
    if (isOfKind(request, 'change')) {
      const setsRules = request.op === 'set-policy' && (request.schema ?? request.encrypt) !== undefined;
      writes.submit(request, setsRules ? withViolations(responder, request.prefix, reads, clock) : responder);
      return;
    }
    if (isOfKind(request, 'watch')) {
      watches.watch(request, responder);
      return;
    }
    if (isOfKind(request, 'node')) throw new Error(`a replica cannot handle ${request.op}`);
    switch (request.op) {
      case 'transfer-leader':
      case 'add-learner':
      case 'change-membership':
      case 'remove-node':
        this.#routeToLeader(request, responder);
        return;
      case 'hold-level':
        if (request.on) {
          const hold = () => this.#handlers.level.holdEverywhere(request, responder, this.#handlers);
          // After a restart, this node may not know the current level yet.
          reads.confirm(responder, () => this.#authorizeLocally(request, responder, hold));
        } else this.#routeToLeader(request, responder);
        return;
      case 'backup':
        reads.confirm(responder, () =>
          this.#authorizeLocally(request, responder, () => streamBackup(this.#context, responder)),
        );
        return;
      case 'snapshot':
        reads.whenLoaded(responder, () =>
          this.#authorizeLocally(request, responder, () => compaction.requestSnapshot(responder)),
        );
        return;
      case 'init':
        throw new Error('a replica cannot handle init');
      default:
        request satisfies never;
    }
  }

  /** Proceeds if the user has permission. Before rejecting, it catches up with the leader and checks again. */
  authorize(request: Request, responder: Responder, proceed: () => void): void {
    if (this.#context.store.access.checkPermission(responder.login, request) === undefined) proceed();
    else this.#handlers.reads.confirm(responder, () => this.#authorizeLocally(request, responder, proceed));
  }

  /** Proceeds if the local state grants the permission, and replies with the denial otherwise. */
  #authorizeLocally(request: Request, responder: Responder, proceed: () => void): void {
    const denial = this.#context.store.access.checkPermission(responder.login, request);
    if (denial === undefined) proceed();
    else responder.reply(failed(denial));
  }

  /** Handles a request that only the leader can carry out, or forwards it. */
  #routeToLeader(request: Exclude<ClusterRequest, { op: 'init' | 'snapshot' }>, responder: Responder): void {
    const { core, state, store } = this.#context;
    const { reads, transfers, membership, forwarding, level } = this.#handlers;
    const leader = leaderOf(state);
    if (state.role === 'leader') {
      const proceed = () => {
        // Another node may have become the leader since the request came.
        if (state.role !== 'leader') this.#routeToLeader(request, responder);
        else if (request.op === 'transfer-leader') transfers.startTransfer(request, responder);
        else if (request.op === 'hold-level') level.release(responder);
        else membership.change(request, responder);
      };
      // A new leader's permissions, including whether access control is on, are stale until its no-op is applied.
      // Membership changes need no barrier before the no-op is committed, since they are rejected until then.
      const { lastApplied, commitIndex, termStartIndex } = state;
      const hasStalePermissions =
        lastApplied < termStartIndex && (request.op === 'transfer-leader' || commitIndex >= termStartIndex);
      if (store.access.isOn || hasStalePermissions)
        reads.confirm(responder, () => this.#authorizeLocally(request, responder, proceed));
      else proceed();
    } else if (request.forward === false) responder.reply(failed(notLeader(leader)));
    else if (leader === null) responder.reply(failed(noLeader(core)));
    else forwarding.forward(request, responder, leader);
  }
}
