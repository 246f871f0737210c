import type { Clock } from '../ports/clock.ts';
import { type Responder, type Service, timeoutOutcome } from '../ports/requests.ts';
import type { Transport } from '../ports/transport.ts';
import type { NodeAddress } from '../wire/address.ts';
import { failure, UNKNOWN_OUTCOME } from '../wire/errors.ts';
import { isMutating, type OpName, type Request } from '../wire/ops.ts';
import { failed, type Outcome, outcomeOfError } from '../wire/reply.ts';
import { checkRequest } from '../wire/request.ts';

/**
 * `forward` carries a request to another node, and `forwarded` carries its outcome back.
 *
 * - `patience`: the timeout in milliseconds.
 * - `term`: the term in which the other node leads, as far as the sender knows. A change is carried out only in that term.
 * - `login`: of the user who sent the request (see `kv/access.ts`). The other node checks its rights.
 * - `who`: the name in the certificate of a client without a user.
 * - `op`: the operation of the request, since gRPC has a reply type for each.
 */
export type ForwardMessage =
  | {
      readonly type: 'forward';
      readonly number: number;
      readonly patience: number;
      readonly request: Request;
      readonly term?: number;
      readonly login?: number | undefined;
      readonly who?: string | undefined;
    }
  | { readonly type: 'forwarded'; readonly number: number; readonly op: OpName; readonly outcome: Outcome };

/** Whether the message has its fields. The forwarded request itself is checked when it is handled. */
export function isForwardMessage(message: Readonly<Record<string, unknown>>): message is ForwardMessage {
  const { type, number, patience: timeoutMs, request, outcome, term = 0, login = 0, who = '' } = message;
  if (!Number.isSafeInteger(number) || !Number.isSafeInteger(login) || typeof who !== 'string') return false;
  if (type === 'forward')
    return Number.isFinite(timeoutMs) && Number.isSafeInteger(term) && isObject(request);
  return type === 'forwarded' && isObject(outcome) && 'ok' in outcome && typeof outcome.ok === 'boolean';
}

function isObject(input: unknown): input is object {
  return typeof input === 'object' && input !== null && !Array.isArray(input);
}

/** The answer to a request that was certainly not carried out. */
function unreachable({ id, address }: NodeAddress): Outcome {
  const errorMessage = `${id} at ${address} leads, but cannot be reached from this node; try again, or ask another node`;
  return failed(failure('NO_LEADER', errorMessage));
}

/** The default of `deposedTimeoutMs`. */
const DEPOSED_TIMEOUT_MS = 1_000;
/**
 * Further requests wait while answers of about this many bytes are outstanding. The leader cannot hold back an answer,
 * and large ones share its connection with the heartbeats.
 */
const MAX_OUTSTANDING_BYTES = 4_194_304;

interface ForwardedRequest {
  readonly to: NodeAddress;
  readonly request: Request;
  readonly responder: Responder;
  /** When this node noticed that the other node no longer leads. */
  deposedAt: number | undefined;
  /** The estimated size of the answer, once the request is sent. */
  replyBytes: number;
}

/**
 * Forwards requests that only the leader can answer, so that clients may ask any node. If the answer to a change is
 * lost, the client never gets a definite failure, since the change may have happened.
 */
export class RequestForwarder {
  readonly #transport: Transport<ForwardMessage>;
  readonly #service: Service;
  readonly #clock: Clock;
  readonly #pending = new Map<number, ForwardedRequest>();
  /** The terms of the open requests that wait to be sent, by their numbers, in order. */
  readonly #unsent = new Map<number, number>();
  #outstandingBytes = 0;
  /** Requests of other nodes that this node has not answered yet. */
  readonly #inbound = new Set<Responder>();
  readonly #deposedTimeoutMs: number;
  #lastNumber: number;

  /**
   * `firstNumber`: a random number, so that an answer to a request from before a restart matches no current request.
   * `deposedTimeoutMs`: milliseconds to wait for the answer of a node that no longer leads. If that node can be reached,
   * it answers at once. If it was cut off, it may never get the request, although the connection looks open.
   */
  constructor(
    transport: Transport<ForwardMessage>,
    service: Service,
    clock: Clock,
    firstNumber: number,
    deposedTimeoutMs = DEPOSED_TIMEOUT_MS,
  ) {
    this.#deposedTimeoutMs = deposedTimeoutMs;
    this.#transport = transport;
    this.#service = service;
    this.#clock = clock;
    this.#lastNumber = firstNumber;
  }

