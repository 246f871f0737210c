import { expect } from 'chai';
import { Headroom } from '../../../../server/memory/headroom.ts';
import { Ledger } from '../../../../server/memory/ledger.ts';
import { UNLIMITED_HEAP } from '../../../../server/ports/memory.ts';
import type { Client } from '../../../../server/ports/requests.ts';
import { Reads } from '../../../../server/replica/reads/reads.ts';
import { Scheduler } from '../../../../server/replica/scheduler.ts';
import { apply } from '../../../../server/state/commands.ts';
import { readStore } from '../../../../server/state/queries.ts';
import { Store } from '../../../../server/state/store.ts';
import type { Clock } from '../../../../src/ports/clock.ts';
import { systemClock } from '../../../../src/ports/system-clock.ts';
import { MAX_QUEUED_READS } from '../../../../src/wire/limits.ts';
import type { ReadRequest } from '../../../../src/wire/ops.ts';
import type { Outcome } from '../../../../src/wire/reply.ts';
import { IS_MUTATION_RUN, long, slow } from '../../../shared/long.ts';
import { responderOf } from '../../../shared/responders.ts';

const ALL = { op: 'range', key: '/k', to: '/l', read: 'stale' } as const;

/** A store and its `Reads` handler, with a fake clock that advances by `tickMs` on every reading. */
class Node {
  readonly store = new Store();
  readonly replies: Outcome[] = [];
  readonly reads: Reads;
  readonly #pending: (() => void)[] = [];

  constructor(tickMs = 1) {
    let now = 0;
    const tick = (): number => {
      now += tickMs;
      return now;
    };
    const clock: Clock = { ...systemClock, now: tick, soon: run => void this.#pending.push(run) };
    // Stale reads involve no other part of a replica.
    const ledger = new Ledger(UNLIMITED_HEAP);
    const context = {
      store: this.store,
      clock,
      scheduler: new Scheduler(clock),
      ledger,
      memory: new Headroom(ledger),
    };
    this.reads = new Reads(context as ConstructorParameters<typeof Reads>[0], 0);
    for (let index = 0; index < 10_000; index += 1)
      apply(this.store, { op: 'set', key: `/k${index}`, value: String(index % 7) });
  }

  read(request: ReadRequest, deadline = Number.POSITIVE_INFINITY): void {
    this.reads.read(request, responderOf({ deadline, reply: reply => void this.replies.push(reply) }));
  }

  /** Starts an expensive sorted range read whose reply has `limit` entries. */
  sort(client: Pick<Client, 'isClosed'>, limit: number): void {
    this.reads.read(
      { ...ALL, by: 'mod', limit },
      responderOf({
        client: client as Client,
        deadline: Number.POSITIVE_INFINITY,
        reply: reply => void this.replies.push(reply),
      }),
    );
  }

  /** The number of entries, or the error code, of each reply. */
  get results(): (number | string)[] {
    return this.replies.map(reply => (reply.ok ? (reply.entries as unknown[]).length : reply.error.code));
  }

  /** Runs the event loop until it is idle, and returns the number of its iterations. */
  runLoop(): number {
    let iterations = 0;
    for (; this.#pending.length > 0; iterations += 1) this.#pending.shift()?.();
    return iterations;
  }
}

describe('expensive reads', () => {
  const requests: Record<string, ReadRequest> = {
    sorted: { ...ALL, by: 'value', desc: true, limit: 5 },
    filtered: { ...ALL, minMod: 9_999 },
    past: { ...ALL, rev: 500, limit: 5 },
  };

  for (const [kind, request] of Object.entries(requests)) {
    slow.it(`a slow ${kind} range read yields to the event loop, and does not see concurrent writes`, () => {
      const node = new Node();
      const expected = readStore(node.store, request);
      node.read(request);
      node.read({ op: 'get', key: '/k1', read: 'stale' });
      expect(node.replies.map(reply => reply.ok && reply.key)).to.deep.equal(['/k1']);
      apply(node.store, { op: 'remove', prefix: '/k' });
      expect(node.runLoop()).to.be.above(2);
      expect(node.replies.slice(1)).to.deep.equal([expected]);
    });
  }

  long.it('a slow range read is dropped at its deadline, and fails on shutdown', () => {
    const node = new Node();
    node.read({ ...ALL, by: 'mod' }, 5);
    node.runLoop();
    node.read({ ...ALL, by: 'mod' });
    node.reads.shutDown();
    expect(node.replies.map(reply => reply.ok || reply.error.code)).to.deep.equal(['SHUTTING_DOWN']);
  });

  long.it('slow range reads are scheduled round-robin between clients', () => {
    const node = new Node(0);
    const [first, second] = [{ isClosed: false }, { isClosed: false }];
    for (const limit of [1, 2, 3]) node.sort(first, limit);
    for (const limit of [4, 5]) node.sort(second, limit);
    node.runLoop();
    expect(node.results).to.deep.equal([1, 4, 2, 5, 3]);
  });

  slow.it('a read that has run for half a second lets another client go first, and then continues', () => {
    const node = new Node(100);
    node.sort({ isClosed: false }, 1);
    node.read({ ...ALL, to: '/k2', minMod: 1e9 });
    node.runLoop();
    expect(node.results).to.deep.equal([0, 1]);
  });

  long.unless(IS_MUTATION_RUN)(
    'a full queue rejects long ranges with BUSY, and drops those of a client that has disconnected',
    () => {
      const node = new Node(0);
      const [closedConnection, openConnection] = [{ isClosed: false }, { isClosed: false }];
      for (let count = 0; count < MAX_QUEUED_READS; count += 1) node.sort(closedConnection, 1);
      node.sort(openConnection, 2);
      closedConnection.isClosed = true;
      node.runLoop();
      node.sort(openConnection, 3);
      node.runLoop();
      expect(node.results).to.deep.equal(['BUSY', 3]);
    },
  );

  it('a burst of stale reads is answered in order, over several iterations of the event loop', () => {
    const node = new Node();
    const keys = Array.from({ length: 50 }, (_, index) => `/k${index}`);
    for (const prefix of keys) node.read({ op: 'list', prefix, limit: 1, read: 'stale' });
    expect(node.replies.length).to.be.within(1, 10);
    expect(node.runLoop()).to.be.above(2);
    expect(node.replies.flatMap(reply => reply.ok && reply.keys)).to.deep.equal(keys);
  });
});
