import { isDeepStrictEqual } from 'node:util';
import {
  type Client,
  type ClientListener,
  NATIVE_WATCH_TERMS,
  type Notification,
} from '../../server/ports/requests.ts';
import type { RequestOf } from '../../src/wire/ops.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import type { Ledger } from '../checks/ledger.ts';
import { violated } from '../checks/violation.ts';
import { compareStrings, type KeyChange, startsWithBytes } from '../model/keys.ts';
import { abbreviate } from '../model/replies.ts';
import { MS } from '../world/event-loop.ts';
import type { SimNode } from '../world/sim-node.ts';
import type { ClientContext } from './attempt.ts';

export interface SimWatcherOptions extends ClientContext {
  readonly name: string;
  readonly prefix: string;
  readonly ledger: Ledger;
}

interface WatchMessage {
  readonly rev?: number;
  readonly events?: readonly { readonly key: string }[];
  readonly progress?: boolean;
  readonly closed?: { readonly code: string; readonly resume?: number };
}

/** The idle time after which the watcher reconnects, and the mean time after which it reconnects anyway. */
const IDLE_TIMEOUT_MS = 7_000;
const MEAN_CONNECTION_LIFETIME_MS = 8_000;

/**
 * A client that watches a prefix, fails over between nodes, and always resumes after its last revision. It compares the
 * events with the ledger: it must receive each revision once, complete, in order, and only after the commit.
 */
export class SimWatcher {
  readonly #options: SimWatcherOptions;
  /** The last fully received revision; undefined before the watch has started, or if it must restart. */
  #lastRev: number | undefined;
  #connection: Connection | undefined;
  #candidateNodes: () => readonly SimNode[];
  /** Counters of events, failovers and restarts. */
  events = 0;
  resumed = 0;
  restarted = 0;

  constructor(options: SimWatcherOptions) {
    this.#options = options;
    this.#candidateNodes = () => options.nodes;
    this.#connectLater(100);
  }

  /** Whether the watcher has received all committed changes. */
  get isCaughtUp(): boolean {
    const { rev } = this.#options.ledger.model;
    return this.#lastRev !== undefined && this.#firstMissedRev(this.#lastRev, rev + 1) === undefined;
  }

  get description(): string {
    const target = this.#connection === undefined ? 'nowhere' : this.#connection.node.id;
    return `${this.#options.name} watches ${this.#options.prefix} at ${target}, received up to ${this.#lastRev ?? 'nothing'}`;
  }

  /**
   * Restricts the watcher to these nodes. A node that was removed while down cannot serve watches, and may not know
   * that.
   */
  restrictTo(members: () => readonly SimNode[]): void {
    this.#candidateNodes = members;
    const connection = this.#connection;
    if (connection !== undefined && !members().includes(connection.node)) this.#reconnect(connection);
  }

  #connectLater(meanDelayMs: number): void {
    const { timeline, rng } = this.#options;
    timeline.after(rng.exponential(meanDelayMs) * MS, () => this.#connect());
  }

  #connect(): void {
    const { rng, prefix, timeline } = this.#options;
    const node = rng.pick(this.#candidateNodes());
    const from = this.#lastRev === undefined ? {} : { from: this.#lastRev + 1 };
    const connection = new Connection(this.#options, node, {
      onPush: push => this.#onPush(connection, push),
      onOutcome: outcome => this.#onOutcome(connection, outcome),
    });
    this.#connection = connection;
    connection.send({ op: 'watch', prefix, prev: true, timeout: 3_000, ...from });
    timeline.after((1_000 + rng.exponential(MEAN_CONNECTION_LIFETIME_MS)) * MS, () =>
      this.#reconnect(connection),
    );
    this.#pollConnection(connection);
  }

  /** Fails over if the process has exited, or if the connection was idle for too long. */
  #pollConnection(connection: Connection): void {
    const { timeline, rng } = this.#options;
    timeline.after(200 * MS + rng.exponential(100 * MS), () => {
      if (this.#connection !== connection) return;
      if (connection.isBroken || timeline.now - connection.lastReceivedAt > IDLE_TIMEOUT_MS * MS)
        this.#reconnect(connection);
      else this.#pollConnection(connection);
    });
  }

  #reconnect(connection: Connection): void {
    if (this.#connection !== connection) return;
    this.#connection = undefined;
    connection.close();
    this.resumed += 1;
    this.#connectLater(100);
  }

  #onOutcome(connection: Connection, outcome: Outcome): void {
    if (this.#connection !== connection) return;
    this.#options.trace(() => `${this.#options.name} watches: ${JSON.stringify(outcome)}`);
    if (outcome.ok) {
      this.#lastRev ??= outcome.rev;
      return;
    }
    const { code } = outcome.error;
    if (code === 'FUTURE_REV') {
      violated('a watch resumes at any node', `${connection.node.id}: ${JSON.stringify(outcome.error)}`);
    }
    if (code === 'COMPACTED') this.#restart(Number(outcome.error.compacted));
    this.#reconnect(connection);
  }

  /** Restarts the watch after its history was compacted, like a client that re-reads all keys. */
  #restart(compacted: number): void {
    if (this.#lastRev !== undefined && this.#lastRev >= compacted) {
      violated(
        'a watch resumes at any node',
        `received up to ${this.#lastRev}, compacted up to ${compacted}`,
      );
    }
    this.#lastRev = undefined;
    this.restarted += 1;
  }

  #onPush(connection: Connection, { rev, events, closed }: WatchMessage): void {
    if (this.#connection !== connection) return;
    const { name } = this.#options;
    const lastRev = this.#lastRev ?? 0;
    if (closed !== undefined) {
      const { resume } = closed;
      const missed = resume === undefined ? undefined : this.#firstMissedRev(lastRev, resume);
      if (missed !== undefined)
        violated('a watch misses nothing', `${name} would resume from ${resume}, skipping ${missed}`);
      if (closed.code === 'COMPACTED') this.#lastRev = undefined;
      this.#reconnect(connection);
      return;
    }
    if (rev === undefined) return;
    if (events !== undefined) {
      if (rev <= lastRev) violated('a watch repeats nothing', `${name} received ${rev} after ${lastRev}`);
      const expected = this.#expectedEvents(rev);
      const actual = [...events].sort((a, b) => compareStrings(a.key, b.key));
      if (!isDeepStrictEqual(actual, expected)) {
        const message = `${name} received ${rev}: ${abbreviate(actual)}, not ${abbreviate(expected)}`;
        violated('a watch delivers each revision completely', message);
      }
      this.events += 1;
    }
    const missed = this.#firstMissedRev(lastRev, rev);
    if (missed !== undefined) violated('a watch misses nothing', `${name} received ${rev} but not ${missed}`);
    this.#lastRev = Math.max(lastRev, rev);
  }

  /** The first revision between `after` and `before` that changes a watched key. */
  #firstMissedRev(after: number, before: number): number | undefined {
    for (let rev = after + 1; rev < before; rev += 1) if (this.#expectedEvents(rev).length > 0) return rev;
    return undefined;
  }

  #expectedEvents(rev: number): object[] {
    const { ledger, prefix } = this.#options;
    return ledger.model.keys
      .changesOf(rev)
      .filter(({ key }) => startsWithBytes(key, prefix))
      .map(eventOf);
  }
}

