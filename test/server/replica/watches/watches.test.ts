import { expect } from 'chai';
import { Headroom } from '../../../../server/memory/headroom.ts';
import { Ledger } from '../../../../server/memory/ledger.ts';
import { UNLIMITED_HEAP } from '../../../../server/ports/memory.ts';
import {
  type Client,
  type ClientListener,
  NATIVE_WATCH_TERMS,
  type Notification,
  type Responder,
} from '../../../../server/ports/requests.ts';
import type { ReplicaContext } from '../../../../server/replica/context.ts';
import { Scheduler } from '../../../../server/replica/scheduler.ts';
import { WatchGroups } from '../../../../server/replica/watches/watch-groups.ts';
import { MAX_APPLY_DELAY_MS, MAX_PAUSE_MS } from '../../../../server/replica/watches/watch-pacing.ts';
import type { WatchSelection } from '../../../../server/replica/watches/watcher.ts';
import { Watches } from '../../../../server/replica/watches/watches.ts';
import { type Command, MAX_FEATURE_LEVEL } from '../../../../server/state/command-levels.ts';
import { apply } from '../../../../server/state/commands.ts';
import type { KeyEvent } from '../../../../server/state/history.ts';
import { Store } from '../../../../server/state/store.ts';
import type { Work } from '../../../../server/state/work.ts';
import type { Clock } from '../../../../src/ports/clock.ts';
import { DEFAULT_TIMING } from '../../../../src/raft/core.ts';
import { failure } from '../../../../src/wire/errors.ts';
import type { WatchRequest } from '../../../../src/wire/ops.ts';
import { failed, type Outcome } from '../../../../src/wire/reply.ts';
import { Random, withSeed } from '../../../../tools/shared/random.ts';
import { IS_MUTATION_RUN, long } from '../../../shared/long.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { responderOf } from '../../../shared/responders.ts';

// biome-ignore lint/suspicious/noExplicitAny: a test says what it expects of each field
type Line = Readonly<Record<string, any>>;

/** A manual clock, and a queue of scheduled callbacks. */
class ManualClock {
  time = 0;
  /** Milliseconds that each clock reading takes. */
  cost = 0;
  readonly due: (() => void)[] = [];
  /** Timers never fire by themselves. */
  readonly timers: (() => void)[] = [];
  readonly clock: Clock = {
    date: () => 0,
    now: () => {
      this.time += this.cost;
      return this.time;
    },
    soon: run => void this.due.push(run),
    sendSoon: run => void this.due.push(run),
    after: (_, run) => {
      this.timers.push(run);
      return { stop: () => {} };
    },
    every: () => ({ stop: () => {} }),
  };

  /** Runs all due callbacks and those that they schedule, and returns the number of iterations. */
  run(): number {
    let iterations = 0;
    for (let next = this.due.shift(); next !== undefined; next = this.due.shift()) {
      iterations += 1;
      next();
    }
    return iterations;
  }
}

/** A client that accepts a limited number of lines before it applies backpressure. */
class Reader implements Client {
  readonly lines: Line[] = [];
  readonly watchTerms = NATIVE_WATCH_TERMS;
  readonly isClosed = false;
  isStalled = false;
  capacity: number;
  #listener: ClientListener | undefined;

  constructor(capacity = Number.POSITIVE_INFINITY) {
    this.capacity = capacity;
  }

  push(notifications: readonly Notification[], watch?: number): Work<void> | undefined {
    for (const { json } of notifications) this.lines.push(JSON.parse(`{"watch":${watch},${json}}`) as Line);
    this.capacity -= notifications.length;
    return undefined;
  }

  get isFull(): boolean {
    return this.capacity <= 0;
  }

  setListener(listener: ClientListener): void {
    this.#listener = listener;
  }

  read(capacity: number): void {
    this.capacity = capacity;
    this.#listener?.onDrain();
  }

  leave(): void {
    this.#listener?.onClose();
  }

  shutDown(): void {
    this.#listener?.onShutDown();
  }

  get revs(): number[] {
    return this.lines.filter(({ events }) => events !== undefined).map(({ rev }) => rev);
  }

  get closed(): Line | undefined {
    return this.lines.find(({ closed }) => closed !== undefined)?.closed;
  }
}

/** A client that takes early acknowledgements, like a stream of the etcd port, and records its batches. */
class StreamReader extends Reader {
  override readonly watchTerms = { ...NATIVE_WATCH_TERMS, ack: 'before barrier' } as const;
  readonly batches: (readonly Notification[])[] = [];

  override push(notifications: readonly Notification[], watch?: number): Work<void> | undefined {
    this.batches.push(notifications);
    return super.push(notifications, watch);
  }
}

class WatchFixture {
  readonly manualClock = new ManualClock();
  readonly clock = this.manualClock.clock;
  readonly scheduler = new Scheduler(this.clock);
  readonly ledger = new Ledger(UNLIMITED_HEAP);
  readonly memory = new Headroom(this.ledger);
  readonly store: Store;
  readonly watches: Watches;
  isConfirmed = true;
  hasHeartbeats = true;
  readonly reads = {
    confirm: (_: Responder, run: () => void) => void (this.isConfirmed && run()),
    isWaiting: false,
    confirmedAt: Number.POSITIVE_INFINITY,
    whenLoaded: (_: Responder, run: () => void) => run(),
    isPaused: false,
  };
  readonly scheduleReadyCycle = () => {};
  readonly core = {
    state: { id: 'n1', role: 'follower', commitIndex: 0, lastApplied: 0 },
    membership: { isRemoved: false },
  };

  constructor(history = { revisions: 1_000, characters: 100_000_000 }) {
    this.store = new Store(undefined, history);
    const cluster = { events: [{ type: 'leader', id: 'n1', address: 'a', term: 1 }] };
    this.watches = new Watches(this as unknown as ReplicaContext, this.reads, cluster, DEFAULT_TIMING);
  }

