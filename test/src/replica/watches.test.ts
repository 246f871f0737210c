import { expect } from 'chai';
import type { Clock } from '../../../src/ports/clock.ts';
import type { Client, ClientListener, Notification } from '../../../src/ports/requests.ts';
import type { ReplicaContext } from '../../../src/replica/context.ts';
import { MAX_APPLY_DELAY_MS, MAX_PAUSE_MS, WatchPacing } from '../../../src/replica/watch-pacing.ts';
import { WatchGroups } from '../../../src/replica/watcher.ts';
import { Watches } from '../../../src/replica/watches.ts';
import type { Command } from '../../../src/state/command-levels.ts';
import { apply } from '../../../src/state/commands.ts';
import type { KeyEvent } from '../../../src/state/history.ts';
import { Store } from '../../../src/state/store.ts';
import type { WatchRequest } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { withSeed } from '../../../tools/shared/random.ts';

// biome-ignore lint/suspicious/noExplicitAny: a test says what it expects of each field
type Line = Readonly<Record<string, any>>;

/** A manual clock, and a queue of scheduled callbacks. */
class ManualClock {
  time = 0;
  /** Milliseconds that each clock reading takes. */
  cost = 0;
  readonly due: (() => void)[] = [];
  readonly clock: Clock = {
    date: () => 0,
    now: () => {
      this.time += this.cost;
      return this.time;
    },
    soon: run => void this.due.push(run),
    after: () => ({ stop: () => {} }),
    every: () => ({ stop: () => {} }),
  };

  /** Runs all due callbacks and those that they schedule, and returns the number of iterations. */
  run(): number {
    let turns = 0;
    for (let next = this.due.shift(); next !== undefined; next = this.due.shift()) {
      turns += 1;
      next();
    }
    return turns;
  }
}

/** A client that accepts a limited number of lines before it applies backpressure. */
class Reader implements Client {
  readonly lines: Line[] = [];
  readonly isClosed = false;
  room: number;
  #listener: ClientListener | undefined;

  constructor(room = Number.POSITIVE_INFINITY) {
    this.room = room;
  }

  push(notifications: Notification, watch?: number): void {
    this.lines.push(JSON.parse(`{"watch":${watch},${notifications.text}}`) as Line);
    this.room -= 1;
  }

  get isFull(): boolean {
    return this.room <= 0;
  }

  setListener(listener: ClientListener): void {
    this.#listener = listener;
  }

