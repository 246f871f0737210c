import type { Clock } from '../ports/clock.ts';
import { type Responder, type Service, timedOut } from '../ports/requests.ts';
import type { Transport } from '../ports/transport.ts';
import type { NodeAddress } from '../wire/address.ts';
import { failure, UNKNOWN_OUTCOME } from '../wire/errors.ts';
import { mayChange, type OpName, type Request } from '../wire/ops.ts';
import { failed, type Outcome, outcomeOf } from '../wire/reply.ts';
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
  const { type, number, patience, request, outcome, term = 0, login = 0, who = '' } = message;
  if (!Number.isSafeInteger(number) || !Number.isSafeInteger(login) || typeof who !== 'string') return false;
  if (type === 'forward') return Number.isFinite(patience) && Number.isSafeInteger(term) && isObject(request);
  return type === 'forwarded' && isObject(outcome) && 'ok' in outcome && typeof outcome.ok === 'boolean';
}

function isObject(input: unknown): input is object {
  return typeof input === 'object' && input !== null && !Array.isArray(input);
}

/** The answer to a request that was certainly not carried out. */
function unreachable({ id, address }: NodeAddress): Outcome {
  const words = `${id} at ${address} leads, but cannot be reached from this node; try again, or ask another node`;
  return failed(failure('NO_LEADER', words));
}

/** The default of `deposedTimeout`. */
const DEPOSED_TIMEOUT = 1_000;
/**
 * Further requests wait while answers of about this many bytes are outstanding. The leader cannot hold back an answer,
 * and large ones share its connection with the heartbeats.
 */
const MAX_OUTSTANDING_BYTES = 4_194_304;

interface Forwarded {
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
export class Forwarding {
  readonly #transport: Transport<ForwardMessage>;
  readonly #service: Service;
  readonly #clock: Clock;
  readonly #open = new Map<number, Forwarded>();
  /** The terms of the open requests that wait to be sent, by their numbers, in order. */
  readonly #unsent = new Map<number, number>();
  #outstandingBytes = 0;
  /** Requests of other nodes that this node has not answered yet. */
  readonly #owed = new Set<Responder>();
  readonly #deposedTimeout: number;
  #number: number;

  /**
   * `firstNumber`: a random number, so that an answer to a request from before a restart matches no current request.
   * `deposedTimeout`: milliseconds to wait for the answer of a node that no longer leads. If that node can be reached,
   * it answers at once. If it was cut off, it may never get the request, although the connection looks open.
   */
  constructor(
    transport: Transport<ForwardMessage>,
    service: Service,
    clock: Clock,
    firstNumber: number,
    deposedTimeout = DEPOSED_TIMEOUT,
  ) {
    this.#deposedTimeout = deposedTimeout;
    this.#transport = transport;
    this.#service = service;
    this.#clock = clock;
    this.#number = firstNumber;
  }

