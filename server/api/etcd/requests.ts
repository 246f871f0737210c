import { createHash } from 'node:crypto';
import type { Clock } from '../../../src/ports/clock.ts';
import { type Failure, RaftlineError } from '../../../src/wire/errors.ts';
import { operationsOf } from '../../../src/wire/key-ops.ts';
import { MAX_LARGE_RESULT_CHARACTERS } from '../../../src/wire/limits.ts';
import { OPS, type Request } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import type { Status } from '../../../src/wire/status.ts';
import type { WorkKind } from '../../memory/heap-guard.ts';
import type { Frontend } from '../../net/frontend.ts';
import type { Client, Responder } from '../../ports/requests.ts';
import { isReadTxn } from '../../state/read-transaction.ts';
import { PendingRequest } from '../pending-request.ts';
import { localStatus } from '../readiness.ts';
import { type Call, type EtcdNode, withoutCancellation } from './call.ts';
import { cancelledError, type EtcdError, errorFromFailure, etcdErrorOf, loginError } from './errors.ts';
import { LeaseIds } from './lease-ids.ts';
import { admitLockRelease } from './lock-releases.ts';
import { checkEtcdRequest } from './request-size.ts';
import type { ResponseHeader } from './schema.ts';

/** Hashes a node or cluster name to an etcd id. It has 48 bits, so that every client can represent it exactly. */
export function numericIdOf(name: string): number {
  return createHash('sha256').update(name).digest().readUIntBE(0, 6);
}

/** This key is created and deleted to advance the store to revision 1. Users may see it in the history. */
const FIRST_REVISION_KEY = 'the first revision, for the clients of etcd';

/** Executes the requests of the etcd services on this node. */
export class RequestBridge implements EtcdNode {
  readonly server: Frontend;
  readonly clock: Clock;
  readonly leaseIds: LeaseIds;
  readonly #memberId: number;
  #clusterId = 0;
  /** The highest revision in any response header. Replies from the leader can put it ahead of the local store. */
  #highestRepliedRev = 0;
  /** True until the store is past revision 0. Always false in the stages without a log, which stay at revision 0. */
  #needsFirstRevision: boolean;
  #creatingFirstRevision: Promise<void> | undefined;

  constructor(server: Frontend, id: string) {
    this.server = server;
    this.clock = server.clock;
    this.leaseIds = new LeaseIds(server.platform);
    this.#memberId = numericIdOf(id);
    this.#needsFirstRevision = server.service.stage >= OPS.txn.stage;
  }

