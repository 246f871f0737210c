import { OWNER_LOGIN } from '../../server/state/access.ts';
import type { Request } from '../../src/wire/ops.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { markOf } from '../checks/ledger.ts';
import { checkCurrentRead } from '../checks/read-checks.ts';
import type { ReplyChecker } from '../checks/reply-checker.ts';
import type { Rng } from '../core/rng.ts';
import type { Timeline } from '../core/timeline.ts';
import type { Model } from '../model/model.ts';
import { MS } from '../world/event-loop.ts';
import type { SimNode } from '../world/sim-node.ts';

export interface ClientContext {
  readonly timeline: Timeline;
  readonly rng: Rng;
  readonly nodes: readonly SimNode[];
  /** The nodes that single requests are sent to. */
  readonly targets: () => readonly SimNode[];
  readonly model: Model;
  readonly replyChecker: ReplyChecker;
  /** Whether a node has applied every committed entry, so that it has the state of the model. */
  readonly isCurrent: (node: SimNode) => boolean;
  /** Runs checks, and records a violation instead of throwing it. */
  readonly guard: (checks: () => void) => void;
  readonly trace: (text: () => string) => void;
  /** Lets clients use the next version's new operation during a rolling upgrade. */
  readonly rewriteRequest: (request: Request) => Request;
}

/** How an attempt ended: `answered`, `lost` (the outcome is unknown), or `refused` (the node was down). */
export type AttemptResult =
  | { readonly kind: 'answered'; readonly outcome: Outcome }
  | { readonly kind: 'lost' | 'refused'; readonly outcome?: undefined };

/** One attempt of a request: its delivery to a node, and the delivery of the reply. */
export class Attempt {
  readonly #context: ClientContext;
  readonly #request: Request;
  readonly #node: SimNode;
  readonly #isAimed: boolean;
  readonly #minRev: number;
  readonly #sentAt: number;
  readonly #onResult: (result: AttemptResult) => void;
  #isFinished = false;

  constructor(
    context: ClientContext,
    request: Request,
    minRev: number,
    onResult: (result: AttemptResult) => void,
    aimedAt?: SimNode,
  ) {
    this.#context = context;
    this.#request = request;
    this.#node = aimedAt ?? context.rng.pick(context.targets());
    this.#isAimed = aimedAt !== undefined;
    this.#minRev = minRev;
    this.#sentAt = context.timeline.now;
    this.#onResult = onResult;
  }

  send(login: number | undefined): void {
    const { timeline, rng } = this.#context;
    const timeoutMs = (this.#request.timeout ?? 5_000) + 1_000;
    timeline.after(timeoutMs * MS, () => this.giveUp());
    timeline.after(this.#isAimed ? 0 : 100 + rng.exponential(300), () => {
      if (!this.#node.isRunning) {
        this.#finish({ kind: 'refused' });
        return;
      }
      const { incarnation } = this.#node;
      const request = this.#context.rewriteRequest(this.#request);
      this.#node.request(request, outcome => this.#onReply(outcome, login), undefined, login);
      this.#pollForCrash(incarnation);
    });
  }

  giveUp(): void {
    this.#finish({ kind: 'lost' });
  }

  /** A crash closes the node's connections. The client notices a little later. */
  #pollForCrash(incarnation: number): void {
    const { timeline, rng } = this.#context;
    timeline.after(200 * MS + rng.exponential(100 * MS), () => {
      if (this.#isFinished) return;
      if (this.#node.incarnation !== incarnation || !this.#node.isRunning) this.giveUp();
      else this.#pollForCrash(incarnation);
    });
  }

  #onReply(outcome: Outcome, login = OWNER_LOGIN): void {
    const { timeline, rng, model, replyChecker, isCurrent, guard, trace } = this.#context;
    let rev = 0;
    guard(() => {
      rev = replyChecker.checkReply(this.#node.id, this.#request, outcome, this.#minRev, this.#sentAt);
      if (outcome.ok && outcome.rev === model.rev && isCurrent(this.#node))
        checkCurrentRead(model, this.#request, login, outcome);
    });
    trace(() => `${this.#node.id} replies to ${describeRequest(this.#request)}: ${describeOutcome(outcome)}`);
    if (rng.chance(0.005)) return; // the connection breaks, and the reply is lost
    timeline.after(100 + rng.exponential(300), () => {
      if (!this.#isFinished) replyChecker.markSeen(rev);
      this.#finish({ kind: 'answered', outcome });
    });
  }

  #finish(result: AttemptResult): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#onResult(result);
  }
}

interface SendOptions {
  readonly minRev?: number;
  /** Without a login, the request has all permissions. */
  readonly login?: number | undefined;
  /** The request reaches this node at once. By default, it travels to a random one. */
  readonly aimedAt?: SimNode | undefined;
}

/** Schedules a client's requests, each to a random node, and tracks the pending ones. */
export class RequestSender {
  readonly #context: ClientContext;
  readonly #pending = new Set<Attempt>();
  isStopped = false;

  constructor(context: ClientContext) {
    this.#context = context;
  }

  get size(): number {
    return this.#pending.size;
  }

  /** Calls `action` until the client is stopped, with random pauses in between. */
  repeat(meanPauseUs: number, action: () => void): void {
    const { timeline, rng } = this.#context;
    timeline.after(rng.exponential(meanPauseUs), () => {
      if (this.isStopped) return;
      action();
      this.repeat(meanPauseUs, action);
    });
  }

  /** Sends one attempt. */
  send(request: Request, onResult: (result: AttemptResult) => void, options: SendOptions = {}): void {
    const { minRev = this.#context.replyChecker.minRev, login, aimedAt } = options;
    const attempt = new Attempt(
      this.#context,
      request,
      minRev,
      result => {
        this.#pending.delete(attempt);
        onResult(result);
      },
      aimedAt,
    );
    this.#pending.add(attempt);
    attempt.send(login);
  }

  /** Stops sending new requests. Pending requests still complete. */
  stop(): void {
    this.isStopped = true;
  }

  /** Abandons the pending requests. Their outcomes stay unknown. */
  abandonPending(): void {
    for (const attempt of [...this.#pending]) attempt.giveUp();
  }
}

function describeRequest(request: Request): string {
  const { op, key = '', lease = '' } = request as { op: string; key?: string; lease?: number };
  return `${op} ${key}${lease} (${markOf(request) ?? ''})`;
}

function describeOutcome(outcome: Outcome): string {
  if (!outcome.ok) return outcome.error.code;
  const { rev, mod, lease, session } = outcome;
  return JSON.stringify({ rev, mod, lease, session });
}