/** The event for a change, in a watch with `prev`. */
function eventOf({ key, after, before }: KeyChange): object {
  const prev = before.value === null ? null : before;
  return after.value === null ? { type: 'remove', key, prev } : { type: 'set', key, ...after, prev };
}

interface ConnectionEvents {
  readonly onPush: (push: WatchMessage) => void;
  readonly onOutcome: (outcome: Outcome) => void;
}

class Connection implements Client {
  readonly watchTerms = NATIVE_WATCH_TERMS;
  readonly node: SimNode;
  lastReceivedAt: number;
  readonly #context: SimWatcherOptions;
  readonly #incarnation: number;
  readonly #events: ConnectionEvents;
  #listener: ClientListener | undefined;
  #isClosed = false;
  /** The number of messages in flight, and the arrival time of the last one. */
  #inFlightCount = 0;
  #lastArrival = 0;
  #isReadingPaused = false;

  constructor(context: SimWatcherOptions, node: SimNode, events: ConnectionEvents) {
    this.#context = context;
    this.node = node;
    this.#incarnation = node.incarnation;
    this.#events = events;
    this.lastReceivedAt = context.timeline.now;
    if (context.rng.chance(0.2)) this.#pauseReading();
  }

  /** Simulates a client that occasionally stops reading. */
  #pauseReading(): void {
    const { timeline, rng } = this.#context;
    this.#isReadingPaused = true;
    timeline.after(rng.exponential(1_500) * MS, () => {
      this.#isReadingPaused = false;
      this.#notifyNode(listener => listener.onDrain());
    });
  }

  get isBroken(): boolean {
    return !this.node.isRunning || this.node.incarnation !== this.#incarnation;
  }

  get isClosed(): boolean {
    return this.#isClosed || this.isBroken;
  }

  get isFull(): boolean {
    return this.#isReadingPaused || this.#inFlightCount > 8;
  }

  get isStalled(): boolean {
    return this.#isReadingPaused;
  }

  send(request: RequestOf<'watch'>): void {
    const { timeline, rng } = this.#context;
    timeline.after(100 + rng.exponential(300), () => {
      if (this.isBroken || this.#isClosed) return;
      const onReply = (outcome: Outcome) => this.#deliver(() => this.#events.onOutcome(outcome));
      this.node.request(request, onReply, this);
    });
  }

  push(notifications: readonly Notification[]): void {
    for (const { json } of notifications) this.#pushLine(json);
  }

  #pushLine(text: string): void {
    const push = JSON.parse(`{${text}}`) as WatchMessage;
    const { ledger, guard, trace, name } = this.#context;
    trace(() => `${this.node.id} notifies ${name}: ${text.slice(0, 80)}`);
    guard(() => {
      const { rev: last } = ledger.model;
      if (push.rev === undefined || push.rev <= last) return;
      violated(
        'nothing is shown before it is committed',
        `${this.node.id} sent revision ${push.rev} of ${last}`,
      );
    });
    this.#deliver(() => this.#events.onPush(push));
  }

  /** Delivers a message to the client, in order. */
  #deliver(receive: () => void): void {
    const { timeline, rng, guard } = this.#context;
    this.#lastArrival = Math.max(this.#lastArrival, timeline.now + 100 + rng.exponential(300));
    this.#inFlightCount += 1;
    timeline.after(this.#lastArrival - timeline.now, () => {
      this.#inFlightCount -= 1;
      if (this.#isClosed) return;
      this.lastReceivedAt = timeline.now;
      guard(receive);
      if (this.#inFlightCount === 0) this.#notifyNode(listener => listener.onDrain());
    });
  }

  #notifyNode(notify: (listener: ClientListener) => void): void {
    if (this.isBroken) return;
    this.node.runIoCallback(() => {
      if (this.#listener !== undefined) notify(this.#listener);
    });
  }

  setListener(listener: ClientListener): void {
    this.#listener = listener;
  }

  /** Closes the connection. The node notices it a little later. */
  close(): void {
    this.#isClosed = true;
    this.#notifyNode(listener => listener.onClose());
  }
}
