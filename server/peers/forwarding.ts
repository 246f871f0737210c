import { TransientMap } from '../../src/collections/transient-map.ts';
import type { Clock } from '../../src/ports/clock.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import { failure, UNKNOWN_OUTCOME } from '../../src/wire/errors.ts';
import { isMutating, isOfKind, type Request } from '../../src/wire/ops.ts';
import { failed, type Outcome, outcomeOfError } from '../../src/wire/reply.ts';
import { checkRequest } from '../../src/wire/request.ts';
import { ABANDONED_CALL_BYTES } from '../memory/flow-control.ts';
import { HEAP_FULL_OF_REQUESTS, HeapGuard } from '../memory/heap-guard.ts';
import { valueBytes } from '../memory/sizes.ts';
import type { RaftService } from '../net/raft-service.ts';
import { workKindOf } from '../net/urgency.ts';
import { clientOriginOf, type Responder, timeoutOutcome, UNKNOWN_PIPELINE } from '../ports/requests.ts';
import type { Transport } from '../ports/transport.ts';
import { isLargerThan } from '../state/result-budget.ts';
import type { ForwardMessage } from './forward-messages.ts';

/** A definite failure: the request was not executed. */
function leaderUnreachable({ id, address }: NodeAddress): Outcome {
  const message = `${id} at ${address} is the leader, but cannot be reached from this node; try again, or use another node`;
  return failed(failure('NO_LEADER', message));
}

/** A copy that is not forwarded again. `{ ...request, forward: false }` would get a new hidden class each time. */
function withoutForwarding(request: Request): Record<string, unknown> {
  const copy = { forward: false, ...request };
  copy.forward = false;
  return copy;
}

function ticketOf(node: string, number: number): string {
  return `${node} ${number}`;
}

/** Undefined if another node issued the ticket. */
function numberOfTicket(node: string, ticket: string): number | undefined {
  const number = Number(ticket.slice(node.length + 1));
  return ticket === ticketOf(node, number) ? number : undefined;
}

const DEPOSED_LEADER_TIMEOUT_MS = 1_000;
/**
 * A former leader counts as silent once it has sent nothing for this fraction of `deposedTimeoutMs`. A leader that
 * hands over its leadership in an orderly way is normally heard from sooner.
 */
const SILENCE_RATIO = 1 / 4;
/**
 * The forwarding window also limits the number of requests in flight, since the leader needs about 1 KiB for even the
 * smallest request. The leader's heap is probably as large as this node's. So the window allows one request for this
 * many bytes of this node's heap, and at least `MIN_WINDOW_REQUESTS`.
 */
const HEAP_BYTES_PER_WINDOW_REQUEST = 16_384;
const MIN_WINDOW_REQUESTS = 4_096;
/** Up to this many pending requests from other nodes are admitted without checking for room on the heap. */
const ALWAYS_FITTING_REQUESTS = 1_024;

/** Executes the requests that other nodes forward, and estimates the replies to those that this node forwards. */
export type ForwardedService = Pick<RaftService, 'stage' | 'execute' | 'estimateReply'>;

/** What the leader is told about a forwarded write. `Forward` explains each field. */
export interface WriteTerms {
  /** 0 before stage 4, and for a request that is not a write. */
  readonly term: number;
  readonly overtakes?: boolean;
  readonly pipeline?: number | undefined;
  readonly takesLargeResult?: boolean;
}

interface ForwardedRequest {
  readonly to: NodeAddress;
  readonly request: Request;
  readonly responder: Responder;
  readonly terms: WriteTerms;
  /** When this node noticed that the target is no longer the leader. */
  deposedAt: number | undefined;
  /** When the target first reconnected to this node after the request was sent (see `onPeerAccepted`). */
  reconnectedAt: number | undefined;
  /** The size of the request and its estimated reply, while it counts against the window. */
  bytes: number;
}

/** A write that was sent to a former leader, which has fallen silent. */
export interface StrandedRequest {
  readonly formerLeader: string;
  readonly responder: Responder;
  /**
   * Stops tracking the write, so the caller must now reply to the client. A late reply of the former leader is ignored.
   */
  withdraw(): void;
}