  send<Sent extends Request>(request: Sent, call: Call, client?: Client): Promise<ReplyOf<Sent['op']>> {
    this.#needsFirstRevision &&= this.server.service.store.rev === 0;
    if (!this.#needsFirstRevision) return this.#send(request, call, client);
    const isAboutNode = OPS[request.op].kind === 'node';
    // Creating revision 1 needs a leader. Status requests skip it while there is none, since they matter most then.
    if (isAboutNode && this.status.leader === null) return this.#send(request, call, client);
    this.#creatingFirstRevision ??= this.#createFirstRevision(withoutCancellation(call));
    return this.#creatingFirstRevision.then(async () => {
      const reply = await this.#send(request, call, client);
      // If revision 1 could not be created, a stale read would still succeed, and report revision 0.
      if (reply.rev === 0 && !isAboutNode) throw etcdErrorOf('NO_LEADER');
      return reply;
    });
  }

  /**
   * Moves the store past revision 0. In etcd an empty store is at revision 1, and 0 means "now" or "any". At 0, the
   * first candidate of an election would wait for itself, and a watch from that revision would miss an event.
   */
  async #createFirstRevision(call: Call): Promise<void> {
    const { service } = this.server;
    // The cluster may be past revision 0 already, with this node lagging behind.
    if ((await service.catchUp()) === undefined && service.store.rev === 0) {
      const then = [
        { op: 'set', key: FIRST_REVISION_KEY, value: '' } as const,
        // Fails, and rolls back the `set`, if another node or a client has created revision 1 meanwhile.
        { op: 'remove', key: FIRST_REVISION_KEY, if: [{ mod: 1 }] } as const,
      ];
      // After any other failure, the caller's request fails too, and the next request tries again.
      await this.#send({ op: 'txn', then }, call).catch(() => {});
      // The leader's reply can arrive before this node has applied the revision.
      await service.catchUp();
    }
    this.#creatingFirstRevision = undefined;
  }

  #send<Sent extends Request>(request: Sent, call: Call, client?: Client): Promise<ReplyOf<Sent['op']>> {
    return new Promise((resolve, reject) => {
      try {
        checkEtcdRequest(request, call, this.server.service.stage);
      } catch (error) {
        reject(error instanceof RaftlineError ? errorFromFailure(error.failure) : error);
        return;
      }
      const pending = new EtcdRequest(this.server, request, call, client, (outcome, onSent) => {
        removeCancelListener();
        if (outcome.ok) resolve(outcome as ReplyOf<Sent['op']>);
        else reject(this.#toEtcdError(outcome.error, call));
        // Defer `onSent` by a microtask, so that the caller receives the outcome before any notification.
        if (onSent !== undefined) void Promise.resolve().then(onSent);
      });
      const removeCancelListener = call.onCancelled(() => {
        pending.abandon();
        reject(cancelledError());
      });
      pending.execute();
    });
  }

  #toEtcdError(failure: Failure, { identity }: Call): EtcdError {
    // Logging in would not help a remote client while access control is off.
    const isLoginFailure =
      failure.code === 'UNAUTHENTICATED' && (this.server.service.isAccessControlOn || !identity.isRemote);
    return isLoginFailure ? loginError(failure, identity) : errorFromFailure(failure);
  }

  get nextRevision(): number | undefined {
    const { rev } = this.server.service.store;
    return rev < this.#highestRepliedRev ? undefined : rev + 1;
  }

  header(revision: number): ResponseHeader {
    if (revision > this.#highestRepliedRev) this.#highestRepliedRev = revision;
    if (this.#clusterId === 0) {
      const { cluster } = this.status;
      if (cluster !== null) this.#clusterId = numericIdOf(cluster);
    }
    const raftTerm = this.server.service.term;
    return { clusterId: this.#clusterId, memberId: this.#memberId, revision, raftTerm };
  }

  get status(): Status {
    return localStatus(this.server.service);
  }
}

/** Far above the line limit, because etcd clients expect a whole range in one response. */
export const MAX_REPLY_BYTES = MAX_LARGE_RESULT_CHARACTERS;

class EtcdRequest extends PendingRequest {
  readonly maxReplyBytes: number;
  readonly #call: Call;

  constructor(
    server: Frontend,
    request: Request,
    call: Call,
    client: Client | undefined,
    onOutcome: Responder['reply'],
  ) {
    super(server, request, call.identity, onOutcome, client);
    // With a small heap, the budget for unread replies is below `MAX_REPLY_BYTES`, and a client that exceeds it is
    // disconnected. So a read stops at that budget.
    const isRangeRead = request.op === 'range' || isReadTxn(request);
    this.maxReplyBytes = isRangeRead
      ? Math.min(MAX_REPLY_BYTES, server.ledger.accounts.replies.maxBytes)
      : (call.maxReplyBytes ?? MAX_REPLY_BYTES);
    this.deadline = Math.min(this.deadline, call.deadline);
    this.connection = call.connection;
    this.#call = call;
  }

  /**
   * Dashboards treat `txn` as a write, so a read-only Txn is counted as a `get` or a `range` if it is equivalent to
   * one.
   */
  protected override get meteredOp(): string {
    const { request } = this;
    if (!isReadTxn(request)) return request.op;
    const { if: conditions = [] } = request;
    const hasOnlyGets = operationsOf(request).every(({ op }) => op === 'get');
    if (hasOnlyGets && conditions.every(({ to }) => to === undefined)) return 'get';
    return conditions.length === 0 ? 'range' : 'txn';
  }

  protected override get workKind(): WorkKind {
    return this.#call.isUrgent === true ? 'urgent' : super.workKind;
  }

  /** Extends the timeout of a long read to the client's own deadline, since etcd reads and sorts any number of keys. */
  onLongRead(): void {
    if (this.isPending) this.deadline = this.#call.deadline;
  }

  /** Exempts the later requests of a Lock or Campaign call, and a delete that releases a lock. */
  waiveRateLimit(isExceeded: boolean): boolean {
    if (!isExceeded) return this.#call.isFollowUp === true;
    return admitLockRelease(this.server.service.store, this.login, this.request);
  }
}
