import { createHash } from 'node:crypto';
import type { Frontend } from '../../net/frontend.ts';
import type { Client, Identity } from '../../ports/requests.ts';
import { type Failure, RaftlineError } from '../../wire/errors.ts';
import { OPS, type Request } from '../../wire/ops.ts';
import type { Outcome, Success } from '../../wire/reply.ts';
import { checkRequest } from '../../wire/request.ts';
import type { Status } from '../../wire/status.ts';
import { PendingRequest } from '../pending-request.ts';
import { localStatus } from '../readiness.ts';
import { type Call, type EtcdNode, withoutCancellation } from './call.ts';
import { EtcdError, errorFromFailure, invalidToken, noLeader } from './errors.ts';
import type { ResponseHeader } from './schema.ts';

/** The id of a member or a cluster: always the same number for a name. It has 48 bits, so that every client keeps it exact. */
export function numericIdOf(name: string): number {
  return createHash('sha256').update(name).digest().readUIntBE(0, 6);
}

/** A key that the first revision creates and removes. People may find it in the history. */
const BOOTSTRAP_KEY = 'the first revision, for the clients of etcd';

/** The requests that etcd clients cause at this node. */
export class RequestBridge implements EtcdNode {
  readonly server: Frontend;
  readonly #memberId: number;
  #clusterId = 0;
  readonly #pending = new Set<EtcdRequest>();
  /** The latest revision in a reply. The leader answers a change, maybe before this node has applied it. */
  #highestRepliedRev = 0;
  /** Whether the store of this node is known to have a revision, and what finds it out. */
  #hasFirstRevision = false;
  #bootstrapping: Promise<void> | undefined;

  /** `id`: of this node. */
  constructor(server: Frontend, id: string) {
    this.server = server;
    this.#memberId = numericIdOf(id);
  }

  send(request: Request, call: Call, client?: Client): Promise<Success> {
    // Without a leader nothing can begin, and people ask a node for its state just then.
    const isForNode =
      !this.#hasFirstRevision && OPS[request.op].kind === 'node' && this.status.leader === null;
    if (this.#hasFirstRevision || isForNode) return this.#send(request, call, client);
    this.#bootstrapping ??= this.#ensureFirstRevision(withoutCancellation(call));
    return this.#bootstrapping.then(async () => {
      const reply = await this.#send(request, call, client);
      // A read without the leader, and this node does not have the first revision yet. A stage without a log has no leader.
      const hasLog = this.server.service.rev !== undefined;
      if (hasLog && reply.rev === 0 && OPS[request.op].kind !== 'node') throw noLeader();
      return reply;
    });
  }

  /**
   * Makes sure that the store is not at revision 0. In etcd an empty store is at 1, and 0 stands for "now" or "any": a client
   * that makes the first revision of an election would wait for itself, and one that watches from 0 would miss a change.
   */
  async #ensureFirstRevision(call: Call): Promise<void> {
    try {
      const { rev } = await this.#send({ op: 'ping' }, call);
      // This node may only be behind.
      const isEmpty = rev === 0 && (await this.#send({ op: 'get', key: BOOTSTRAP_KEY }, call)).rev === 0;
      const then = [
        { op: 'set', key: BOOTSTRAP_KEY, value: '' } as const,
        { op: 'remove', key: BOOTSTRAP_KEY } as const,
      ];
      if (isEmpty) await this.#send({ op: 'txn', then }, call);
      this.#hasFirstRevision = (this.server.service.rev ?? 0) > 0;
    } catch {
      // The request itself gets an error, too, or the next one tries again.
    }
    this.#bootstrapping = undefined;
  }

  #send(request: Request, call: Call, client?: Client): Promise<Success> {
    return new Promise((resolve, reject) => {
      const pending = new EtcdRequest(this.server, request, call, client, outcome => {
        this.#pending.delete(pending);
        removeCancelListener();
        if (outcome.ok) resolve(outcome);
        else reject(this.#toEtcdError(outcome.error, call));
      });
      try {
        checkRequest(request as unknown as Record<string, unknown>, this.server.service.stage);
      } catch (error) {
        reject(error instanceof RaftlineError ? errorFromFailure(error.failure) : error);
        return;
      }
      this.#pending.add(pending);
      const removeCancelListener = call.onCancelled(() => {
        this.#pending.delete(pending);
        pending.abandon();
        reject(new EtcdError('CANCELLED', 'etcdserver: request canceled'));
      });
      this.server.serve(request, pending);
    });
  }

  /** Clients log in again by themselves when a token has ended, and know by the text that it has. */
  #toEtcdError(failure: Failure, { identity: { login, user, isRemote } }: Call): EtcdError {
    // A login would not help a client on another machine that needs access control first.
    const isAboutLogin =
      failure.code === 'UNAUTHENTICATED' && (this.server.service.isAccessControlOn || !isRemote);
    if (isAboutLogin && login !== undefined) return invalidToken();
    if (isAboutLogin && user === undefined)
      return new EtcdError('INVALID_ARGUMENT', 'etcdserver: user name is empty', failure);
    return errorFromFailure(failure);
  }

  get nextRevision(): number | undefined {
    const { rev = 0, isAccessControlOn } = this.server.service;
    return isAccessControlOn || rev < this.#highestRepliedRev ? undefined : rev + 1;
  }

  header(revision: number): ResponseHeader {
    if (revision > this.#highestRepliedRev) this.#highestRepliedRev = revision;
    if (this.#clusterId === 0) {
      const { cluster } = this.status;
      if (cluster !== null) this.#clusterId = numericIdOf(cluster);
    }
    const raftTerm = this.server.service.term ?? 0;
    return { clusterId: this.#clusterId, memberId: this.#memberId, revision, raftTerm };
  }

  /** The status of this node. It is asked for as a node, so that it needs no login. */
  get status(): Status {
    return localStatus(this.server.service);
  }

  /** Answers the requests whose deadline has passed. */
  sweep(now: number): void {
    for (const request of this.#pending) if (request.deadline <= now) request.timeOut();
  }
}

/** The most bytes of the keys in a reply. A line has fewer, but clients of etcd expect a range as a whole. */
export const MAX_REPLY_BYTES = 67_108_864;

/** A request for a call of an etcd client. */
class EtcdRequest extends PendingRequest {
  readonly maxReplyBytes = MAX_REPLY_BYTES;
  readonly identity: Identity;
  readonly client?: Client;
  readonly #onOutcome: (outcome: Outcome) => void;

  constructor(
    server: Frontend,
    request: Request,
    call: Call,
    client: Client | undefined,
    onOutcome: (outcome: Outcome) => void,
  ) {
    super(server, request);
    this.identity = call.identity;
    this.deadline = Math.min(this.deadline, call.deadline);
    if (client !== undefined) this.client = client;
    this.#onOutcome = onOutcome;
  }

  protected override sendReply(outcome: Outcome, onSent?: () => void): void {
    this.#onOutcome(outcome);
    // Notifications follow once the caller has the outcome, which takes a microtask.
    if (onSent !== undefined) void Promise.resolve().then(onSent);
  }
}
