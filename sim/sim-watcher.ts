import { isDeepStrictEqual } from 'node:util';
import type { Client, ClientListener, Notification } from '../src/ports/requests.ts';
import type { RequestOf } from '../src/wire/ops.ts';
import type { Outcome } from '../src/wire/reply.ts';
import type { Surroundings } from './attempt.ts';
import { MS } from './event-loop.ts';
import type { Ledger } from './ledger.ts';
import { compareStrings, type KeyChange, type KeyState } from './model/keys.ts';
import { abbreviate } from './model/replies.ts';
import type { SimNode } from './sim-node.ts';
import { violated } from './violation.ts';

export interface SimWatcherOptions extends Surroundings {
  readonly name: string;
  readonly prefix: string;
  readonly ledger: Ledger;
}

/** A message of a watch. */
interface Push {
  readonly rev?: number;
  readonly events?: readonly { readonly key: string }[];
  readonly progress?: boolean;
  readonly closed?: { readonly code: string; readonly resume?: number };
}

/** Milliseconds after which a silent connection is closed, and roughly the longest lifetime of a connection. */
const PATIENCE = 7_000;
const LIFETIME = 8_000;

/**
 * A client that watches a prefix at one node after the other, and always resumes after its last revision. It compares the
 * events with the ledger: it must receive each revision once, complete, in order, and only after the commit.
 */
export class SimWatcher {
  readonly #options: SimWatcherOptions;
  /** The last revision that is complete; undefined before the watch has begun, or if it must start again. */
  #told: number | undefined;
  #connection: Connection | undefined;
  #choices: () => readonly SimNode[];
  /** The number of events, of changes to another node, and of new starts. */
  events = 0;
  resumed = 0;
  restarted = 0;

  constructor(options: SimWatcherOptions) {
    this.#options = options;
    this.#choices = () => options.nodes;
    this.#later(100);
  }

  /** Whether it has received all committed changes. */
  get isLevel(): boolean {
    const { rev } = this.#options.ledger.model;
    return this.#told !== undefined && this.#missed(this.#told, rev + 1) === undefined;
  }

  get description(): string {
    const where = this.#connection === undefined ? 'nowhere' : this.#connection.node.id;
    return `${this.#options.name} watches ${this.#options.prefix} at ${where}, told up to ${this.#told ?? 'nothing'}`;
  }

  /** From now on, uses only members. A node that was removed while it was down cannot serve, and may not know it. */
  settle(members: () => readonly SimNode[]): void {
    this.#choices = members;
    const connection = this.#connection;
    if (connection !== undefined && !members().includes(connection.node)) this.#leave(connection);
  }

  #later(milliseconds: number): void {
    const { timeline, dice } = this.#options;
    timeline.after(dice.around(milliseconds) * MS, () => this.#begin());
  }

  #begin(): void {
    const { dice, prefix, timeline } = this.#options;
    const node = dice.pick(this.#choices());
    const from = this.#told === undefined ? {} : { from: this.#told + 1 };
    const connection = new Connection(this.#options, node, {
      onPush: push => this.#onPush(connection, push),
      onOutcome: outcome => this.#onOutcome(connection, outcome),
    });
    this.#connection = connection;
    connection.send({ op: 'watch', prefix, prev: true, timeout: 3_000, ...from });
    timeline.after((1_000 + dice.around(LIFETIME)) * MS, () => this.#leave(connection));
    this.#watchFor(connection);
  }

  /** Changes the node if the process has ended, or if the connection was silent for too long. */
  #watchFor(connection: Connection): void {
    const { timeline, dice } = this.#options;
    timeline.after(200 * MS + dice.around(100 * MS), () => {
      if (this.#connection !== connection) return;
      if (connection.isBroken || timeline.now - connection.heardAt > PATIENCE * MS) this.#leave(connection);
      else this.#watchFor(connection);
    });
  }

  #leave(connection: Connection): void {
    if (this.#connection !== connection) return;
    this.#connection = undefined;
    connection.close();
    this.resumed += 1;
    this.#later(100);
  }

  #onOutcome(connection: Connection, outcome: Outcome): void {
    if (this.#connection !== connection) return;
    this.#options.trace(() => `${this.#options.name} watches: ${JSON.stringify(outcome)}`);
    if (outcome.ok) {
      this.#told ??= outcome.rev;
      return;
    }
    const { code } = outcome.error;
    if (code === 'FUTURE_REV') {
      violated('a watch goes on at every node', `${connection.node.id}: ${JSON.stringify(outcome.error)}`);
    }
    if (code === 'COMPACTED') this.#restart(Number(outcome.error.compacted));
    this.#leave(connection);
  }