  do(...commands: Command[]): void {
    for (const command of commands) {
      apply(this.store, command);
      this.watches.dispatchBeforeApply();
    }
    this.watches.afterReadyCycle();
  }

  set(key: string, value = ''): void {
    this.do({ op: 'set', key, value });
  }

  request(client: Client, request: WatchRequest, login?: number): Outcome {
    let outcome: Outcome | undefined;
    const responder = {
      client,
      login,
      deadline: Number.POSITIVE_INFINITY,
      reply: (result: Outcome, onSent?: () => void) => {
        outcome = result;
        onSent?.();
      },
    };
    this.watches.watch(request, responderOf(responder));
    if (outcome === undefined) throw new Error('no answer');
    return outcome;
  }
}

/** Two of these values do not fit in one batch. */
const LONG = 'x'.repeat(33_000);
const watchAll = { op: 'watch', prefix: '' } as const;

describe('watches', () => {
  it('events are sent in separate event-loop iterations, after the write is applied', () => {
    const fixture = new WatchFixture();
    const reader = new Reader();
    fixture.request(reader, watchAll);
    fixture.set('/a');
    expect(reader.lines).to.deep.equal([]);
    fixture.manualClock.run();
    expect(reader.revs).to.deep.equal([1]);
  });

  long.unless(IS_MUTATION_RUN)(
    'a watch gets every revision of its keys once and in order, however slowly its client reads',
    () =>
      withSeed(random => {
        for (let round = 0; round < 30; round += 1) {
          const fixture = new WatchFixture({ revisions: 100_000, characters: 100_000_000 });
          fixture.manualClock.cost = random.pick([0, 1, 4, 20]); // 20: one step exceeds the time budget of an iteration
          const watches: { reader: Reader; key?: string; prefix?: string; from: number }[] = [];
          for (let step = 0; step < 400; step += 1) {
            const key = random.pick(['/a', '/a/b', '/a/b/c', '/b', '/\u{1f600}']);
            if (random.chance(0.1) && watches.length < 12) {
              const selection = random.chance(0.5)
                ? { key }
                : { prefix: random.pick(['', '/', '/a', '/a/', key]) };
              const from = 1 + random.below(fixture.store.rev + 1);
              const reader = new Reader(random.chance(0.5) ? random.below(5) : Number.POSITIVE_INFINITY);
              expect(
                fixture.request(reader, { op: 'watch', ...selection, from, prev: random.chance(0.5) }).ok,
              ).to.equal(true);
              watches.push({ reader, from, ...selection });
            } else if (random.chance(0.1)) fixture.do({ op: 'remove', prefix: key });
            else fixture.set(key, String(step));
            if (random.chance(0.3)) fixture.manualClock.due.shift()?.();
            if (random.chance(0.2) && watches.length > 0) random.pick(watches).reader.read(random.below(20));
          }
          for (const { reader } of watches) reader.read(Number.POSITIVE_INFINITY);
          fixture.manualClock.run();
          for (const { reader, key, prefix = '', from } of watches) {
            const expected: object[] = [];
            for (let rev = from; rev <= fixture.store.rev; rev += 1) {
              const keys = (fixture.store.history.at(rev) ?? []).map(event => event.key);
              const matchingKeys = keys.filter(name =>
                key === undefined ? name.startsWith(prefix) : name === key,
              );
              if (matchingKeys.length > 0) expected.push({ rev, keys: matchingKeys });
            }
            const notifications = reader.lines.filter(({ progress }) => progress !== true);
            const received = notifications.map(({ rev, events }) => ({
              rev,
              keys: events.map((event: Line) => event.key),
            }));
            expect(received).to.deep.equal(expected);
          }
        }
      }),
  );

  it('an event is serialised to JSON once for all watches', () => {
    const fixture = new WatchFixture();
    let written = 0;
    const value = {
      toJSON: () => {
        written += 1;
        return 'v';
      },
    } as unknown as string;
    const readers = Array.from({ length: 1_000 }, () => new Reader());
    const set = { op: 'set', key: '/a/b', value } as const;
    fixture.do(set);
    for (const [index, reader] of readers.entries()) {
      fixture.request(reader, { op: 'watch', prefix: '/a/b'.slice(0, index % 5), from: 1 });
    }
    fixture.manualClock.run();
    fixture.do(set);
    fixture.manualClock.run();
    expect(written).to.equal(2);
    for (const { revs } of readers) expect(revs).to.deep.equal([1, 2]);
  });

  long.unless(IS_MUTATION_RUN)(
    'a thousand watches with different prefixes share the memory of a large event',
    () => {
      const fixture = new WatchFixture({ revisions: 1_000, characters: 2_000_000 });
      const reader = new Reader();
      reader.push = () => undefined;
      const key = 'x'.repeat(1_000);
      for (let length = 1; length <= 1_000; length += 1)
        fixture.request(reader, { op: 'watch', prefix: key.slice(0, length) });
      const before = process.memoryUsage().heapUsed;
      for (let rev = 0; rev < 5; rev += 1) {
        fixture.set(key, 'y'.repeat(400_000));
        fixture.manualClock.run();
      }
      expect(process.memoryUsage().heapUsed - before).to.be.lessThan(256 * 1_048_576);
    },
  );

  it('dispatch to many watches is split into time slices of a few milliseconds', () => {
    const fixture = new WatchFixture();
    const readers = Array.from({ length: 200 }, () => new Reader());
    for (const reader of readers) fixture.request(reader, watchAll);
    fixture.manualClock.run();
    fixture.manualClock.cost = 1;
    fixture.set('/a');
    expect(fixture.manualClock.run()).to.be.greaterThan(10);
    for (const { revs } of readers) expect(revs).to.deep.equal([1]);
  });

  long.unless(IS_MUTATION_RUN)(
    'a watch gets a bulk removal as one revision, even if it exceeds the history limit',
    () => {
      const fixture = new WatchFixture({ revisions: 1_000, characters: 200_000 });
      const [allKeys, prefix, lateReader] = [new Reader(), new Reader(), new Reader(1)];
      for (let n = 0; n < 5_000; n += 1) apply(fixture.store, { op: 'set', key: `/big/${n}`, value: 'x' });
      fixture.do();
      fixture.request(allKeys, watchAll);
      fixture.request(prefix, { op: 'watch', prefix: '/big/1', prev: true });
      fixture.request(lateReader, watchAll);
      fixture.manualClock.run();
      fixture.manualClock.cost = 1;
      fixture.set('/before');
      fixture.do({ op: 'remove', prefix: '/big/' }, { op: 'set', key: '/after', value: '' });
      expect(fixture.manualClock.run()).to.be.greaterThan(10);
      lateReader.read(10);
      fixture.manualClock.run();
      expect(allKeys.revs).to.deep.equal([5_001, 5_002, 5_003]);
      expect(allKeys.lines[1]?.events).to.have.length(5_000);
      expect(prefix.lines.map(({ rev, events }) => [rev, events.length])).to.deep.equal([[5_002, 1_111]]);
      expect(prefix.lines[0]?.events[0]).to.deep.include({ type: 'remove', key: '/big/1' });
      expect(lateReader.revs).to.deep.equal(allKeys.revs);
      expect(fixture.store.history.characters).to.be.at.most(200_000);
    },
  );

  long.it('watches that replay the same bulk removal share one serialised copy', () => {
    const fixture = new WatchFixture();
    for (let n = 0; n < 5_000; n += 1) apply(fixture.store, { op: 'set', key: `/big/${n}`, value: 'x' });
    fixture.do({ op: 'remove', prefix: '/big/' });
    const received = new Set<Notification | undefined>();
    const addReader = () => {
      const reader = new Reader();
      reader.push = ([notification]) => void received.add(notification);
      fixture.request(reader, { ...watchAll, from: 5_001 });
    };
    for (let n = 0; n < 50; n += 1) addReader();
    fixture.manualClock.run();
    addReader();
    fixture.manualClock.run();
    expect(received.size).to.equal(1);
    const [text] = received;
    fixture.manualClock.time += 60_000;
    fixture.watches.sweep();
    received.clear();
    addReader();
    fixture.manualClock.run();
    expect([...received], 'the text is not retained forever').to.not.include(text);
  });

  long.unless(IS_MUTATION_RUN)(
    'a watch whose revision exceeds the line limit ends with COMPACTED, and other watches continue',
    () => {
      const fixture = new WatchFixture();
      const [allKeys, part, fromHistory] = [new Reader(), new Reader(), new Reader()];
      // JSON escapes each of these characters as six.
      const value = '\u0001'.repeat(500_000);
      for (let n = 0; n < 30; n += 1) fixture.set(`/big/${n}`, value);
      fixture.request(allKeys, { ...watchAll, prev: true });
      fixture.request(part, { op: 'watch', prefix: '/big/1' });
      fixture.manualClock.run();
      fixture.do({ op: 'remove', prefix: '/big/' });
      fixture.manualClock.run();
      expect(allKeys.revs).to.deep.equal([]);
      expect(allKeys.closed).to.include({ code: 'COMPACTED', compacted: 31 });
      expect(part.revs).to.deep.equal([31]);
      fixture.request(fromHistory, { ...watchAll, prev: true, from: 31 });
      fixture.manualClock.run();
      expect(fromHistory.closed).to.include({ code: 'COMPACTED', compacted: 31 });
      expect(fixture.watches.count).to.equal(1);
    },
  );

  it('a slow client delays no other watch, and gets every event later', () => {
    const fixture = new WatchFixture();
    const [quick, slow] = [new Reader(), new Reader(2)];
    for (const reader of [quick, slow]) fixture.request(reader, watchAll);
    for (let rev = 1; rev <= 10; rev += 1) fixture.set('/a', LONG);
    fixture.manualClock.run();
    expect([quick.revs.length, slow.revs.length]).to.deep.equal([10, 2]);
    slow.read(3);
    fixture.manualClock.run();
    expect(slow.revs).to.deep.equal([1, 2, 3, 4, 5]);
    slow.read(1_000);
    fixture.manualClock.run();
    fixture.set('/a', 'y');
    fixture.manualClock.run();
    expect(slow.revs).to.deep.equal(quick.revs);
  });

  long.unless(IS_MUTATION_RUN)(
    'a stalled watch with too much unsent data ends with SLOW_CONSUMER and the revision at which to resume',
    () => {
      const fixture = new WatchFixture();
      const [quick, slow] = [new Reader(), new Reader(1)];
      for (const reader of [quick, slow]) fixture.request(reader, watchAll);
      for (let rev = 1; rev <= 20; rev += 1) {
        fixture.set('/a', 'x'.repeat(500_000));
        fixture.manualClock.run();
      }
      fixture.watches.sweep();
      expect(slow.closed, 'a short hiccup is no stall').to.equal(undefined);
      slow.isStalled = true;
      fixture.watches.sweep();
      expect(slow.revs).to.deep.equal([1]);
      expect(slow.closed).to.include({ code: 'SLOW_CONSUMER', resume: 2 });
      expect(slow.closed).to.have.all.keys('code', 'message', 'resume');
      expect(quick.revs).to.have.length(20);
      expect(fixture.watches.count).to.equal(1);
      slow.isStalled = false;
      slow.read(100);
      expect(fixture.request(slow, { ...watchAll, from: slow.closed?.resume })).to.include({
        ok: true,
        watch: 2,
      });
      fixture.manualClock.run();
      expect(slow.revs).to.deep.equal(quick.revs);
    },
  );

  it('a watch that starts at an earlier revision gets a progress message when it has caught up', () => {
    const fixture = new WatchFixture();
    for (const key of ['/a', '/b', '/a', '/c']) fixture.set(key);
    const received = (key: string, from: number) => {
      const reader = new Reader();
      fixture.request(reader, { op: 'watch', key, from });
      fixture.manualClock.run();
      return reader.lines.map(({ rev, progress = false }) => [rev, progress]);
    };
    expect(received('/a', 1)).to.deep.equal([
      [1, false],
      [3, false],
      [4, true],
    ]);
    expect(received('/none', 2)).to.deep.equal([[4, true]]);
    expect(received('/c', 1)).to.deep.equal([[4, false]]);
    expect(received('/a', 5)).to.deep.equal([]);
  });

  long.unless(IS_MUTATION_RUN)('a watch that starts far in the past does not count as slow', () => {
    const fixture = new WatchFixture();
    for (let rev = 1; rev <= 50; rev += 1) fixture.set('/a', 'x'.repeat(500_000));
    const reader = new Reader(1);
    fixture.request(reader, { ...watchAll, from: 1 });
    for (let rev = 51; rev <= 100; rev += 1) {
      fixture.set('/a', 'x'.repeat(500_000));
      fixture.manualClock.run();
    }
    for (let readCount = 0; readCount < 99; readCount += 1) {
      reader.read(1);
      fixture.manualClock.run();
    }
    expect(reader.revs).to.have.length(100);
    expect(reader.closed).to.equal(undefined);
  });

  it('a slow watch ends with SLOW_CONSUMER when the history no longer has its next revision', () => {
    const fixture = new WatchFixture({ revisions: 10, characters: 1_000_000 });
    const reader = new Reader(1);
    fixture.request(reader, watchAll);
    for (let rev = 1; rev <= 50; rev += 1) {
      fixture.set('/a');
      fixture.manualClock.run();
    }
    reader.read(10);
    fixture.manualClock.run();
    expect(reader.revs).to.deep.equal([1]);
    expect(reader.closed).to.include({ code: 'SLOW_CONSUMER', resume: 2 });
    const rejected = fixture.request(reader, { ...watchAll, from: 2 });
    expect(rejected).to.have.property('error').that.includes({ code: 'COMPACTED', compacted: 40 });
    expect(fixture.request(reader, { ...watchAll, from: 41 }).ok).to.equal(true);
  });

  it('a watch gets every revision applied in one event-loop iteration, even beyond the history limit', () => {
    const fixture = new WatchFixture({ revisions: 100, characters: 1_000_000 });
    const reader = new Reader();
    fixture.request(reader, watchAll);
    fixture.manualClock.run();
    fixture.do(...Array.from({ length: 1_000 }, (): Command => ({ op: 'set', key: '/a', value: '' })));
    fixture.manualClock.run();
    expect(reader.revs).to.deep.equal(Array.from({ length: 1_000 }, (_, index) => index + 1));
  });

  it('a node delays applying its next entry while its watches are far behind', () => {
    const fixture = new WatchFixture({ revisions: 10, characters: 1_000_000 });
    const readers = Array.from({ length: 20 }, () => new Reader());
    for (const reader of readers) fixture.request(reader, watchAll);
    fixture.manualClock.run();
    for (let rev = 1; rev <= 9; rev += 1) apply(fixture.store, { op: 'set', key: '/a', value: '' });
    fixture.manualClock.cost = 1;
    let iterations = 1;
    for (; !fixture.watches.dispatchBeforeApply(); iterations += 1)
      expect(fixture.manualClock.time).to.be.at.most(iterations * 12);
    expect(iterations).to.be.greaterThan(5);
    for (const { revs } of readers) expect(revs).to.include(4);
  });

  it('after a snapshot is installed, a watch continues if the history has its next revision, or ends with COMPACTED', () => {
    for (const [revisions, expected] of [
      [5, 'COMPACTED'],
      [50, undefined],
    ] as const) {
      const fixture = new WatchFixture();
      const reader = new Reader();
      fixture.request(reader, watchAll);
      fixture.set('/a');
      fixture.manualClock.run();
      const other = new Store(undefined, { revisions, characters: 1_000_000 });
      for (let rev = 1; rev <= 20; rev += 1) apply(other, { op: 'set', key: '/a', value: '' });
      fixture.store.replaceWith(other);
      fixture.watches.afterReadyCycle();
      fixture.manualClock.run();
      expect(reader.closed?.code).to.equal(expected);
      if (expected === undefined) expect(reader.revs).to.have.length(20);
      else expect(reader.closed).to.include({ compacted: 15 });
    }
  });

  it('an idle watch gets a progress message every ten seconds', () => {
    const fixture = new WatchFixture();
    const [idle, busy, lagging] = [new Reader(), new Reader(), new Reader(0)];
    fixture.set('/before');
    fixture.request(idle, { op: 'watch', key: '/none' });
    fixture.request(busy, watchAll);
    fixture.request(lagging, { ...watchAll, from: 1 });
    const cluster = new Reader();
    fixture.request(cluster, { op: 'watch', cluster: true });
    for (let second = 0; second < 25; second += 1) {
      fixture.set('/a');
      fixture.manualClock.run();
      fixture.manualClock.time += 1_000;
      fixture.watches.sweep();
    }
    expect(idle.lines).to.deep.equal([
      { watch: 1, rev: 11, progress: true },
      { watch: 1, rev: 21, progress: true },
    ]);
    expect(busy.lines).to.have.length(25);
    expect(lagging.lines).to.have.length(0);
    expect(cluster.lines).to.deep.equal([
      { watch: 1, events: [{ type: 'leader', id: 'n1', address: 'a', term: 1 }] },
      ...idle.lines,
    ]);
  });

  it('a watch from a future revision is rejected only after the leader has confirmed the latest revision', () => {
    const fixture = new WatchFixture();
    const reader = new Reader();
    fixture.isConfirmed = false;
    expect(() => fixture.request(reader, { ...watchAll, from: 5 })).to.throw('no answer');
    expect(() => fixture.request(reader, watchAll)).to.throw('no answer');
    expect(fixture.request(reader, { ...watchAll, from: 1 }).ok).to.equal(true);
    fixture.isConfirmed = true;
    const rejected = fixture.request(reader, { ...watchAll, from: 5 });
    const futureRevError = { code: 'FUTURE_REV', definite: true, rev: 0 };
    expect(rejected)
      .to.have.property('error')
      .that.includes({ ...futureRevError, retry: false });
    fixture.hasHeartbeats = false;
    const earlyWatch = fixture.request(reader, { ...watchAll, from: 5 });
    expect(earlyWatch)
      .to.have.property('error')
      .that.includes({ ...futureRevError, retry: true });
  });

  it('watches end when their client disconnects, and free their memory', () => {
    const fixture = new WatchFixture();
    const readers = Array.from({ length: 10 }, () => new Reader(1));
    for (const reader of readers) {
      fixture.request(reader, watchAll);
      fixture.request(reader, { op: 'watch', key: '/a' });
      fixture.request(reader, { op: 'watch', cluster: true });
    }
    expect(fixture.watches.count).to.equal(30);
    for (let rev = 0; rev < 5; rev += 1) fixture.set('/a');
    fixture.manualClock.run();
    for (const reader of readers) reader.leave();
    fixture.set('/a');
    fixture.manualClock.run();
    expect(fixture.watches.count).to.equal(0);
    expect(fixture.request(new Reader(), watchAll)).to.include({ watch: 1 });
  });

  it('a node that stops cancels its watches with the revision at which to resume', () => {
    const fixture = new WatchFixture();
    const [caughtUp, lagging] = [new Reader(), new Reader(1)];
    for (const reader of [caughtUp, lagging]) fixture.request(reader, watchAll);
    for (let rev = 1; rev <= 5; rev += 1) fixture.set('/a');
    fixture.manualClock.run();
    for (const reader of [caughtUp, lagging]) reader.shutDown();
    expect(caughtUp.closed).to.include({ code: 'SHUTTING_DOWN', resume: 6 });
    expect(lagging.closed).to.include({ code: 'SHUTTING_DOWN', resume: 2 });
    expect(fixture.watches.count).to.equal(0);
  });

  it('a removed node cancels its watches with NOT_LEADER, and accepts no new ones', () => {
    const fixture = new WatchFixture();
    const [caughtUp, lagging] = [new Reader(), new Reader(1)];
    for (const reader of [caughtUp, lagging]) fixture.request(reader, watchAll);
    fixture.request(caughtUp, { op: 'watch', cluster: true });
    for (let rev = 1; rev <= 5; rev += 1) fixture.set('/a');
    fixture.manualClock.run();
    fixture.watches.sweep();
    expect(fixture.watches.count).to.equal(3);
    fixture.core.membership.isRemoved = true;
    fixture.watches.sweep();
    expect(caughtUp.closed).to.include({ code: 'NOT_LEADER', removed: true, resume: 6 });
    expect(lagging.closed).to.include({ code: 'NOT_LEADER', removed: true, resume: 2 });
    expect(fixture.watches.count).to.equal(0);
    for (const request of [{ ...watchAll, from: 2 }, { op: 'watch', cluster: true } as const])
      expect(fixture.request(new Reader(), request)).to.have.nested.property('error.code', 'NOT_LEADER');
  });

  it('a progress request gets its reply once all watches of the connection have caught up', () => {
    const fixture = new WatchFixture();
    const [slow, caughtUp] = [new Reader(2), new Reader()];
    const progressOf = (client: Reader) => {
      const outcomes: Outcome[] = [];
      const recordOutcome = (outcome: Outcome) => void outcomes.push(outcome);
      fixture.watches.watch(
        { op: 'progress' },
        responderOf({ client, deadline: Number.POSITIVE_INFINITY, reply: recordOutcome }),
      );
      return outcomes;
    };
    expect(progressOf(slow)).to.deep.equal([{ ok: true, rev: 0 }]);
    for (const reader of [slow, caughtUp]) fixture.request(reader, watchAll);
    fixture.request(slow, { op: 'watch', key: '/b' });
    for (const key of ['/a', '/b', '/a']) fixture.set(key);
    const [slowProgress, caughtUpProgress] = [progressOf(slow), progressOf(caughtUp)];
    fixture.manualClock.run();
    expect(caughtUpProgress).to.deep.equal([{ ok: true, rev: 3 }]);
    expect(slowProgress).to.deep.equal([]);
    fixture.set('/a');
    slow.read(1);
    fixture.manualClock.run();
    expect(slowProgress).to.deep.equal([]);
    slow.read(10);
    fixture.manualClock.run();
    expect(slowProgress).to.deep.equal([{ ok: true, rev: 4 }]);
    expect(slow.lines).to.have.length(5);
  });

  it('a connection can have at most 10,000 watches', () => {
    const fixture = new WatchFixture();
    const reader = new Reader();
    for (let count = 0; count < 10_000; count += 1)
      fixture.request(reader, { op: 'watch', key: `/${count}` });
    const rejected = fixture.request(reader, watchAll);
    expect(rejected).to.have.property('error').that.includes({ code: 'BUSY', retry: true });
    fixture.request(reader, { op: 'unwatch', watch: 7 });
    expect(fixture.request(reader, watchAll)).to.include({ ok: true, watch: 10_001 });
  });
});