  /** `term`: the term in which that node leads, from stage 4 on. */
  forward(request: Request, responder: Responder, to: NodeAddress, term = 0): void {
    this.#number += 1;
    const forwarded = { to, request, responder, deposedAt: undefined, replyBytes: 0 };
    this.#open.set(this.#number, forwarded);
    if (this.#unsent.size > 0 || this.#outstandingBytes >= MAX_OUTSTANDING_BYTES)
      this.#unsent.set(this.#number, term);
    else if (!this.#send(this.#number, forwarded, term))
      this.#close(this.#number)?.responder.answer(unreachable(to));
  }

  /** False if the request could not be sent. */
  #send(number: number, forwarded: Forwarded, term: number): boolean {
    const { to, request, responder } = forwarded;
    const patience = responder.deadline - this.#clock.now();
    forwarded.replyBytes = this.#service.estimateReply?.(request) ?? 0;
    this.#outstandingBytes += forwarded.replyBytes;
    const { id, ...asked } = request;
    const { login, who } = responder;
    const message = {
      type: 'forward',
      number,
      patience,
      request: asked as Request,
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
      const forwarded = this.#open.get(number);
      if (forwarded === undefined || this.#outstandingBytes >= MAX_OUTSTANDING_BYTES) return;
      if (!this.#send(number, forwarded, term)) break;
      this.#unsent.delete(number);
    }
    // A request that could not be sent may be retried, and later ones must not overtake it.
    const rejected = [...this.#unsent.keys()].flatMap(number => this.#close(number) ?? []);
    for (const { to, responder } of rejected) responder.answer(unreachable(to));
  }

  /** Removes an open request, and returns it. */
  #close(number: number): Forwarded | undefined {
    const forwarded = this.#open.get(number);
    this.#open.delete(number);
    this.#unsent.delete(number);
    this.#outstandingBytes -= forwarded?.replyBytes ?? 0;
    return forwarded;
  }

  step(from: string, message: ForwardMessage): void {
    const { number } = message;
    if (message.type === 'forwarded') {
      this.#close(number)?.responder.answer(message.outcome);
      this.#sendWaiting();
      return;
    }
    const { request, patience, term = 0, login, who } = message;
    const answer = (outcome: Outcome) => {
      this.#owed.delete(responder);
      this.#transport.send(from, { type: 'forwarded', number, op: request.op, outcome });
    };
    // A node of an earlier version sends no term.
    const responder: Responder = {
      deadline: this.#clock.now() + patience,
      term: term === 0 ? undefined : term,
      login,
      who,
      answer,
    };
    this.#owed.add(responder);
    try {
      // The other node has checked the request, too. It is checked again, since one invalid change in the log would
      // stop every node.
      const checked = checkRequest({ ...request, forward: false }, this.#service.stage);
      this.#service.execute(checked, responder);
    } catch (error) {
      answer(outcomeOf(error));
    }
  }

  /** True while another node waits for an answer from this one. */
  get hasPendingAnswers(): boolean {
    const now = this.#clock.now();
    for (const { deadline } of this.#owed) if (deadline > now) return true;
    return false;
  }

  /**
   * The connection to a node broke. The answers to the requests that were forwarded there are lost, whether these were
   * carried out or not. If `wasUp` is false, the connection was never open, and the requests have not left.
   */
  linkDown(to: string, wasUp: boolean): void {
    for (const [number, { to: node, responder }] of this.#open) {
      if (node.id !== to) continue;
      if (wasUp) {
        this.#lose(number, `the connection to ${node.id} at ${node.address} broke before its answer came`);
      } else {
        this.#close(number);
        responder.answer(unreachable(node));
      }
    }
  }

  /** Answers all forwarded requests that are still pending. */
  shutDown(): void {
    for (const [number, { to }] of this.#open)
      this.#lose(number, `this node shut down before the answer of ${to.id} came`);
  }

  #lose(number: number, why: string): void {
    const lost = this.#close(number);
    if (lost === undefined) return;
    const isChange = mayChange(lost.request.op);
    const advice = isChange ? UNKNOWN_OUTCOME : 'try again';
    lost.responder.answer(failed(failure('LEADER_LOST', `${why}; ${advice}`, { definite: !isChange })));
  }

  /** Ends forwarded requests whose deadline has passed, or whose node no longer leads and does not answer. */
  sweep(leader: string | null): void {
    const now = this.#clock.now();
    for (const [number, forwarded] of this.#open) {
      const { to, responder } = forwarded;
      forwarded.deposedAt = to.id === leader ? undefined : (forwarded.deposedAt ?? now);
      if (responder.deadline < now) {
        this.#close(number);
        responder.answer(timedOut(forwarded.request, true));
      } else if (forwarded.deposedAt !== undefined && now - forwarded.deposedAt >= this.#deposedTimeout)
        this.#lose(number, `${to.id} at ${to.address} no longer leads, and has not answered`);
    }
    this.#sendWaiting();
    for (const responder of this.#owed) if (responder.deadline < now) this.#owed.delete(responder);
  }
}
