import type { Request } from '../../src/wire/ops.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { type Ledger, markCondition, markOf } from '../checks/ledger.ts';
import { violated } from '../checks/violation.ts';
import type { SimConnection } from '../network/sim-connection.ts';
import { MS } from '../world/event-loop.ts';
import type { SimNode } from '../world/sim-node.ts';
import type { ClientContext } from './attempt.ts';

const ONE_WAY_DELAY_US = 200;
/** How long a follower may wait to catch up with the revisions that its client has seen. */
const MAX_FOLLOWER_LAG_MS = 1_500;
/** The client disconnects if a reply takes longer than this. */
const REPLY_TIMEOUT_MS = 6_000;

export interface OrderedOptions extends ClientContext {
  readonly name: string;
  readonly ledger: Ledger;
}

export interface SessionStamp {
  readonly session: number;
  readonly seq: number;
}

interface PendingRequest {
  readonly request: Request;
  readonly minRev: number;
  readonly sentAt: number;
  readonly onReply: (outcome: Outcome) => void;
}

/** A connection for requests without ids. They must take effect in the order in which they are sent. */
export class OrderedConnection {
  readonly #options: OrderedOptions;
  readonly #node: SimNode;
  readonly #incarnation: number;
  readonly #connection: SimConnection | undefined;
  readonly #pending: PendingRequest[] = [];
  /** The marks of this connection's writes, in send order. */
  readonly #marks: string[] = [];
  #highestSeenRev = 0;

  constructor(options: OrderedOptions, node: SimNode) {
    this.#options = options;
    this.#node = node;
    this.#incarnation = node.incarnation;
    this.#connection = node.connect(outcome => this.#onReply(outcome));
  }

  get isOpen(): boolean {
    const { now } = this.#options.timeline;
    const isStuck = now - (this.#pending[0]?.sentAt ?? now) > REPLY_TIMEOUT_MS * MS;
    const isSameProcess = this.#node.incarnation === this.#incarnation && this.#node.isRunning;
    return this.#connection !== undefined && isSameProcess && !isStuck;
  }

  get pendingCount(): number {
    return this.#pending.length;
  }

  set(key: string, value: string, onReply?: (outcome: Outcome) => void, stamp?: SessionStamp): void {
    const condition = markCondition(`${this.#options.name}#${this.#marks.length + 1}`);
    const request = { op: 'set', key, value, if: [condition], ...stamp } satisfies Request;
    this.#marks.push(markOf(request) as string);
    this.send(request, onReply);
  }

  send(request: Request, onReply: (outcome: Outcome) => void = () => {}): void {
    const { timeline, replyChecker } = this.#options;
    this.#pending.push({ request, minRev: replyChecker.minRev, sentAt: timeline.now, onReply });
    timeline.after(ONE_WAY_DELAY_US, () => {
      if (this.#node.incarnation === this.#incarnation)
        this.#node.runIoCallback(() => this.#connection?.receive(request));
    });
  }

  #onReply(outcome: Outcome): void {
    const { timeline, replyChecker, guard, trace } = this.#options;
    const pending = this.#pending.shift();
    if (pending === undefined) return;
    const { request, minRev, sentAt, onReply } = pending;
    trace(
      () => `${this.#node.id} replies to ${this.#options.name} ${request.op}: ${JSON.stringify(outcome)}`,
    );
    guard(() => {
      const rev = replyChecker.checkReply(this.#node.id, request, outcome, minRev, sentAt);
      if (outcome.ok && timeline.now - sentAt < MAX_FOLLOWER_LAG_MS * MS)
        this.#checkRev(request, outcome.rev);
      if (outcome.ok) this.#highestSeenRev = Math.max(this.#highestSeenRev, outcome.rev);
      timeline.after(ONE_WAY_DELAY_US, () => {
        replyChecker.markSeen(rev);
        onReply(outcome);
      });
    });
  }

  #checkRev({ op }: Request, rev: number): void {
    if (rev >= this.#highestSeenRev) return;
    violated(
      ORDERING_PROPERTY,
      `${this.#node.id} replies to ${op} at revision ${rev}, after a reply at ${this.#highestSeenRev}`,
    );
  }

  /** Checks that no write overtook an earlier one in the log. */
  check(): void {
    let last = 0;
    for (const mark of this.#marks) {
      const { index = last } = this.#options.ledger.firstCommitOf(mark) ?? {};
      if (index < last)
        violated(ORDERING_PROPERTY, `${mark} is entry ${index}, and one sent before it entry ${last}`);
      last = index;
    }
  }

  close(): void {
    this.#connection?.close();
  }
}

export const ORDERING_PROPERTY = 'requests without ids on one connection take effect in order';

/** A client that pipelines requests without ids on one connection, mostly writes to one key. */
export class OrderedClient {
  readonly #options: OrderedOptions;
  readonly #connections: OrderedConnection[] = [];
  #isStopped = false;
  #count = 0;

  constructor(options: OrderedOptions) {
    this.#options = options;
    this.#scheduleNext();
  }

  stop(): void {
    this.#isStopped = true;
  }

  abandonPending(): void {
    for (const connection of this.#connections) connection.close();
  }

  check(): void {
    for (const connection of this.#connections) connection.check();
  }

  #scheduleNext(): void {
    const { timeline, rng } = this.#options;
    timeline.after(rng.exponential(100 * MS), () => {
      if (this.#isStopped) return;
      const connection = this.#pickConnection();
      for (let remaining = rng.between(1, 5); remaining > 0 && connection.pendingCount < 20; remaining -= 1)
        this.#send(connection);
      this.#scheduleNext();
    });
  }

  #pickConnection(): OrderedConnection {
    const { rng, nodes, name } = this.#options;
    const last = this.#connections.at(-1);
    if (last?.isOpen && !rng.chance(0.01)) return last;
    last?.close();
    const options = { ...this.#options, name: `${name}.${this.#connections.length}` };
    const next = new OrderedConnection(options, rng.pick(nodes));
    this.#connections.push(next);
    return next;
  }

  #send(connection: OrderedConnection): void {
    const { rng, name } = this.#options;
    const key = `/ordered/${name}`;
    const roll = rng.next();
    if (roll < 0.8) {
      this.#count += 1;
      connection.set(key, `${this.#count}`);
    } else if (roll < 0.86) connection.send({ op: 'get', key });
    else if (roll < 0.92) connection.send({ op: 'get', key, read: 'stale' });
    else if (roll < 0.97) connection.send({ op: 'ping' });
    else if (roll < 0.995) connection.send({ op: 'snapshot' });
    else connection.send({ op: 'transfer-leader' });
  }
}