describe('incremental encoding of a large revision for watches', () => {
  const KEY_COUNT = 20_001;
  const REMOVAL_REV = KEY_COUNT + 1;
  const ENCODING_STEPS = 3;

  /** Starts three watches of a bulk removal. `steps` records which client each encoding step ran for. */
  function watchRemoval(isReplay: boolean, onStep = (_reader: Reader, _index: number) => {}) {
    const fixture = new WatchFixture();
    const steps: number[] = [];
    const readers = [0, 1, 2].map(index => {
      const reader = new Reader();
      const send = reader.push.bind(reader);
      function* encode(notifications: readonly Notification[], watch?: number): Work<void> {
        for (let step = 0; step < ENCODING_STEPS; step += 1) {
          steps.push(index);
          onStep(reader, index);
          yield;
        }
        send(notifications, watch);
      }
      reader.push = (notifications, watch) =>
        (notifications[0]?.revision?.isLarge ? encode : send)(notifications, watch);
      return reader;
    });
    for (let n = 0; n < KEY_COUNT; n += 1) apply(fixture.store, { op: 'set', key: `/${n}`, value: '' });
    fixture.do();
    if (isReplay) fixture.do({ op: 'remove', prefix: '/' });
    for (const reader of readers) fixture.request(reader, { ...watchAll, from: REMOVAL_REV });
    if (!isReplay) {
      fixture.manualClock.run();
      fixture.do({ op: 'remove', prefix: '/' });
    }
    return { scene: fixture, steps, readers };
  }

  long.unless(IS_MUTATION_RUN)('watches that replay a large revision encode it one at a time', () => {
    const { scene, steps, readers } = watchRemoval(true);
    scene.manualClock.run();
    expect(steps).to.have.length(3 * ENCODING_STEPS);
    expect(steps.filter((index, position) => index !== steps[position - 1])).to.have.members([0, 1, 2]);
    expect(readers.map(({ revs }) => revs)).to.deep.equal(Array(3).fill([REMOVAL_REV]));
  });

  long.unless(IS_MUTATION_RUN)(
    'a client that disconnects or hits backpressure during encoding does not block other watches',
    () => {
      const { scene, readers } = watchRemoval(false, (reader, index) => {
        if (index === 0) reader.leave();
        if (index === 1) reader.capacity = 0;
      });
      scene.manualClock.run();
      expect(readers.map(({ revs }) => revs)).to.deep.equal([[], [REMOVAL_REV], [REMOVAL_REV]]);
    },
  );

  long.unless(IS_MUTATION_RUN)(
    'entries are applied while a revision is being encoded, and later revisions follow in order',
    () => {
      const { scene, steps, readers } = watchRemoval(false);
      scene.set('/after', 'x'.repeat(300_000));
      expect([scene.watches.dispatchBeforeApply(), steps]).to.deep.equal([true, []]);
      scene.manualClock.run();
      expect(readers.map(({ revs }) => revs)).to.deep.equal(Array(3).fill([REMOVAL_REV, REMOVAL_REV + 1]));
    },
  );
});

