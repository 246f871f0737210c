import { failure } from '../../../src/wire/errors.ts';
import { isMutating, type Request } from '../../../src/wire/ops.ts';
import { encodeReply, failed, type Outcome } from '../../../src/wire/reply.ts';
import type { Admission } from '../../memory/admission.ts';
import { stringBytes } from '../../memory/sizes.ts';
import {
  type Client,
  type ClientOrigin,
  type Identity,
  type Responder,
  routeOf,
  timeoutOutcome,
} from '../../ports/requests.ts';
import { encodeReplyLine, type ReplyLine } from '../reply-line.ts';

interface RequestSource extends Client {
  readonly identity?: Identity;
  readonly pipeline: Pipeline;
  logIn?(credentials: Pick<Identity, 'login'>): void;
  onReplied(pending: LineRequest, outcome: Outcome): void;
}

export class LineRequest implements Responder, ClientOrigin {
  readonly is = 'client';
  readonly client: RequestSource;
  /** Set if the request has no id. */
  readonly pipeline: Pipeline | undefined;
  readonly request: Request;
  /** The time at which the request times out, on the server's clock. */
  readonly deadline: number;
  readonly admission: Admission | undefined;
  login: number | undefined = undefined;
  certificateName: string | undefined = undefined;
  /** The reply line; undefined while the request is pending. */
  replyLine: ReplyLine | undefined = undefined;
  /** The connection calls this when it has sent the reply. */
  onSent: (() => void) | undefined = undefined;

  constructor(client: RequestSource, request: Request, deadline: number, admission?: Admission) {
    this.client = client;
    this.pipeline = request.id === undefined ? client.pipeline : undefined;
    this.request = request;
    this.admission = admission;
    this.deadline = deadline;
  }

  /** A request is its own origin, which saves an allocation. */
  get origin(): ClientOrigin {
    return this;
  }

  get identity(): Identity | undefined {
    return this.client.identity;
  }

  get isAbandoned(): boolean {
    return this.client.isClosed;
  }

  logIn(login: number): void {
    // Ignore a login whose request has already failed with a timeout.
    if (this.replyLine === undefined) this.client.logIn?.({ login });
  }

  /** Called periodically once the request has started. */
  timeOut(now: number): void {
    if (this.deadline <= now) this.reply(timeoutOutcome(this.request, true));
  }

  reply(outcome: Outcome, onSent?: () => void): void {
    if (this.replyLine !== undefined) return;
    this.pipeline?.observeRevision(outcome);
    this.replyLine = this.client.isClosed ? '' : this.#encodeReply(outcome);
    this.onSent = onSent;
    this.client.onReplied(this, outcome);
  }

  /** A reply can exceed the maximum string length. That must fail the request, not the node. */
  #encodeReply(outcome: Outcome): ReplyLine {
    const { id, op } = this.request;
    try {
      return encodeReplyLine(id, outcome);
    } catch (error) {
      const message = `the reply cannot be written as JSON (${(error as Error).message}); request less data at a time`;
      return encodeReply(id, failed(failure('TOO_LARGE', message, { definite: !isMutating(op) })));
    }
  }
}

/** A reply that waits for the replies before it. */
interface QueuedReply {
  readonly replyLine: string;
  onSent(): void;
}

/** Executes the requests of a pipeline, and sends their replies. */
export interface PipelineOwner {
  execute(pending: LineRequest): void;
  send(reply: ReplyLine): void;
}

/**
 * A connection's requests without an id. They take effect, and are replied to, in the order sent.
 *
 * Consecutive requests on the same route (see `routeOf`) run concurrently. Any other request is blocked until all
 * earlier ones have their replies.
 */
export class Pipeline {
  readonly #owner: PipelineOwner;
  /** Pending requests, and the replies that wait behind them, in the order of their request lines. */
  readonly #slots: (LineRequest | QueuedReply)[] = [];
  #route: ReturnType<typeof routeOf>;
  #blocked: LineRequest | undefined;
  #highestRev = 0;
  #queuedReplyBytes = 0;

  constructor(owner: PipelineOwner) {
    this.#owner = owner;
  }

  /** The highest revision in the replies so far. No later reply may show an earlier state. */
  get rev(): number {
    return this.#highestRev;
  }

  /** The number of started requests and queued replies. */
  get size(): number {
    return this.#slots.length;
  }

  /** The text of the replies from `enqueueReply` that have yet to be sent. */
  get queuedReplyBytes(): number {
    return this.#queuedReplyBytes;
  }

  /** The request that is waiting for earlier ones. No other may be added until it starts. */
  get blocked(): LineRequest | undefined {
    return this.#blocked;
  }

  /** Called periodically. Fails the requests whose deadline has passed. */
  timeOut(now: number): void {
    const blocked = this.#blocked;
    if (blocked !== undefined && blocked.deadline <= now)
      this.rejectBlocked(timeoutOutcome(blocked.request, false));
    for (const slot of [...this.#slots]) if (slot instanceof LineRequest) slot.timeOut(now);
  }

  add(pending: LineRequest): void {
    const route = routeOf(pending.request);
    if (this.#slots.length > 0 && (route === undefined || route !== this.#route)) this.#blocked = pending;
    else this.#start(pending, route);
  }

  #start(pending: LineRequest, route: ReturnType<typeof routeOf>): void {
    this.#route = route;
    this.#slots.push(pending);
    this.#owner.execute(pending);
  }

  /** Queues a reply that needs no execution, such as an error or the help text, behind all earlier replies. */
  enqueueReply(reply: string): void {
    const bytes = stringBytes(reply);
    this.#queuedReplyBytes += bytes;
    const onSent = (): void => {
      this.#queuedReplyBytes -= bytes;
    };
    this.#slots.push({ replyLine: reply, onSent });
    this.advance();
  }

  /** Replies to the blocked request without executing it. */
  rejectBlocked(outcome: Outcome): void {
    const blocked = this.#blocked;
    if (blocked === undefined) return;
    this.#blocked = undefined;
    this.#slots.push(blocked);
    blocked.reply(outcome);
  }

  dropBlocked(): void {
    this.#blocked = undefined;
  }

  observeRevision(outcome: Outcome): void {
    const rev = outcome.ok ? outcome.rev : Number(outcome.error.mod ?? 0);
    if (rev > this.#highestRev) this.#highestRev = rev;
  }

  /** Sends the replies that are ready, in order. Once the pipeline is empty, starts the blocked request. */
  advance(): void {
    for (let first = this.#slots[0]; first?.replyLine !== undefined; first = this.#slots[0]) {
      this.#slots.shift();
      this.#owner.send(first.replyLine);
      first.onSent?.();
    }
    const blocked = this.#blocked;
    if (blocked === undefined || this.#slots.length > 0) return;
    this.#blocked = undefined;
    this.#start(blocked, routeOf(blocked.request));
  }
}
