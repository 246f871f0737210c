import {
  type Client,
  type ClientListener,
  NATIVE_WATCH_TERMS,
  type Notification,
} from '../../server/ports/requests.ts';
import type { Request, RequestOf } from '../../src/wire/ops.ts';
import { violated } from '../checks/violation.ts';
import { KeyOperations, sometimes, weighted } from '../generator/key-operations.ts';
import { startsWithBytes } from '../model/keys.ts';
import { abbreviate } from '../model/replies.ts';
import { MS } from '../world/event-loop.ts';
import type { SimNode } from '../world/sim-node.ts';
import { type ClientContext, RequestSender } from './attempt.ts';

const REQUESTS_PER_CONNECTION = 25;

interface OpenWatch {
  readonly request: RequestOf<'watch'>;
  lastRev: number;
}

/**
 * A client with many watches of every kind on one connection, as different users. It opens and cancels them at random,
 * and sometimes stops reading. `SimWatcher` checks that a watch is complete; this checks that none gets another's events.
 */
export class WatchOpener {
  readonly attempts: RequestSender;
  readonly #context: ClientContext;
  readonly #keys: KeyOperations;
  #connection: Connection | undefined;
  #count = 0;

  constructor(context: ClientContext, root: string) {
    this.#context = context;
    this.#keys = new KeyOperations(context.rng.fork(), context.model, root);
    this.attempts = new RequestSender(context);
    this.attempts.repeat(300 * MS, () => this.#sendNext());
  }

  #sendNext(): void {
    const { rng, model, nodes } = this.#context;
    const keys = this.#keys;
    if (this.#connection?.isClosed !== false || this.#count % REQUESTS_PER_CONNECTION === 0) {
      this.#connection?.close();
      this.#connection = new Connection(this.#context, rng.pick(nodes));
    }
    this.#count += 1;
    const watch = (): Request => ({
      op: 'watch',
      ...(rng.chance(0.4) ? { key: keys.key() } : { prefix: rng.chance(0.4) ? '/' : keys.prefix() }),
      ...sometimes(rng, 0.4, () => ({ from: 1 + keys.revision() })),
      prev: rng.chance(0.5),
      who: rng.chance(0.5),
    });
    const request = weighted<Request>(rng, [
      [8, watch],
      [1, () => ({ op: 'watch', cluster: true })],
      [2, () => ({ op: 'unwatch', watch: rng.between(1, 8) })],
      [2, () => ({ op: 'progress' })],
    ]);
    const logins = [...model.accounts.users.values()].map(({ id }) => id);
    this.#connection.send(request, logins.length > 0 && rng.chance(0.5) ? rng.pick(logins) : undefined);
  }
}

class Connection implements Client {
  readonly watchTerms = NATIVE_WATCH_TERMS;
  isFull = false;
  readonly #context: ClientContext;
  readonly #node: SimNode;
  readonly #process: SimNode['process'];
  readonly #watches = new Map<unknown, OpenWatch>();
  #listener: ClientListener | undefined;
  #wasClosed = false;

  constructor(context: ClientContext, node: SimNode) {
    this.#context = context;
    this.#node = node;
    this.#process = node.process;
  }

  get isStalled(): boolean {
    return this.isFull;
  }

  get isClosed(): boolean {
    return this.#wasClosed || this.#process === undefined || this.#node.process !== this.#process;
  }

  send(request: Request, login: number | undefined): void {
    this.#node.request(
      request,
      outcome => {
        if (outcome.ok && request.op === 'watch') this.#watches.set(outcome.watch, { request, lastRev: 0 });
      },
      this,
      login,
    );
  }

  push(notifications: readonly Notification[], id?: number): void {
    const { rng, timeline, guard } = this.#context;
    const watch = this.#watches.get(id);
    if (watch !== undefined) for (const { json } of notifications) guard(() => this.#check(watch, json));
    if (this.isFull || rng.chance(0.98)) return;
    this.isFull = true;
    timeline.after(rng.exponential(1_000 * MS), () => {
      this.isFull = false;
      this.#process?.loop.runIoCallback(() => this.#listener?.onDrain());
    });
  }

  #check(watch: OpenWatch, fields: string): void {
    const { rev, events } = JSON.parse(`{${fields}}`) as { rev: number; events?: { key: string }[] };
    if (events === undefined || watch.request.cluster) return;
    const { key, prefix = '', from = 0 } = watch.request;
    const isWatched = (name: string) => (key === undefined ? startsWithBytes(name, prefix) : name === key);
    const expected = this.#context.model.keys.changesOf(rev).filter(change => isWatched(change.key));
    const isExpected = events.length === expected.length && events.every(event => isWatched(event.key));
    if (!isExpected || rev < from || rev <= watch.lastRev) {
      const details = `${abbreviate(watch.request)} received ${rev} after ${watch.lastRev}: ${abbreviate(events)}`;
      violated('a watch delivers each revision completely', details);
    }
    watch.lastRev = rev;
  }

  setListener(listener: ClientListener): void {
    this.#listener = listener;
  }

  close(): void {
    this.#wasClosed = true;
    this.#process?.loop.runIoCallback(() => this.#listener?.onClose());
  }
}