/**
 * Forwards requests to the leader, so that clients can use any node. If the reply to a write is lost, the client gets
 * an indefinite failure, since the write may have been applied.
 */
export class RequestForwarder {
  readonly #transport: Transport<ForwardMessage>;
  readonly #service: ForwardedService;
  readonly #clock: Clock;
  readonly #pending = new TransientMap<ForwardedRequest>();
  /** The numbers of the pending requests that have not been sent yet, in order. */
  readonly #unsent = new Set<number>();
  #inFlightBytes = 0;
  /** Requests from other nodes that this node has yet to reply to. */
  readonly #inboundRequests = new TransientMap<Responder>();
  /** When each peer last sent a message of any kind. */
  readonly #heardAt = new Map<string, number>();
  readonly #heapGuard: HeapGuard;
  readonly #deposedTimeoutMs: number;
  /** The minimum size that a request is charged against the forwarding window. */
  readonly #minRequestBytes: number;
  #lastRequestNumber: number;

  /**
   * `firstNumber` is random, so that a reply to a request from before a restart matches no current request.
   * `deposedTimeoutMs` bounds the wait for a former leader's reply. A reachable node replies immediately, but a
   * partitioned node may never receive the request, although the connection looks open.
   */
  constructor(
    transport: Transport<ForwardMessage>,
    service: ForwardedService,
    clock: Clock,
    firstNumber: number,
    deposedTimeoutMs = DEPOSED_LEADER_TIMEOUT_MS,
    heapBytes = Number.POSITIVE_INFINITY,
  ) {
    this.#minRequestBytes = Math.floor(
      THRESHOLDS.forwardWindowBytes /
        Math.max(MIN_WINDOW_REQUESTS, heapBytes / HEAP_BYTES_PER_WINDOW_REQUEST),
    );
    this.#deposedTimeoutMs = deposedTimeoutMs;
    this.#transport = transport;
    this.#service = service;
    this.#clock = clock;
    this.#heapGuard = new HeapGuard(heapBytes, () => this.#inboundRequests.size > ALWAYS_FITTING_REQUESTS);
    this.#lastRequestNumber = firstNumber;
  }

  forward(request: Request, responder: Responder, to: NodeAddress, terms: WriteTerms = { term: 0 }): void {
    this.#lastRequestNumber += 1;
    const forwarded = {
      to,
      request,
      responder,
      terms,
      deposedAt: undefined,
      reconnectedAt: undefined,
      bytes: 0,
    };
    this.#pending.set(this.#lastRequestNumber, forwarded);
    if (!terms.overtakes && (this.#unsent.size > 0 || this.#isWindowFull))
      this.#unsent.add(this.#lastRequestNumber);
    else if (!this.#send(this.#lastRequestNumber, forwarded))
      this.#removePending(this.#lastRequestNumber)?.responder.reply(leaderUnreachable(to));
  }

  get #isWindowFull(): boolean {
    return this.#inFlightBytes >= THRESHOLDS.forwardWindowBytes;
  }

  /** Returns false if the transport dropped the request. */
  #send(number: number, forwarded: ForwardedRequest): boolean {
    const { to, request, responder } = forwarded;
    const timeoutMs = responder.deadline - this.#clock.now();
    forwarded.bytes = Math.max(
      this.#minRequestBytes,
      valueBytes(request) + this.#service.estimateReply(request),
    );
    this.#inFlightBytes += forwarded.bytes;
    const { id, ...requestWithoutId } = request;
    const { login, certificateName } = responder;
    const { term, overtakes, pipeline, takesLargeResult } = forwarded.terms;
    return this.#transport.send(to.id, {
      type: 'forward',
      number,
      timeoutMs,
      request: requestWithoutId as Request,
      term,
      login,
      certificateName,
      pipeline,
      largeResult: takesLargeResult || undefined,
      overtakes: overtakes || undefined,
    });
  }

  /** Sends queued requests while they fit within `THRESHOLDS.forwardWindowBytes`. */
  #sendWaiting(): void {
    if (this.#unsent.size === 0) return;
    for (const number of this.#unsent) {
      const forwarded = this.#pending.get(number);
      if (forwarded === undefined || this.#isWindowFull) return;
      if (!this.#send(number, forwarded)) break;
      this.#unsent.delete(number);
    }
    // After a failed send, fail all queued requests too, so that none overtakes a retry of the failed request.
    const rejected = [...this.#unsent].flatMap(number => this.#removePending(number) ?? []);
    for (const { to, responder } of rejected) responder.reply(leaderUnreachable(to));
  }

  /** Removes a pending request and returns it. */
  #removePending(number: number): ForwardedRequest | undefined {
    const forwarded = this.#pending.get(number);
    this.#pending.delete(number);
    this.#unsent.delete(number);
    this.#inFlightBytes -= forwarded?.bytes ?? 0;
    return forwarded;
  }

  /**
   * Replies to a forwarded write that this node, `selfId`, has just applied. Every node computes the same outcome, so a
   * large one need not cross the network, where it would delay entries.
   */
  onApplied(selfId: string, ticket: string, outcome: Outcome): void {
    const number = numberOfTicket(selfId, ticket);
    if (number === undefined) return;
    this.#removePending(number)?.responder.reply(outcome);
    this.#sendWaiting();
  }

  /** Whether `onApplied` will reply to a client. */
  awaits(selfId: string, ticket: string): boolean {
    const number = numberOfTicket(selfId, ticket);
    return number !== undefined && this.#pending.get(number) !== undefined;
  }

  step(from: string, message: ForwardMessage): void {
    const { number } = message;
    if (message.type === 'forwarded') {
      this.#removePending(number)?.responder.reply(message.outcome);
      this.#sendWaiting();
      return;
    }
    const { request, timeoutMs, term = 0, login, certificateName } = message;
    const ticket = message.largeResult === true ? ticketOf(from, number) : undefined;
    const reply = (outcome: Outcome) => {
      this.#inboundRequests.delete(inboundId);
      if (ticket !== undefined && outcome.ok && isLargerThan(outcome, THRESHOLDS.sentResultCharacters))
        return;
      this.#transport.send(from, { type: 'forwarded', number, op: request.op, outcome });
    };
    const responder: Responder = {
      deadline: this.#clock.now() + timeoutMs,
      origin: {
        is: 'peer',
        term,
        ticket,
        isOrdered: message.overtakes !== true,
        pipeline: message.pipeline ?? UNKNOWN_PIPELINE,
      },
      login,
      certificateName,
      reply,
    };
    const inboundId = this.#inboundRequests.add(responder);
    try {
      // The sender has validated the request too, but a single invalid entry in the log would stop every node.
      const checked = checkRequest(withoutForwarding(request), this.#service.stage);
      if (this.#heapGuard.admit(workKindOf(checked))) this.#service.execute(checked, responder);
      else reply(failed(HEAP_FULL_OF_REQUESTS));
    } catch (error) {
      reply(outcomeOfError(error));
    }
  }

  get hasPendingReplies(): boolean {
    const now = this.#clock.now();
    for (const { deadline } of this.#inboundRequests.values()) if (deadline > now) return true;
    return false;
  }

  /**
   * Fails the requests that were forwarded over a broken link. Their outcome is unknown, unless `wasUp` is false:
   * then the link was never open, and they were never sent.
   */
  onLinkDown(to: string, wasUp: boolean): void {
    for (const [number, { to: node, responder }] of this.#pending) {
      if (node.id !== to) continue;
      if (wasUp)
        this.#failAsLost(number, `the connection to ${to} at ${node.address} was lost before it replied`);
      else {
        this.#removePending(number);
        responder.reply(leaderUnreachable(node));
      }
    }
  }

  /**
   * Called when a peer has opened a new connection to this node. Requests travel on this node's connection to the peer,
   * but replies travel on the peer's connection to this node. So replies may have been lost although no link went down
   * here. A reply that was not lost arrives soon, so `sweep` fails the requests that have no reply after
   * `deposedTimeoutMs`.
   */
  onPeerAccepted(peer: string): void {
    for (const [number, forwarded] of this.#pending)
      if (forwarded.to.id === peer && !this.#unsent.has(number))
        forwarded.reconnectedAt ??= this.#clock.now();
  }

  onHeardFrom(peer: string): void {
    this.#heardAt.set(peer, this.#clock.now());
  }

  /**
   * Keeps silent former leaders from holding up the requests for `leader`: the writes that were sent to them no longer count
   * against the window, and those still queued for them are rejected. Returns the sent writes, in order.
   */
  bypassSilentLeaders(leader: string): StrandedRequest[] {
    const silentSince = this.#clock.now() - this.#deposedTimeoutMs * SILENCE_RATIO;
    const stranded: StrandedRequest[] = [];
    const rejected: ForwardedRequest[] = [];
    for (const [number, forwarded] of this.#pending) {
      const { to, request, responder } = forwarded;
      // Skip requests that are not writes. For example, `hold-level` is also sent to followers, and it is normal not to
      // hear from a follower.
      if (to.id === leader || !isOfKind(request, 'change')) continue;
      if ((this.#heardAt.get(to.id) ?? silentSince) > silentSince) continue;
      if (this.#unsent.has(number)) {
        this.#removePending(number);
        rejected.push(forwarded);
      } else {
        this.#inFlightBytes -= forwarded.bytes;
        forwarded.bytes = 0;
        stranded.push({ formerLeader: to.id, responder, withdraw: () => void this.#removePending(number) });
      }
    }
    for (const { to, responder } of rejected) responder.reply(leaderUnreachable(to));
    this.#sendWaiting();
    return stranded;
  }

  /** Fails all pending requests. */
  shutDown(): void {
    for (const [number, { to }] of this.#pending)
      this.#failAsLost(number, `this node shut down before ${to.id} replied`);
  }

  #failAsLost(number: number, reason: string): void {
    const forwarded = this.#removePending(number);
    if (forwarded === undefined) return;
    const isWrite = isMutating(forwarded.request.op);
    const hint = isWrite ? UNKNOWN_OUTCOME : 'try again';
    forwarded.responder.reply(failed(failure('LEADER_LOST', `${reason}; ${hint}`, { definite: !isWrite })));
  }

  /**
   * Drops queued requests whose clients have disconnected or cancelled them, since no memory budget covers those any
   * more. The first of them are still sent, up to the size of one forwarding window.
   */
  #dropAbandoned(): void {
    let keptBytes = 0;
    for (const number of this.#unsent) {
      const { request, responder } = this.#pending.get(number) as ForwardedRequest;
      if (clientOriginOf(responder)?.isAbandoned !== true) continue;
      if (keptBytes < THRESHOLDS.forwardWindowBytes) keptBytes += ABANDONED_CALL_BYTES + valueBytes(request);
      else this.#removePending(number)?.responder.reply(timeoutOutcome(request, false));
    }
  }

  /** Fails requests that are past their deadline, or whose target was deposed or has reconnected, and has not replied. */
  sweep(leader: string | null): void {
    const now = this.#clock.now();
    const isOverdue = (since: number | undefined) =>
      since !== undefined && now - since >= this.#deposedTimeoutMs;
    for (const [number, forwarded] of this.#pending) {
      const { to, responder } = forwarded;
      forwarded.deposedAt = to.id === leader ? undefined : (forwarded.deposedAt ?? now);
      if (responder.deadline < now) {
        this.#removePending(number);
        responder.reply(timeoutOutcome(forwarded.request, true));
      } else if (isOverdue(forwarded.deposedAt))
        this.#failAsLost(number, `${to.id} at ${to.address} is no longer the leader, and has not replied`);
      else if (isOverdue(forwarded.reconnectedAt))
        this.#failAsLost(
          number,
          `the connection from ${to.id} at ${to.address} was lost before its reply arrived`,
        );
    }
    this.#dropAbandoned();
    this.#sendWaiting();
    for (const [id, { deadline }] of this.#inboundRequests)
      if (deadline < now) this.#inboundRequests.delete(id);
  }
}