  /** `term`: the term in which that node leads, from stage 4 on. */
  forward(request: Request, responder: Responder, to: NodeAddress, term = 0): void {
    this.#lastNumber += 1;
    const forwarded = { to, request, responder, deposedAt: undefined, replyBytes: 0 };
    this.#pending.set(this.#lastNumber, forwarded);
    if (this.#unsent.size > 0 || this.#outstandingBytes >= MAX_OUTSTANDING_BYTES)
      this.#unsent.set(this.#lastNumber, term);
    else if (!this.#send(this.#lastNumber, forwarded, term))
      this.#close(this.#lastNumber)?.responder.reply(unreachable(to));
  }

  /** False if the request could not be sent. */
  #send(number: number, forwarded: ForwardedRequest, term: number): boolean {
    const { to, request, responder } = forwarded;
    const timeoutMs = responder.deadline - this.#clock.now();
    forwarded.replyBytes = this.#service.estimateReply?.(request) ?? 0;
    this.#outstandingBytes += forwarded.replyBytes;
    const { id, ...requestWithoutId } = request;
    const { login, who } = responder;
    const message = {
      type: 'forward',
      number,
      patience: timeoutMs,
      request: requestWithoutId as Request,
      term,
      login,
      ...(who !== undefined && { who }),
    } as const;
    return this.#transport.send(to.id, message);
  }

  /** Sends the requests that have waited, as far as there is room for their answers. */
  #sendWaiting(): void {
    if (this.#unsent.size === 0) return;
    for (const [number, term] of this.#unsent) {
      const forwarded = this.#pending.get(number);
      if (forwarded === undefined || this.#outstandingBytes >= MAX_OUTSTANDING_BYTES) return;
      if (!this.#send(number, forwarded, term)) break;
      this.#unsent.delete(number);
    }
    // A request that could not be sent may be retried, and later ones must not overtake it.
    const rejected = [...this.#unsent.keys()].flatMap(number => this.#close(number) ?? []);
    for (const { to, responder } of rejected) responder.reply(unreachable(to));
  }

  /** Removes an open request, and returns it. */
  #close(number: number): ForwardedRequest | undefined {
    const forwarded = this.#pending.get(number);
    this.#pending.delete(number);
    this.#unsent.delete(number);
    this.#outstandingBytes -= forwarded?.replyBytes ?? 0;
    return forwarded;
  }

  step(from: string, message: ForwardMessage): void {
    const { number } = message;
    if (message.type === 'forwarded') {
      this.#close(number)?.responder.reply(message.outcome);
      this.#sendWaiting();
      return;
    }
    const { request, patience: timeoutMs, term = 0, login, who } = message;
    const reply = (outcome: Outcome) => {
      this.#inbound.delete(responder);
      this.#transport.send(from, { type: 'forwarded', number, op: request.op, outcome });
    };
    // A node of an earlier version sends no term.
    const responder: Responder = {
      deadline: this.#clock.now() + timeoutMs,
      term: term === 0 ? undefined : term,
      login,
      who,
      reply,
    };
    this.#inbound.add(responder);
    try {
      // The other node has checked the request, too. It is checked again, since one invalid change in the log would
      // stop every node.
      const checked = checkRequest({ ...request, forward: false }, this.#service.stage);
      this.#service.execute(checked, responder);
    } catch (error) {
      reply(outcomeOfError(error));
    }
  }

  /** True while another node waits for an answer from this one. */
  get hasPendingReplies(): boolean {
    const now = this.#clock.now();
    for (const { deadline } of this.#inbound) if (deadline > now) return true;
    return false;
  }

  /**
   * The connection to a node broke. The answers to the requests that were forwarded there are lost, whether these were
   * carried out or not. If `wasUp` is false, the connection was never open, and the requests have not left.
   */
  onLinkDown(to: string, wasUp: boolean): void {
    for (const [number, { to: node, responder }] of this.#pending) {
      if (node.id !== to) continue;
      if (wasUp) {
        this.#failAsLost(
          number,
          `the connection to ${node.id} at ${node.address} broke before its answer came`,
        );
      } else {
        this.#close(number);
        responder.reply(unreachable(node));
      }
    }
  }

  /** Answers all forwarded requests that are still pending. */
  shutDown(): void {
    for (const [number, { to }] of this.#pending)
      this.#failAsLost(number, `this node shut down before the answer of ${to.id} came`);
  }

  #failAsLost(number: number, reason: string): void {
    const forwarded = this.#close(number);
    if (forwarded === undefined) return;
    const isWrite = isMutating(forwarded.request.op);
    const hint = isWrite ? UNKNOWN_OUTCOME : 'try again';
    forwarded.responder.reply(failed(failure('LEADER_LOST', `${reason}; ${hint}`, { definite: !isWrite })));
  }

  /** Ends forwarded requests whose deadline has passed, or whose node no longer leads and does not answer. */
  sweep(leader: string | null): void {
    const now = this.#clock.now();
    for (const [number, forwarded] of this.#pending) {
      const { to, responder } = forwarded;
      forwarded.deposedAt = to.id === leader ? undefined : (forwarded.deposedAt ?? now);
      if (responder.deadline < now) {
        this.#close(number);
        responder.reply(timeoutOutcome(forwarded.request, true));
      } else if (forwarded.deposedAt !== undefined && now - forwarded.deposedAt >= this.#deposedTimeoutMs)
        this.#failAsLost(number, `${to.id} at ${to.address} no longer leads, and has not answered`);
    }
    this.#sendWaiting();
    for (const responder of this.#inbound) if (responder.deadline < now) this.#inbound.delete(responder);
  }
}
