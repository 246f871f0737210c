import type { Request } from '../../src/wire/ops.ts';
import { type Outcome, outcomeOfError } from '../../src/wire/reply.ts';
import { ABANDONED_CALL_BYTES } from '../memory/flow-control.ts';
import type { WorkKind } from '../memory/heap-guard.ts';
import { valueBytes } from '../memory/sizes.ts';
import type { Frontend } from '../net/frontend.ts';
import { workKindOf } from '../net/urgency.ts';
import {
  type Client,
  type ClientOrigin,
  type Identity,
  type Responder,
  timeoutOf,
  timeoutOutcome,
} from '../ports/requests.ts';

/**
 * A pending gRPC, HTTP or etcd request. Only its first outcome counts: the service's reply, or a timeout.
 *
 * The line protocol has its own leaner `LineRequest`, which was 20% slower as a subclass of this class.
 */
export class PendingRequest implements Responder, ClientOrigin {
  readonly is = 'client';
  readonly request: Request;
  readonly identity: Identity;
  readonly client?: Client;
  connection: object | undefined = undefined;
  /** The time at which the request times out, on the clock of the server. */
  deadline: number;
  login: number | undefined = undefined;
  certificateName: string | undefined = undefined;
  protected readonly server: Frontend;
  readonly #startedAt: number;
  readonly #id: number;
  #onOutcome: Responder['reply'] | undefined;

  constructor(
    server: Frontend,
    request: Request,
    identity: Identity,
    onOutcome: Responder['reply'],
    client?: Client,
  ) {
    this.server = server;
    this.request = request;
    this.identity = identity;
    if (client !== undefined) this.client = client;
    this.#onOutcome = onOutcome;
    this.#startedAt = server.now();
    this.deadline = this.#startedAt + timeoutOf(request);
    this.#id = server.timedRequests.add(this);
  }

  /** A request is its own origin, which saves an allocation. */
  get origin(): ClientOrigin {
    return this;
  }

  get isAbandoned(): boolean {
    return !this.isPending;
  }

  protected get isPending(): boolean {
    return this.#onOutcome !== undefined;
  }

  /** The `op` label of this request in the metrics. */
  protected get meteredOp(): string {
    return this.request.op;
  }

  protected get workKind(): WorkKind {
    return workKindOf(this.request);
  }

  execute(): void {
    try {
      if (this.isPending) this.server.serve(this.request, this, this.workKind);
    } catch (error) {
      this.server.log('%s failed: %O', this.request.op, error);
      this.reply(outcomeOfError(error));
    }
  }

  reply(outcome: Outcome, onSent?: () => void): void {
    const onOutcome = this.#onOutcome;
    if (onOutcome === undefined) return;
    this.#onOutcome = undefined;
    this.server.timedRequests.delete(this.#id);
    this.server.logRequest?.(this.request, outcome);
    this.server.meter?.recordReply(this.meteredOp, outcome, this.server.now() - this.#startedAt);
    if (!outcome.ok && outcome.error.code === 'TIMEOUT')
      this.server.flowControl.addAbandoned(ABANDONED_CALL_BYTES + valueBytes(this.request));
    onOutcome(outcome, onSent);
  }

  /** The outcome is indefinite: a write may still take effect. */
  timeOut(now: number): void {
    if (this.deadline <= now) this.reply(timeoutOutcome(this.request, true));
  }

  /** Called when the client disconnects. Expiring the deadline keeps a request that has not started from running. */
  abandon(): void {
    this.#onOutcome = undefined;
    this.server.timedRequests.delete(this.#id);
    this.deadline = this.server.now();
  }
}
