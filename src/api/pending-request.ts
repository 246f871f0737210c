import type { Frontend } from '../net/frontend.ts';
import { type Responder, timeoutOf, timeoutOutcome } from '../ports/requests.ts';
import type { Request } from '../wire/ops.ts';
import type { Outcome } from '../wire/reply.ts';

/**
 * A pending request that did not come on a line. Only its first outcome counts: that of the service, or the timeout when
 * the deadline has passed.
 *
 * Requests on lines do the same in `LineRequest`, a leaner object. Made from this class, it took a fifth longer.
 */
export abstract class PendingRequest implements Responder {
  readonly #server: Frontend;
  readonly #startedAt: number;
  /** For a call whose request is invalid, only the operation. */
  request: Pick<Request, 'op' | 'timeout'>;
  /** The time at which the request times out, on the clock of the server. */
  deadline: number;
  login: number | undefined = undefined;
  #hasReplied = false;

  constructor(server: Frontend, request: Pick<Request, 'op' | 'timeout'>) {
    this.#server = server;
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
    this.#server.meter?.recordReply(this.request.op, outcome, this.#server.now() - this.#startedAt);
    this.sendReply(outcome, onSent);
  }

  /** Sends the outcome to the client. */
  protected abstract sendReply(outcome: Outcome, onSent?: () => void): void;

  /** Answers a request whose deadline has passed. A change may still take effect. */
  timeOut(): void {
    this.reply(timeoutOutcome(this.request, true));
  }

  /** The client has disconnected. A request that has not begun is not carried out, since its deadline is now. */
  abandon(): void {
    this.#hasReplied = true;
    this.deadline = this.#server.now();
  }
}