  /** The history that it needs was compacted. It starts again, as a client does that reads all keys first. */
  #restart(compacted: number): void {
    if (this.#told !== undefined && this.#told >= compacted) {
      violated('a watch goes on at every node', `it has been told up to ${this.#told}, not of ${compacted}`);
    }
    this.#told = undefined;
    this.restarted += 1;
  }

  #onPush(connection: Connection, { rev, events, closed }: Push): void {
    if (this.#connection !== connection) return;
    const { name } = this.#options;
    const told = this.#told ?? 0;
    if (closed !== undefined) {
      const { resume } = closed;
      const missed = resume === undefined ? undefined : this.#missed(told, resume);
      if (missed !== undefined)
        violated('a watch misses nothing', `${name} is to go on from ${resume}, without ${missed}`);
      if (closed.code === 'COMPACTED') this.#told = undefined;
      this.#leave(connection);
      return;
    }
    if (rev === undefined) return;
    if (events !== undefined) {
      if (rev <= told) violated('a watch repeats nothing', `${name} is told of ${rev} after ${told}`);
      const expected = this.#expected(rev);
      const found = [...events].sort((a, b) => compareStrings(a.key, b.key));
      if (!isDeepStrictEqual(found, expected)) {
        const words = `${name} is told of ${rev}: ${abbreviate(found)}, not ${abbreviate(expected)}`;
        violated('a watch tells each revision whole', words);
      }
      this.events += 1;
    }
    const missed = this.#missed(told, rev);
    if (missed !== undefined)
      violated('a watch misses nothing', `${name} is told of ${rev}, and not of ${missed}`);
    this.#told = Math.max(told, rev);
  }

  /** The first revision between two others that changes a watched key. */
  #missed(after: number, before: number): number | undefined {
    for (let rev = after + 1; rev < before; rev += 1) if (this.#expected(rev).length > 0) return rev;
    return undefined;
  }

  #expected(rev: number): object[] {
    const { ledger, prefix } = this.#options;
    return ledger.model.keys
      .changesOf(rev)
      .filter(({ key }) => key.startsWith(prefix))
      .map(eventOf);
  }
}

/** The event for a change, in a watch with `prev`. */
function eventOf({ key, after, before }: KeyChange): object {
  const prev = before.value === null ? null : before;
  return after.value === null
    ? { type: 'remove', key, prev }
    : ({ type: 'set', key, ...after, prev } satisfies Event);
}

interface Event extends KeyState {
  readonly type: 'set';
  readonly key: string;
  readonly prev: KeyState | null;
}

interface ConnectionEvents {
  readonly onPush: (push: Push) => void;
  readonly onOutcome: (outcome: Outcome) => void;
}

/** The connection of a client to one process of a node. */
class Connection implements Client {
  readonly node: SimNode;
  /** The time of the last message. */
  heardAt: number;
  readonly #world: SimWatcherOptions;
  readonly #life: number;
  readonly #events: ConnectionEvents;
  #listener: ClientListener | undefined;
  #isClosed = false;
  /** The characters in flight, and the time when the last message arrives. */
  #underWay = 0;
  #lastArrival = 0;
  #isSlow = false;

  constructor(world: SimWatcherOptions, node: SimNode, events: ConnectionEvents) {
    this.#world = world;
    this.node = node;
    this.#life = node.life;
    this.#events = events;
    this.heardAt = world.timeline.now;
    if (world.dice.chance(0.2)) this.#doze();
  }

  /** Sometimes the client does not read for a while. */
  #doze(): void {
    const { timeline, dice } = this.#world;
    this.#isSlow = true;
    timeline.after(dice.around(1_500) * MS, () => {
      this.#isSlow = false;
      this.#atNode(listener => listener.onRoom());
    });
  }

  get isBroken(): boolean {
    return !this.node.isRunning || this.node.life !== this.#life;
  }

  get isGone(): boolean {
    return this.#isClosed || this.isBroken;
  }

  get isFull(): boolean {
    return this.#isSlow || this.#underWay > 8;
  }

  send(request: RequestOf<'watch'>): void {
    const { timeline, dice } = this.#world;
    timeline.after(100 + dice.around(300), () => {
      if (this.isBroken || this.#isClosed) return;
      const arrived = (outcome: Outcome) => this.#carry(() => this.#events.onOutcome(outcome));
      this.node.request(request, arrived, this);
    });
  }

  push(news: Notification): void {
    const push = JSON.parse(`{${news.text}}`) as Push;
    const { ledger, guard, trace, name } = this.#world;
    trace(() => `${this.node.id} tells ${name}: ${news.text.slice(0, 80)}`);
    guard(() => {
      const { rev: last } = ledger.model;
      if (push.rev === undefined || push.rev <= last) return;
      violated('nothing is shown before it is committed', `${this.node.id} tells of ${push.rev} of ${last}`);
    });
    this.#carry(() => this.#events.onPush(push));
  }

  /** Delivers a message to the client, in order. */
  #carry(take: () => void): void {
    const { timeline, dice, guard } = this.#world;
    this.#lastArrival = Math.max(this.#lastArrival, timeline.now + 100 + dice.around(300));
    this.#underWay += 1;
    timeline.after(this.#lastArrival - timeline.now, () => {
      this.#underWay -= 1;
      if (this.#isClosed) return;
      this.heardAt = timeline.now;
      guard(take);
      if (this.#underWay === 0) this.#atNode(listener => listener.onRoom());
    });
  }

  #atNode(tell: (listener: ClientListener) => void): void {
    if (this.isBroken) return;
    this.node.arrive(() => {
      if (this.#listener !== undefined) tell(this.#listener);
    });
  }

  setListener(listener: ClientListener): void {
    this.#listener = listener;
  }

  /** Closes the connection. The node notices it a little later. */
  close(): void {
    this.#isClosed = true;
    this.#atNode(listener => listener.onGone());
  }
}
