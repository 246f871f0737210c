import type { Frontend } from '../net/frontend.ts';
import { type Responder, timeoutOf, timeoutOutcome } from '../ports/requests.ts';
import type { Request } from '../wire/ops.ts';
import type { Outcome } from '../wire/reply.ts';

/**
 * A pending gRPC, HTTP or etcd request. Only its first outcome counts: the service's reply, or a timeout.
 *
 * The line protocol has its own leaner `LineRequest`, which was 20% slower as a subclass of this class.
 */
export abstract class PendingRequest implements Responder {
  protected readonly server: Frontend;
  readonly #startedAt: number;
  /** The request. If it was invalid, this holds only its operation. */
  request: Pick<Request, 'op' | 'timeout'>;
  /** The time at which the request times out, on the clock of the server. */
  deadline: number;
  login: number | undefined = undefined;
  #hasReplied = false;

  constructor(server: Frontend, request: Pick<Request, 'op' | 'timeout'>) {
    this.server = server;
    this.#startedAt = server.now();
    this.request = request;
    this.deadline = this.#startedAt + timeoutOf(request);
  }

  get hasReplied(): boolean {
    return this.#hasReplied;
  }

  reply(outcome: Outcome, onSent?: () => void): void {
    if (this.#hasReplied) return;
    this.#hasReplied = true;
    this.server.meter?.recordReply(this.request.op, outcome, this.server.now() - this.#startedAt);
    this.sendReply(outcome, onSent);
  }

  protected abstract sendReply(outcome: Outcome, onSent?: () => void): void;

  /** The outcome is indefinite: a write may still take effect. */
  timeOut(): void {
    this.reply(timeoutOutcome(this.request, true));
  }

  /** Called when the client disconnects. Expiring the deadline keeps a request that has not started from running. */
  abandon(): void {
    this.#hasReplied = true;
    this.deadline = this.server.now();
  }
}