  read(room: number): void {
    this.room = room;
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

class Scene {
  readonly hands = new ManualClock();
  readonly clock = this.hands.clock;
  readonly store: Store;
  readonly watches: Watches;
  isConfirmed = true;
  hasHeartbeats = true;
  readonly reads = {
    confirm: (_: unknown, run: () => void) => void (this.isConfirmed && run()),
    isWaiting: false,
  };
  readonly scheduleReadyCycle = () => {};
  readonly core = {
    state: { id: 'n1', role: 'follower', commit: 0, applied: 0 },
    membership: { isRemoved: false },
  };

  constructor(history = { revisions: 1_000, characters: 100_000_000 }) {
    this.store = new Store(undefined, history);
    const cluster = { events: [{ type: 'leader', id: 'n1', address: 'a', term: 1 }] };
    this.watches = new Watches(this as unknown as ReplicaContext, this.reads, cluster);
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

  ask(client: Client, request: WatchRequest): Outcome {
    let outcome: Outcome | undefined;
    const responder = {
      client,
      deadline: Number.POSITIVE_INFINITY,
      reply: (answer: Outcome, onSent?: () => void) => {
        outcome = answer;
        onSent?.();
      },
    };
    this.watches.watch(request, responder);
    if (outcome === undefined) throw new Error('no answer');
    return outcome;
  }
}

const all = { op: 'watch', prefix: '' } as const;

describe('watches', () => {
  it('events are sent in separate event-loop iterations, after the write is applied', () => {
    const scene = new Scene();
    const reader = new Reader();
    scene.ask(reader, all);
    scene.set('/a');
    expect(reader.lines).to.deep.equal([]);
    scene.hands.run();
    expect(reader.revs).to.deep.equal([1]);
  });

  it('a watch gets every revision of its keys once and in order, however slowly its client reads', () =>
    withSeed(random => {
      for (let game = 0; game < 30; game += 1) {
        const scene = new Scene({ revisions: 100_000, characters: 100_000_000 });
        scene.hands.cost = random.pick([0, 1, 4, 20]); // 20: one step takes longer than a turn
        const watching: { reader: Reader; key?: string; prefix?: string; from: number }[] = [];
        for (let step = 0; step < 400; step += 1) {
          const key = random.pick(['/a', '/a/b', '/a/b/c', '/b', '/\u{1f600}']);
          if (random.chance(0.1) && watching.length < 12) {
            const what = random.chance(0.5) ? { key } : { prefix: random.pick(['', '/', '/a', '/a/', key]) };
            const from = 1 + random.below(scene.store.rev + 1);
            const reader = new Reader(random.chance(0.5) ? random.below(5) : Number.POSITIVE_INFINITY);
            expect(scene.ask(reader, { op: 'watch', ...what, from, prev: random.chance(0.5) }).ok).to.equal(
              true,
            );
            watching.push({ reader, from, ...what });
          } else if (random.chance(0.1)) scene.do({ op: 'remove', prefix: key });
          else scene.set(key, String(step));
          if (random.chance(0.3)) scene.hands.due.shift()?.();
          if (random.chance(0.2) && watching.length > 0) random.pick(watching).reader.read(random.below(20));
        }
        for (const { reader } of watching) reader.read(Number.POSITIVE_INFINITY);
        scene.hands.run();
        for (const { reader, key, prefix = '', from } of watching) {
          const expected: object[] = [];
          for (let rev = from; rev <= scene.store.rev; rev += 1) {
            const keys = (scene.store.history.at(rev) ?? []).map(event => event.key);
            const mine = keys.filter(name => (key === undefined ? name.startsWith(prefix) : name === key));
            if (mine.length > 0) expected.push({ rev, keys: mine });
          }
          const notifications = reader.lines.filter(({ progress }) => progress !== true);
          const received = notifications.map(({ rev, events }) => ({
            rev,
            keys: events.map((event: Line) => event.key),
          }));
          expect(received).to.deep.equal(expected);
        }
      }
    }));

  it('the JSON text of an event is created once for all watches', () => {
    const scene = new Scene();
    let written = 0;
    const value = {
      toJSON: () => {
        written += 1;
        return 'v';
      },
    } as unknown as string;
    const readers = Array.from({ length: 1_000 }, () => new Reader());
    const set = { op: 'set', key: '/a/b', value } as const;
    scene.do(set);
    for (const [at, reader] of readers.entries()) {
      scene.ask(reader, { op: 'watch', prefix: '/a/b'.slice(0, at % 5), from: 1 });
    }
    scene.hands.run();
    scene.do(set);
    scene.hands.run();
    expect(written).to.equal(2);
    for (const { revs } of readers) expect(revs).to.deep.equal([1, 2]);
  });

  it('a thousand watches with different prefixes share the memory of a large event', () => {
    const scene = new Scene({ revisions: 1_000, characters: 2_000_000 });
    const reader = new Reader();
    reader.push = () => {};
    const key = 'x'.repeat(1_000);
    for (let length = 1; length <= 1_000; length += 1)
      scene.ask(reader, { op: 'watch', prefix: key.slice(0, length) });
    const before = process.memoryUsage().heapUsed;
    for (let rev = 0; rev < 5; rev += 1) {
      scene.set(key, 'y'.repeat(400_000));
      scene.hands.run();
    }
    expect(process.memoryUsage().heapUsed - before).to.be.lessThan(256 * 1_048_576);
  });

  it('sending to many watches is split into slices of a few milliseconds', () => {
    const scene = new Scene();
    const readers = Array.from({ length: 200 }, () => new Reader());
    for (const reader of readers) scene.ask(reader, all);
    scene.hands.run();
    scene.hands.cost = 1;
    scene.set('/a');
    expect(scene.hands.run()).to.be.greaterThan(10);
    for (const { revs } of readers) expect(revs).to.deep.equal([1]);
  });

  it('a removal of many keys is one revision for a watch, even beyond the limit of the history', () => {
    const scene = new Scene({ revisions: 1_000, characters: 200_000 });
    const [whole, prefix, late] = [new Reader(), new Reader(), new Reader(1)];
    for (let n = 0; n < 5_000; n += 1) apply(scene.store, { op: 'set', key: `/big/${n}`, value: 'x' });
    scene.do();
    scene.ask(whole, all);
    scene.ask(prefix, { op: 'watch', prefix: '/big/1', prev: true });
    scene.ask(late, all);
    scene.hands.run();
    scene.hands.cost = 1;
    scene.set('/before');
    scene.do({ op: 'remove', prefix: '/big/' }, { op: 'set', key: '/after', value: '' });
    expect(scene.hands.run()).to.be.greaterThan(10);
    late.read(10);
    scene.hands.run();
    expect(whole.revs).to.deep.equal([5_001, 5_002, 5_003]);
    expect(whole.lines[1]?.events).to.have.length(5_000);
    expect(prefix.lines.map(({ rev, events }) => [rev, events.length])).to.deep.equal([[5_002, 1_111]]);
    expect(prefix.lines[0]?.events[0]).to.deep.include({ type: 'remove', key: '/big/1' });
    expect(late.revs).to.deep.equal(whole.revs);
    expect(scene.store.history.characters).to.be.at.most(200_000);
  });

  it('watches that resume together before a large removal share its text', () => {
    const scene = new Scene();
    for (let n = 0; n < 5_000; n += 1) apply(scene.store, { op: 'set', key: `/big/${n}`, value: 'x' });
    scene.do({ op: 'remove', prefix: '/big/' });
    const received = new Set<Notification>();
    const come = () => {
      const reader = new Reader();
      reader.push = notifications => void received.add(notifications);
      scene.ask(reader, { ...all, from: 5_001 });
    };
    for (let n = 0; n < 50; n += 1) come();
    scene.hands.run();
    come();
    scene.hands.run();
    expect(received.size).to.equal(1);
    const [text] = received;
    scene.hands.time += 60_000;
    scene.watches.sweep();
    received.clear();
    come();
    scene.hands.run();
    expect([...received], 'it is not kept for ever').to.not.include(text);
  });

  it('a watch whose revision exceeds the line limit ends with COMPACTED, and other watches continue', () => {
    const scene = new Scene();
    const [whole, part, past] = [new Reader(), new Reader(), new Reader()];
    // Each of these characters takes six in a line.
    const value = '\u0001'.repeat(500_000);
    for (let n = 0; n < 30; n += 1) scene.set(`/big/${n}`, value);
    scene.ask(whole, { ...all, prev: true });
    scene.ask(part, { op: 'watch', prefix: '/big/1' });
    scene.hands.run();
    scene.do({ op: 'remove', prefix: '/big/' });
    scene.hands.run();
    expect(whole.revs).to.deep.equal([]);
    expect(whole.closed).to.include({ code: 'COMPACTED', compacted: 31 });
    expect(part.revs).to.deep.equal([31]);
    scene.ask(past, { ...all, prev: true, from: 31 });
    scene.hands.run();
    expect(past.closed).to.include({ code: 'COMPACTED', compacted: 31 });
    expect(scene.watches.count).to.equal(1);
  });

  it('a slow client delays no other watch, and gets every event later', () => {
    const scene = new Scene();
    const [quick, slow] = [new Reader(), new Reader(2)];
    for (const reader of [quick, slow]) scene.ask(reader, all);
    for (let rev = 1; rev <= 100; rev += 1) scene.set('/a', 'x');
    scene.hands.run();
    expect([quick.revs.length, slow.revs.length]).to.deep.equal([100, 2]);
    slow.read(3);
    scene.hands.run();
    expect(slow.revs).to.deep.equal([1, 2, 3, 4, 5]);
    slow.read(1_000);
    scene.hands.run();
    scene.set('/a', 'y');
    scene.hands.run();
    expect(slow.revs).to.deep.equal(quick.revs);
  });

  it('a stalled watch with too much unsent data ends with SLOW_CONSUMER and the revision at which to resume', () => {
    const scene = new Scene();
    const [quick, slow] = [new Reader(), new Reader(1)];
    for (const reader of [quick, slow]) scene.ask(reader, all);
    for (let rev = 1; rev <= 20; rev += 1) {
      scene.set('/a', 'x'.repeat(500_000));
      scene.hands.run();
    }
    scene.watches.sweep();
    expect(slow.closed, 'a short hiccup is no stall').to.equal(undefined);
    scene.hands.time += 4_000;
    scene.watches.sweep();
    expect(slow.revs).to.deep.equal([1]);
    expect(slow.closed).to.include({ code: 'SLOW_CONSUMER', resume: 2 });
    expect(slow.closed).to.have.all.keys('code', 'message', 'resume');
    expect(quick.revs).to.have.length(20);
    expect(scene.watches.count).to.equal(1);
    slow.read(100);
    expect(scene.ask(slow, { ...all, from: slow.closed?.resume })).to.include({ ok: true, watch: 2 });
    scene.hands.run();
    expect(slow.revs).to.deep.equal(quick.revs);
  });

  it('a watch that starts at an earlier revision gets a progress message when it has caught up', () => {
    const scene = new Scene();
    for (const key of ['/a', '/b', '/a', '/c']) scene.set(key);
    const received = (key: string, from: number) => {
      const reader = new Reader();
      scene.ask(reader, { op: 'watch', key, from });
      scene.hands.run();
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

  it('a watch that starts far in the past does not count as slow', () => {
    const scene = new Scene();
    for (let rev = 1; rev <= 50; rev += 1) scene.set('/a', 'x'.repeat(500_000));
    const reader = new Reader(1);
    scene.ask(reader, { ...all, from: 1 });
    for (let rev = 51; rev <= 100; rev += 1) {
      scene.set('/a', 'x'.repeat(500_000));
      scene.hands.run();
    }
    for (let reading = 0; reading < 99; reading += 1) {
      reader.read(1);
      scene.hands.run();
    }
    expect(reader.revs).to.have.length(100);
    expect(reader.closed).to.equal(undefined);
  });

  it('a slow watch ends with SLOW_CONSUMER when the history no longer has its next revision', () => {
    const scene = new Scene({ revisions: 10, characters: 1_000_000 });
    const reader = new Reader(1);
    scene.ask(reader, all);
    for (let rev = 1; rev <= 50; rev += 1) {
      scene.set('/a');
      scene.hands.run();
    }
    reader.read(10);
    scene.hands.run();
    expect(reader.revs).to.deep.equal([1]);
    expect(reader.closed).to.include({ code: 'SLOW_CONSUMER', resume: 2 });
    const rejected = scene.ask(reader, { ...all, from: 2 });
    expect(rejected).to.have.property('error').that.includes({ code: 'COMPACTED', compacted: 40 });
    expect(scene.ask(reader, { ...all, from: 41 }).ok).to.equal(true);
  });

  it('a watch gets all revisions of one event-loop iteration, even beyond the limit of the history', () => {
    const scene = new Scene({ revisions: 100, characters: 1_000_000 });
    const reader = new Reader();
    scene.ask(reader, all);
    scene.hands.run();
    scene.do(...Array.from({ length: 1_000 }, (): Command => ({ op: 'set', key: '/a', value: '' })));
    scene.hands.run();
    expect(reader.revs).to.deep.equal(Array.from({ length: 1_000 }, (_, at) => at + 1));
  });

  it('a node delays applying its next entry while its watches are far behind', () => {
    const scene = new Scene({ revisions: 10, characters: 1_000_000 });
    const readers = Array.from({ length: 20 }, () => new Reader());
    for (const reader of readers) scene.ask(reader, all);
    scene.hands.run();
    for (let rev = 1; rev <= 9; rev += 1) apply(scene.store, { op: 'set', key: '/a', value: '' });
    scene.hands.cost = 1;
    let turns = 1;
    for (; !scene.watches.dispatchBeforeApply(); turns += 1)
      expect(scene.hands.time).to.be.at.most(turns * 12);
    expect(turns).to.be.greaterThan(5);
    for (const { revs } of readers) expect(revs).to.include(4);
  });

  it('after a snapshot is installed, a watch continues if the history has its next revision, or ends with COMPACTED', () => {
    for (const [revisions, expected] of [
      [5, 'COMPACTED'],
      [50, undefined],
    ] as const) {
      const scene = new Scene();
      const reader = new Reader();
      scene.ask(reader, all);
      scene.set('/a');
      scene.hands.run();
      const other = new Store(undefined, { revisions, characters: 1_000_000 });
      for (let rev = 1; rev <= 20; rev += 1) apply(other, { op: 'set', key: '/a', value: '' });
      scene.store.replaceWith(other);
      scene.watches.afterReadyCycle();
      scene.hands.run();
      expect(reader.closed?.code).to.equal(expected);
      if (expected === undefined) expect(reader.revs).to.have.length(20);
      else expect(reader.closed).to.include({ compacted: 15 });
    }
  });

  it('an idle watch gets a progress message every ten seconds', () => {
    const scene = new Scene();
    const [idle, busy, behind] = [new Reader(), new Reader(), new Reader(0)];
    scene.set('/before');
    scene.ask(idle, { op: 'watch', key: '/none' });
    scene.ask(busy, all);
    scene.ask(behind, { ...all, from: 1 });
    const cluster = new Reader();
    scene.ask(cluster, { op: 'watch', cluster: true });
    for (let second = 0; second < 25; second += 1) {
      scene.set('/a');
      scene.hands.run();
      scene.hands.time += 1_000;
      scene.watches.sweep();
    }
    expect(idle.lines).to.deep.equal([
      { watch: 1, rev: 11, progress: true },
      { watch: 1, rev: 21, progress: true },
    ]);
    expect(busy.lines).to.have.length(25);
    expect(behind.lines).to.have.length(0);
    expect(cluster.lines).to.deep.equal([
      { watch: 1, events: [{ type: 'leader', id: 'n1', address: 'a', term: 1 }] },
      ...idle.lines,
    ]);
  });

  it('a watch from a future revision is rejected only after the leader has confirmed the latest revision', () => {
    const scene = new Scene();
    const reader = new Reader();
    scene.isConfirmed = false;
    expect(() => scene.ask(reader, { ...all, from: 5 })).to.throw('no answer');
    expect(() => scene.ask(reader, all)).to.throw('no answer');
    expect(scene.ask(reader, { ...all, from: 1 }).ok).to.equal(true);
    scene.isConfirmed = true;
    const rejected = scene.ask(reader, { ...all, from: 5 });
    const future = { code: 'FUTURE_REV', definite: true, rev: 0 };
    expect(rejected)
      .to.have.property('error')
      .that.includes({ ...future, retry: false });
    scene.hasHeartbeats = false;
    const early = scene.ask(reader, { ...all, from: 5 });
    expect(early)
      .to.have.property('error')
      .that.includes({ ...future, retry: true });
  });

  it('watches end when their client disconnects, and free their memory', () => {
    const scene = new Scene();
    const readers = Array.from({ length: 10 }, () => new Reader(1));
    for (const reader of readers) {
      scene.ask(reader, all);
      scene.ask(reader, { op: 'watch', key: '/a' });
      scene.ask(reader, { op: 'watch', cluster: true });
    }
    expect(scene.watches.count).to.equal(30);
    for (let rev = 0; rev < 5; rev += 1) scene.set('/a');
    scene.hands.run();
    for (const reader of readers) reader.leave();
    scene.set('/a');
    scene.hands.run();
    expect(scene.watches.count).to.equal(0);
    expect(scene.ask(new Reader(), all)).to.include({ watch: 1 });
  });

  it('a node that stops cancels its watches with the revision at which to resume', () => {
    const scene = new Scene();
    const [level, behind] = [new Reader(), new Reader(1)];
    for (const reader of [level, behind]) scene.ask(reader, all);
    for (let rev = 1; rev <= 5; rev += 1) scene.set('/a');
    scene.hands.run();
    for (const reader of [level, behind]) reader.shutDown();
    expect(level.closed).to.include({ code: 'SHUTTING_DOWN', resume: 6 });
    expect(behind.closed).to.include({ code: 'SHUTTING_DOWN', resume: 2 });
    expect(scene.watches.count).to.equal(0);
  });

  it('a removed node cancels its watches with NOT_LEADER, and accepts no new ones', () => {
    const scene = new Scene();
    const [level, behind] = [new Reader(), new Reader(1)];
    for (const reader of [level, behind]) scene.ask(reader, all);
    scene.ask(level, { op: 'watch', cluster: true });
    for (let rev = 1; rev <= 5; rev += 1) scene.set('/a');
    scene.hands.run();
    scene.watches.sweep();
    expect(scene.watches.count).to.equal(3);
    scene.core.membership.isRemoved = true;
    scene.watches.sweep();
    expect(level.closed).to.include({ code: 'NOT_LEADER', removed: true, resume: 6 });
    expect(behind.closed).to.include({ code: 'NOT_LEADER', removed: true, resume: 2 });
    expect(scene.watches.count).to.equal(0);
    for (const request of [{ ...all, from: 2 }, { op: 'watch', cluster: true } as const])
      expect(scene.ask(new Reader(), request)).to.have.nested.property('error.code', 'NOT_LEADER');
  });

  it('a progress request gets its reply once all watches of the connection have caught up', () => {
    const scene = new Scene();
    const [slow, level] = [new Reader(2), new Reader()];
    const progressOf = (client: Reader) => {
      const answers: Outcome[] = [];
      const answer = (outcome: Outcome) => void answers.push(outcome);
      scene.watches.watch({ op: 'progress' }, { client, deadline: Number.POSITIVE_INFINITY, reply: answer });
      return answers;
    };
    expect(progressOf(slow)).to.deep.equal([{ ok: true, rev: 0 }]);
    for (const reader of [slow, level]) scene.ask(reader, all);
    scene.ask(slow, { op: 'watch', key: '/b' });
    for (const key of ['/a', '/b', '/a']) scene.set(key);
    const [ofSlow, ofLevel] = [progressOf(slow), progressOf(level)];
    scene.hands.run();
    expect(ofLevel).to.deep.equal([{ ok: true, rev: 3 }]);
    expect(ofSlow).to.deep.equal([]);
    slow.read(2);
    scene.set('/a');
    scene.hands.run();
    expect(ofSlow).to.deep.equal([]);
    slow.read(10);
    scene.hands.run();
    expect(ofSlow).to.deep.equal([{ ok: true, rev: 4 }]);
    expect(slow.lines).to.have.length(5);
  });

  it('a connection can have at most 10,000 watches', () => {
    const scene = new Scene();
    const reader = new Reader();
    for (let count = 0; count < 10_000; count += 1) scene.ask(reader, { op: 'watch', key: `/${count}` });
    const rejected = scene.ask(reader, all);
    expect(rejected).to.have.property('error').that.includes({ code: 'BUSY', retry: true });
    scene.ask(reader, { op: 'unwatch', watch: 7 });
    expect(scene.ask(reader, all)).to.include({ ok: true, watch: 10_001 });
  });
});

describe('watches whose clients encode a large revision in steps', () => {
  const KEYS = 20_001;
  const REMOVAL = KEYS + 1;
  const STEPS = 3;

  /** Three watches of a large removal. `steps` has the index of the client for each step of encoding. */
  function watchRemoval(isReplay: boolean, onStep = (_reader: Reader, _index: number) => {}) {
    const scene = new Scene();
    const steps: number[] = [];
    const readers = [0, 1, 2].map(index => {
      const reader: Reader = Object.assign(new Reader(), {
        *prepare() {
          for (let step = 0; step < STEPS; step += 1) {
            steps.push(index);
            yield;
            onStep(reader, index);
          }
        },
      });
      return reader;
    });
    for (let n = 0; n < KEYS; n += 1) apply(scene.store, { op: 'set', key: `/${n}`, value: '' });
    scene.do();
    if (isReplay) scene.do({ op: 'remove', prefix: '/' });
    for (const reader of readers) scene.ask(reader, { ...all, from: REMOVAL });
    if (!isReplay) {
      scene.hands.run();
      scene.do({ op: 'remove', prefix: '/' });
    }
    return { scene, steps, readers };
  }

  it('replaying watches encode one after the other', () => {
    const { scene, steps, readers } = watchRemoval(true);
    scene.hands.run();
    expect(steps).to.have.length(3 * STEPS);
    expect(steps.filter((index, at) => index !== steps[at - 1])).to.have.members([0, 1, 2]);
    expect(readers.map(({ revs }) => revs)).to.deep.equal(Array(3).fill([REMOVAL]));
  });

  it('a client that disconnects or fills up while it encodes does not block the others', () => {
    const { scene, readers } = watchRemoval(false, (reader, index) => {
      if (index === 0) reader.leave();
      if (index === 1) reader.room = 0;
    });
    scene.hands.run();
    expect(readers.map(({ revs }) => revs)).to.deep.equal([[], [REMOVAL], [REMOVAL]]);
  });

  it('applying does not wait for the encoding, and later revisions follow in order', () => {
    const { scene, steps, readers } = watchRemoval(false);
    scene.set('/after', 'x'.repeat(300_000));
    expect([scene.watches.dispatchBeforeApply(), steps]).to.deep.equal([true, []]);
    scene.hands.run();
    expect(readers.map(({ revs }) => revs)).to.deep.equal(Array(3).fill([REMOVAL, REMOVAL + 1]));
  });
});

describe('watches of a saturated node', () => {
  const HISTORY = { revisions: 10_000, characters: 2_000_000 };
  const VALUE = 'x'.repeat(20_000);

  /** A client that takes one notification at a time, each this many milliseconds of the scene's clock. */
  class TimedReader extends Reader {
    readonly received: number[] = [];
    readonly #interval: number;
    #readAt = 0;

    constructor(interval: number) {
      super(1);
      this.#interval = interval;
    }

    override push(notification: Notification, watch?: number): void {
      if (notification.revision === undefined) super.push(notification, watch);
      else {
        this.received.push(notification.revision.rev);
        this.room -= 1;
      }
    }

    poll(now: number): void {
      if (now - this.#readAt < this.#interval) return;
      this.#readAt = now;
      this.read(1);
    }
  }

  /**
   * Applies writes as a replica does: up to 30 per Ready cycle, each taking 0.5 ms, and clients read only between
   * cycles. `writers` is the number of committed, unapplied entries. Returns how long the node paused, and the peak
   * size of the history.
   */
  function saturate(scene: Scene, readers: readonly TimedReader[], lastRev: number, writers = 30) {
    const { hands, store, watches } = scene;
    const { state } = scene.core;
    const result = { pausedMs: 0, maxCharacters: 0 };
    while (store.rev < lastRev) {
      const before = store.rev;
      state.commit = Math.min(before + writers, lastRev);
      while (store.rev < Math.min(before + 30, state.commit) && watches.dispatchBeforeApply()) {
        apply(store, { op: 'set', key: `/${store.rev % 10}`, value: VALUE });
        state.applied = store.rev;
        hands.time += 0.5;
        result.maxCharacters = Math.max(result.maxCharacters, store.history.characters);
      }
      if (store.rev === before) {
        hands.time += 0.25;
        result.pausedMs += 0.25;
      }
      watches.afterReadyCycle();
      for (const reader of readers) reader.poll(hands.time);
      hands.run();
      watches.sweep();
    }
    return result;
  }

  function sceneWith(readers: readonly TimedReader[]): Scene {
    const scene = new Scene(HISTORY);
    for (const reader of readers) scene.ask(reader, all);
    scene.hands.run();
    return scene;
  }

  it('applying waits for dispatch by bytes, so events never pile up', () => {
    const reader = new TimedReader(0);
    const scene = sceneWith([reader]);
    reader.room = Number.POSITIVE_INFINITY;
    for (let rev = 1; rev <= 300; rev += 1) {
      expect(scene.watches.dispatchBeforeApply()).to.equal(true);
      apply(scene.store, { op: 'set', key: '/a', value: VALUE });
      expect(rev - reader.received.length).to.be.at.most(15);
    }
  });

  it('a prompt client gets every event, although it can take only one per event-loop iteration', () => {
    const [prompt, deaf] = [new TimedReader(1), new TimedReader(Number.POSITIVE_INFINITY)];
    const scene = sceneWith([prompt, deaf]);
    saturate(scene, [prompt, deaf], 600);
    expect(prompt.closed).to.equal(undefined);
    expect(prompt.received.length, 'it is never far behind').to.be.greaterThan(550);
    prompt.read(Number.POSITIVE_INFINITY);
    scene.hands.run();
    expect(prompt.received).to.deep.equal(Array.from({ length: 600 }, (_, at) => at + 1));
  });

  it('a client that does not read causes no pause, and the history stays bounded', () => {
    const deaf = new TimedReader(Number.POSITIVE_INFINITY);
    const scene = sceneWith([deaf]);
    const { pausedMs, maxCharacters } = saturate(scene, [deaf], 600);
    scene.hands.time += 4_000;
    scene.watches.sweep();
    expect(pausedMs).to.equal(0);
    expect(maxCharacters).to.be.at.most(2 * HISTORY.characters + 2 * VALUE.length);
    expect(deaf.closed).to.include({ code: 'SLOW_CONSUMER', resume: 2 });
    expect(scene.store.history.characters).to.be.at.most(HISTORY.characters);
  });

  it('a client that stops reading causes at most one short pause', () => {
    const reader = new TimedReader(1);
    const scene = sceneWith([reader]);
    saturate(scene, [reader], 100);
    expect(saturate(scene, [], 400).pausedMs).to.be.within(1, MAX_PAUSE_MS + 1);
  });

  it('a slow client causes few pauses, and ends with SLOW_CONSUMER', () => {
    const slow = new TimedReader(100);
    const scene = sceneWith([slow]);
    const { pausedMs } = saturate(scene, [slow], 600);
    expect(pausedMs / scene.hands.time).to.be.below(0.1);
    expect(slow.closed).to.include({ code: 'SLOW_CONSUMER' });
  });

  it('however many clients are behind, the node applies 4 MB a second', () => {
    const readers = Array.from({ length: 20 }, (_, at) => new TimedReader(6 + at / 4));
    const scene = sceneWith(readers);
    const { pausedMs } = saturate(scene, readers, 200);
    expect(pausedMs).to.be.within(1, (200 * VALUE.length) / 4_000 + MAX_PAUSE_MS);
  });

  for (const waiter of ['a write at the leader', 'a read at a follower']) {
    it(`pauses hold back ${waiter} only for a limited time`, () => {
      const reader = new TimedReader(2.5);
      const scene = sceneWith([reader]);
      if (waiter.includes('leader')) scene.core.state.role = 'leader';
      else scene.reads.isWaiting = true;
      const { pausedMs } = saturate(scene, [reader], 1_000, 1_000);
      expect(pausedMs).to.be.within(MAX_APPLY_DELAY_MS / 2, MAX_APPLY_DELAY_MS);
    });
  }

  it('a follower catches up at the pace of its watcher, while no request waits', () => {
    const reader = new TimedReader(2.5);
    const scene = sceneWith([reader]);
    saturate(scene, [reader], 1_000, 1_000);
    expect(reader.closed).to.equal(undefined);
    expect(reader.received.length).to.be.greaterThan(950);
  });

  it('a follower does not fall further and further behind the leader for a watcher', () => {
    const pacing = new WatchPacing();
    const pausesAt = (step: number) =>
      pacing.pause(
        { commit: 100 * (step + 1), applied: step, isAwaited: false },
        0,
        step * MAX_APPLY_DELAY_MS,
      );
    expect([0, 1, 2, 3].map(pausesAt)).to.deep.equal([true, true, false, false]);
  });

  it('the watches of one connection share its capacity', () => {
    const scene = new Scene();
    const reader = new Reader(0);
    for (let count = 0; count < 2; count += 1) scene.ask(reader, all);
    for (let rev = 1; rev <= 10; rev += 1) scene.set('/a');
    for (let count = 0; count < 4; count += 1) {
      reader.read(1);
      scene.hands.run();
    }
    expect(reader.lines.map(({ watch }) => watch)).to.have.members([1, 1, 2, 2]);
  });
});

describe('finding the watches of a changed key', () => {
  const removed = (key: string): KeyEvent => ({ key, entry: undefined, prev: undefined });
  const concernedBy = (groups: WatchGroups, events: readonly KeyEvent[]) => {
    const work = groups.matchRevision(events);
    for (let steps = 1; ; steps += 1) {
      const { done, value } = work.next();
      if (done === true) return { steps, concerned: value };
    }
  };

  it('a watch is found for exactly its keys, until it is released', () => {
    const groups = new WatchGroups();
    const keys = ['', '/', '/a', '/a/b', '/a/b/c', '/b', '/é'];
    const selections = keys.flatMap(text =>
      [false, true].flatMap(prev => [
        { key: undefined, prefix: text, prev },
        { key: text, prefix: '', prev },
      ]),
    );
    const all = selections.map(selection => groups.getOrCreate(selection));
    expect(new Set(all).size).to.equal(selections.length);
    const events = keys.slice(1).map(removed);
    const { concerned } = concernedBy(groups, events);
    for (const [at, { key: only, prefix }] of selections.entries()) {
      const wanted = events.filter(({ key }) => (only === undefined ? key.startsWith(prefix) : key === only));
      const group = all[at] ?? groups.getOrCreate({ key: only, prefix, prev: false });
      expect(concerned.get(group) ?? []).to.deep.equal(wanted);
    }
    for (const group of all) groups.release(group);
    expect(concernedBy(groups, events).concerned.size).to.equal(0);
  });

  it('the search is split into short steps, however many prefixes are watched', () => {
    const groups = new WatchGroups();
    for (let length = 0; length < 1_000; length += 1)
      groups.getOrCreate({ key: undefined, prefix: `${'a'.repeat(length)}b`, prev: false });
    const events = Array.from({ length: 1_000 }, (_, at) => removed(`${'a'.repeat(1_000)}${at}`));
    expect(concernedBy(groups, events).steps).to.be.above(50);
  });
});