describe('watches of a saturated node', () => {
  const longIt = long.unless(IS_MUTATION_RUN);
  const HISTORY = { revisions: 10_000, characters: 2_000_000 };
  const VALUE = 'x'.repeat(20_000);

  /** A client that accepts one notification per interval, in milliseconds of the manual clock. */
  class TimedReader extends Reader {
    readonly received: number[] = [];
    readonly #interval: number;
    #readAt = 0;

    constructor(interval: number) {
      super(1);
      this.#interval = interval;
    }

    override push(notifications: readonly Notification[], watch?: number): Work<void> | undefined {
      if (notifications[0]?.revision === undefined) return super.push(notifications, watch);
      for (const { revision } of notifications) this.received.push(Number(revision?.rev));
      this.capacity -= notifications.length;
      return undefined;
    }

    poll(now: number): void {
      if (now - this.#readAt < this.#interval) return;
      this.#readAt = now;
      this.read(Math.min(1, this.capacity + 1));
    }
  }

  /**
   * Applies writes as a replica does: up to 30 per Ready cycle, each taking 0.5 ms, and clients read only between
   * cycles. `writers` is the number of committed, unapplied entries. Returns how long the node paused, and the peak
   * size of the history.
   */
  function saturate(fixture: WatchFixture, readers: readonly TimedReader[], lastRev: number, writers = 30) {
    const { manualClock, store, watches } = fixture;
    const { state } = fixture.core;
    const result = { pausedMs: 0, maxCharacters: 0 };
    while (store.rev < lastRev) {
      const before = store.rev;
      state.commitIndex = Math.min(before + writers, lastRev);
      while (store.rev < Math.min(before + 30, state.commitIndex) && watches.dispatchBeforeApply()) {
        apply(store, { op: 'set', key: `/${store.rev % 10}`, value: VALUE });
        state.lastApplied = store.rev;
        manualClock.time += 0.5;
        result.maxCharacters = Math.max(result.maxCharacters, store.history.characters);
      }
      if (store.rev === before) {
        manualClock.time += 0.25;
        result.pausedMs += 0.25;
      }
      for (const fire of manualClock.timers.splice(0)) fire();
      watches.afterReadyCycle();
      for (const reader of readers) reader.poll(manualClock.time);
      manualClock.run();
      watches.sweep();
    }
    return result;
  }

  function fixtureWith(readers: readonly TimedReader[]): WatchFixture {
    const fixture = new WatchFixture(HISTORY);
    for (const reader of readers) fixture.request(reader, watchAll);
    fixture.manualClock.run();
    return fixture;
  }

  longIt(
    'pending events are dispatched before the next entry is applied once they exceed a byte threshold',
    () => {
      const reader = new TimedReader(0);
      const fixture = fixtureWith([reader]);
      reader.capacity = Number.POSITIVE_INFINITY;
      for (let rev = 1; rev <= 300; rev += 1) {
        expect(fixture.watches.dispatchBeforeApply()).to.equal(true);
        apply(fixture.store, { op: 'set', key: '/a', value: VALUE });
        expect(rev - reader.received.length).to.be.at.most(15);
      }
    },
  );

  longIt('a fast client gets every event, even if it reads only one per event-loop iteration', () => {
    const [fastReader, nonReader] = [new TimedReader(1), new TimedReader(Number.POSITIVE_INFINITY)];
    const fixture = fixtureWith([fastReader, nonReader]);
    saturate(fixture, [fastReader, nonReader], 600);
    expect(fastReader.closed).to.equal(undefined);
    expect(fastReader.received.length, 'it is never far behind').to.be.greaterThan(550);
    fastReader.read(Number.POSITIVE_INFINITY);
    fixture.manualClock.run();
    expect(fastReader.received).to.deep.equal(Array.from({ length: 600 }, (_, index) => index + 1));
  });

  longIt('a client that never reads does not pause the state machine, and the history stays bounded', () => {
    const nonReader = new TimedReader(Number.POSITIVE_INFINITY);
    const fixture = fixtureWith([nonReader]);
    const { pausedMs, maxCharacters } = saturate(fixture, [nonReader], 600);
    nonReader.isStalled = true;
    fixture.watches.sweep();
    expect(pausedMs).to.equal(0);
    expect(maxCharacters).to.be.at.most(2 * HISTORY.characters + 2 * VALUE.length);
    expect(nonReader.closed).to.include({ code: 'SLOW_CONSUMER', resume: 2 });
    expect(fixture.store.history.characters).to.be.at.most(HISTORY.characters);
  });

  longIt('a client that stops reading pauses the state machine at most once, briefly', () => {
    const reader = new TimedReader(1);
    const fixture = fixtureWith([reader]);
    saturate(fixture, [reader], 100);
    expect(saturate(fixture, [], 400).pausedMs).to.be.within(1, MAX_PAUSE_MS + 1);
  });

  longIt('a slow client rarely pauses the state machine, and its watch ends with SLOW_CONSUMER', () => {
    const slow = new TimedReader(100);
    const fixture = fixtureWith([slow]);
    const { pausedMs } = saturate(fixture, [slow], 600);
    expect(pausedMs / fixture.manualClock.time).to.be.below(0.1);
    expect(slow.closed).to.include({ code: 'SLOW_CONSUMER' });
  });

  longIt('the node applies at least 4 MB per second, however many watchers lag', () => {
    const readers = Array.from({ length: 20 }, (_, index) => new TimedReader(6 + index / 4));
    const fixture = fixtureWith(readers);
    const { pausedMs } = saturate(fixture, readers, 200);
    expect(pausedMs).to.be.within(1, (200 * VALUE.length) / 4_000 + MAX_PAUSE_MS);
  });

  for (const waiter of ['a write at the leader', 'a read at a follower']) {
    longIt(`pauses for slow watchers delay ${waiter} only for a limited time`, () => {
      const reader = new TimedReader(2.5);
      const fixture = fixtureWith([reader]);
      if (waiter.includes('leader')) fixture.core.state.role = 'leader';
      else fixture.reads.isWaiting = true;
      const { pausedMs } = saturate(fixture, [reader], 1_000, 1_000);
      expect(pausedMs).to.be.within(MAX_APPLY_DELAY_MS / 2, MAX_APPLY_DELAY_MS);
    });
  }

  longIt('a follower catches up at its watcher’s pace as long as no request is waiting', () => {
    const reader = new TimedReader(2.5);
    const fixture = fixtureWith([reader]);
    saturate(fixture, [reader], 1_000, 1_000);
    expect(reader.closed).to.equal(undefined);
    expect(reader.received.length).to.be.greaterThan(950);
  });

  longIt('the watches of one connection share that connection’s send capacity', () => {
    const fixture = new WatchFixture();
    const reader = new Reader(0);
    for (let count = 0; count < 2; count += 1) fixture.request(reader, watchAll);
    for (let rev = 1; rev <= 10; rev += 1) fixture.set('/a', LONG);
    for (let count = 0; count < 4; count += 1) {
      reader.read(1);
      fixture.manualClock.run();
    }
    expect(reader.lines.map(({ watch }) => watch)).to.have.members([1, 1, 2, 2]);
  });
});

describe('finding the watches of a changed key', () => {
  const removed = (key: string): KeyEvent => ({ key, entry: undefined, prev: undefined });
  const affectedGroups = (groups: WatchGroups, events: readonly KeyEvent[]) => {
    const work = groups.matchRevision(events);
    for (let steps = 1; ; steps += 1) {
      const { done, value } = work.next();
      if (done === true) return { steps, concerned: new Map(value) };
    }
  };

  it('the watch index matches a watch for exactly its keys, until the watch is released', () => {
    const groups = new WatchGroups();
    const keys = ['', '/', '/a', '/a/b', '/a/b/c', '/b', '/é'];
    const selections = keys.flatMap(text =>
      [false, true].flatMap((prev): WatchSelection[] => [
        { op: 'watch', prefix: text, prev },
        { op: 'watch', key: text, prev },
      ]),
    );
    const allGroups = selections.map(selection => groups.getOrCreate(selection));
    expect(new Set(allGroups).size).to.equal(selections.length);
    const events = keys.slice(1).map(removed);
    const { concerned } = affectedGroups(groups, events);
    for (const [index, { key: only, prefix = '' }] of selections.entries()) {
      const expected = events.filter(({ key }) =>
        only === undefined ? key.startsWith(prefix) : key === only,
      );
      const group = allGroups[index] ?? groups.cluster;
      expect(concerned.get(group) ?? []).to.deep.equal(expected);
    }
    for (const group of allGroups) groups.release(group);
    expect(affectedGroups(groups, events).concerned.size).to.equal(0);
  });

  it('the watch lookup runs in short steps, however many prefixes are watched', () => {
    const groups = new WatchGroups();
    for (let length = 0; length < 1_000; length += 1)
      groups.getOrCreate({ op: 'watch', prefix: `${'a'.repeat(length)}b` });
    const events = Array.from({ length: 1_000 }, (_, index) => removed(`${'a'.repeat(1_000)}${index}`));
    expect(affectedGroups(groups, events).steps).to.be.above(50);
  });
});

describe('large groups of watches', () => {
  const openMany = (fixture: WatchFixture, count: number, prefixOf = (_: number) => '') =>
    Array.from({ length: count }, (_, index) => {
      const reader = new StreamReader();
      fixture.request(reader, { op: 'watch', prefix: prefixOf(index) });
      return reader;
    });

  it('a large group shares one batch for the revisions that wait for dispatch', () => {
    const fixture = new WatchFixture();
    const readers = openMany(fixture, 100);
    for (const key of 'abc') fixture.set(key);
    fixture.manualClock.run();
    for (const { revs } of readers) expect(revs).to.deep.equal([1, 2, 3]);
    const batches = readers.flatMap(reader => reader.batches);
    expect([batches.length, new Set(batches).size]).to.deep.equal([100, 1]);
  });

  it('a watcher that keeps up gets each revision on its own', () => {
    const fixture = new WatchFixture();
    const readers = openMany(fixture, 100);
    for (const key of 'abc') {
      fixture.set(key);
      fixture.manualClock.run();
    }
    for (const { revs, batches } of readers) expect([revs, batches.length]).to.deep.equal([[1, 2, 3], 3]);
  });

  it('a compaction waits for the batches of a group that keeps up', () => {
    const fixture = new WatchFixture();
    fixture.watches.afterReadyCycle();
    const readers = openMany(fixture, 100);
    for (const key of 'abc') fixture.set(key);
    fixture.do({ op: 'compact', rev: 2 });
    fixture.manualClock.cost = 1;
    // A sweep drops the cached batches.
    for (const { due } = fixture.manualClock; due.length > 0; fixture.watches.sweep()) due.shift()?.();
    for (const { revs, closed } of readers) expect([revs, closed]).to.deep.equal([[1, 2, 3], undefined]);
    expect(fixture.store.history.compacted).to.equal(2);
  });

  long.unless(IS_MUTATION_RUN)(
    'a dispatch that runs out of time before an entry continues, even if no revision follows',
    () => {
      const fixture = new WatchFixture();
      const readers = openMany(fixture, 100);
      apply(fixture.store, { op: 'set', key: 'a', value: 'v'.repeat(300_000) });
      fixture.manualClock.cost = 1;
      while (!fixture.watches.dispatchBeforeApply()) fixture.watches.afterReadyCycle();
      fixture.watches.afterReadyCycle();
      fixture.manualClock.run();
      for (const { revs } of readers) expect(revs).to.deep.equal([1]);
    },
  );

  long.unless(IS_MUTATION_RUN)(
    'each revision arrives once and in order, whatever the sizes, time slices and backpressure',
    () => {
      const fixture = new WatchFixture();
      const random = new Random(1);
      const prefixOf = (index: number) => (index < 70 ? 'a' : 'b');
      const readers = openMany(fixture, 73, prefixOf);
      const expected: Record<string, number[]> = { a: [], b: [] };
      fixture.manualClock.cost = 0.02;
      for (let rev = 1; rev <= 100; rev += 1) {
        const key = 'aabc'.charAt(random.below(4));
        fixture.set(key, 'v'.repeat(rev % 40 === 0 ? 70_000 : 1));
        expected[key]?.push(rev);
        random.pick(readers).read(random.below(3));
        while (random.chance(0.5)) fixture.manualClock.due.shift()?.();
      }
      for (const reader of readers) reader.read(Number.POSITIVE_INFINITY);
      fixture.manualClock.run();
      for (const [index, { revs }] of readers.entries())
        expect(revs).to.deep.equal(expected[prefixOf(index)]);
      expect(readers.some(({ batches }) => batches.some(({ length }) => length > 1))).to.equal(true);
    },
  );
});

describe('watches that are acknowledged before their read barrier', () => {
  /** A user with one confirmed watch, and two early ones whose barrier has been requested. */
  function openEarly() {
    const fixture = new WatchFixture();
    const hash = cheapHash('secret');
    fixture.do(
      { op: 'upgrade', level: MAX_FEATURE_LEVEL, version: '' },
      { op: 'set-user', user: 'root', hash, all: true },
      { op: 'set-role', role: 'r', read: ['a', 'b'] },
      { op: 'set-user', user: 'ann', hash, roles: ['r'] },
    );
    const [root, ann] = ['root', 'ann'].map(user => fixture.store.access.loginOf({ user })) as [
      number,
      number,
    ];
    fixture.do({ op: 'access', on: true, by: root });
    const reader = new StreamReader();
    const watch = (key: string) =>
      fixture.request(reader, { op: 'watch', key, from: fixture.store.rev + 1 }, ann);
    watch('a');
    const barriers: { responder: Responder; run: () => void }[] = [];
    fixture.reads.confirm = (responder, run) => void barriers.push({ responder, run });
    for (const key of 'bb') expect(watch(key)).to.include({ ok: true });
    for (const fire of fixture.manualClock.timers.splice(0)) fire();
    fixture.do({ op: 'set', key: 'b', value: '', by: root });
    fixture.manualClock.run();
    expect([barriers.length, reader.lines]).to.deep.equal([1, []]);
    return { fixture, reader, root, watch, barrier: barriers[0] as (typeof barriers)[number] };
  }

  it('they share one barrier, and get their events after it', () => {
    const { fixture, reader, barrier } = openEarly();
    barrier.run();
    fixture.manualClock.run();
    expect(reader.revs).to.deep.equal([fixture.store.rev, fixture.store.rev]);
  });

  it('they get no event if the permission was revoked before the barrier', () => {
    const { fixture, reader, root, barrier } = openEarly();
    fixture.do({ op: 'set-role', role: 'r', read: ['a'], by: root });
    barrier.run();
    fixture.manualClock.run();
    expect(reader.lines.map(({ closed }) => closed?.code)).to.deep.equal(['DENIED', 'DENIED']);
  });

  it('they are closed if the barrier fails', () => {
    const { fixture, reader, barrier } = openEarly();
    barrier.responder.reply(failed(failure('NO_LEADER', 'no leader')));
    fixture.manualClock.run();
    expect(reader.lines.map(({ closed }) => closed?.code)).to.deep.equal(['NO_LEADER', 'NO_LEADER']);
  });

  it('a watch that this node would deny waits for the barrier', () => {
    expect(() => openEarly().watch('c')).to.throw('no answer');
  });
});
