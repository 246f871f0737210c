import { expect } from 'chai';
import type { Notification } from '../../../../server/ports/requests.ts';
import { MAX_SLICE_MS } from '../../../../server/replica/scheduler.ts';
import { withThresholds } from '../../../shared/thresholds.ts';
import { FakeClient, WatchingNode } from '../fake-client.ts';

const PROGRESS = { op: 'progress' };
/** Counts as half of the backlog at which a stalled watch is closed. */
const HUGE = { length: 5_000_000, toJSON: () => '' } as unknown as string;
/** Two of these do not fit in one batch. */
const LONG = { length: 40_000, toJSON: () => '' } as unknown as string;

describe('the delivery of revisions to watches', () => {
  withThresholds({
    readAheadWatchers: 64,
    largeRevisionEvents: 20_000,
    largeRevisionBytes: 8 * 1_024 * 1_024,
    watchBatchBytes: 64 * 1_024,
    undispatchedCharacters: 256 * 1_024,
  });

  let node: WatchingNode;

  beforeEach(() => {
    node = new WatchingNode();
    node.store.put = (key, value) => {
      // Bypasses the hash, so that a value can claim a size without taking the memory or the time.
      const entry = Object.getPrototypeOf(node.store).put.call(node.store, key, '');
      return Object.assign(entry, { value });
    };
  });

  function watching<Reader extends FakeClient>(client: Reader, fields?: object): Reader {
    node.watch(client, fields);
    return client;
  }

  const stalled = (client: FakeClient) => Object.assign(client, { isStalled: true });
  const keepRevisions = (revisions: number) => node.store.history.setBounds({ revisions, characters: 1e9 });

  it('nothing is scheduled without watches or new revisions, and one dispatch serves many cycles', () => {
    node.set(2);
    const client = watching(new FakeClient());
    node.set(0);
    expect(node.clock.due).to.have.length(0);
    node.set();
    node.set();
    expect([node.clock.due.length, node.clock.run(), client.log]).to.deep.equal([1, 1, '3 4']);
  });

  it('a watch gets no revision from before its start, even if that is still to be dispatched', () => {
    watching(new FakeClient());
    node.set(2);
    const [late, replaying] = [
      watching(new FakeClient()),
      watching(new FakeClient(), { key: '/b', from: 2 }),
    ];
    node.clock.cost = 4;
    node.clock.run();
    node.write();
    expect([late.log, replaying.log]).to.deep.equal(['3', 'p2']);
  });

  it('clients that catch up take turns of one batch, however many watches they have', () => {
    node.write(2, LONG);
    const turns: string[] = [];
    for (const [name, watches] of [
      ['a', 3],
      ['b', 1],
    ] as const) {
      const client = new FakeClient();
      client.push = (_, id?: number) => void turns.push(`${name}${id}`);
      for (let n = 0; n < watches; n += 1) watching(client, { prefix: '', from: 1 });
    }
    node.clock.run();
    expect(turns.join(' ')).to.equal('a1 b1 a2 b1 a3 a1 a2 a3');
  });

  it('full clients cause no further work until one of them reads', () => {
    const clients = Array.from({ length: 9 }, () => watching(new FakeClient(0)));
    node.clock.cost = 1;
    node.write(2);
    clients[8]?.read();
    expect([node.clock.run() < 9, clients[8]?.log]).to.deep.equal([true, '1 2']);
  });

  it('a watch is closed once its client is stalled and more than 8 MiB wait for it', () => {
    const [stopped, slow] = [watching(new FakeClient(0)), watching(new FakeClient(0))];
    const small = watching(stalled(new FakeClient(0)), { key: '/a' });
    node.write(2, HUGE);
    node.write(1, '', '/b');
    node.sweepAt(9_000);
    expect(stopped.log).to.equal('');
    stalled(stopped);
    node.sweepAt(9_100);
    expect([stopped, slow, small].map(({ log }) => log)).to.deep.equal(['SLOW_CONSUMER', '', '']);
  });

  it('a delivery restarts the count of a backlog', () => {
    const client = watching(new FakeClient(0));
    node.write();
    node.write(3, HUGE);
    client.read(1);
    node.clock.run();
    stalled(client);
    node.sweepAt(9_000);
    expect(client.log).to.equal('1');
  });

  it('a watch holds a large revision beyond the history, unless its client stalls', () => {
    keepRevisions(1);
    const [slow, stopped] = [watching(new FakeClient(1)), watching(new FakeClient(1))];
    for (const client of [slow, stopped]) watching(client);
    node.write(1, { length: 9_000_000, toJSON: () => '' } as unknown as string);
    stalled(stopped);
    node.write(1, '', '/b');
    for (const client of [slow, stopped]) client.read();
    node.clock.run();
    expect([slow.log, stopped.log]).to.deep.equal(['1 1 2 2', '1 SLOW_CONSUMER 2']);
  });

  it('the revision that finds a client full counts towards its backlog, and is not serialised for it', () => {
    const client = watching(stalled(new FakeClient(0)));
    const unreadable = { length: HUGE.length, toJSON: () => expect.fail('the value was serialised') };
    node.write(3, unreadable as unknown as string);
    node.sweepAt(9_000);
    expect(client.log).to.equal('SLOW_CONSUMER');
  });

  it('dispatch yields as soon as its time slice is over', () => {
    const client = watching(new FakeClient());
    client.push = ([notification]) => {
      client.pushed.push(notification?.fields ?? {});
      node.clock.time += MAX_SLICE_MS;
    };
    node.set(2);
    node.clock.step();
    expect(client.log).to.equal('1');
  });

  it('a watch that is still replaying has no backlog', () => {
    node.write();
    const client = watching(stalled(new FakeClient(0)), { prefix: '', from: 1 });
    node.write(3, HUGE);
    node.sweepAt(9_000);
    expect(client.log).to.equal('');
  });

  it('the history keeps up to twice its size for a lagging watch, until that stalls or ends', () => {
    keepRevisions(4);
    const { history } = node.store;
    watching(new FakeClient());
    const client = watching(new FakeClient(2));
    node.sweepAt(0);
    node.write(8);
    expect(history.compacted).to.equal(2);
    stalled(client);
    node.sweepAt(100);
    expect(history.compacted).to.equal(4);
    client.listener?.onClose();
    watching(new FakeClient(0)).listener?.onClose();
    node.write(2);
    expect(history.compacted).to.equal(6);
  });

  it('a watch whose next revision is gone, and a node without watches, retain nothing', () => {
    keepRevisions(4);
    const client = watching(new FakeClient(0));
    node.write(9);
    expect(node.store.history.compacted).to.equal(5);
    client.listener?.onClose();
    node.write(3);
    expect(node.store.history.compacted).to.equal(8);
  });

  it('the next entry waits for dispatch only beyond a quarter of the history’s revisions or characters', () => {
    const client = watching(new FakeClient());
    const dispatchedAfter = (count: number) => {
      node.set(count);
      expect(node.watches.dispatchBeforeApply()).to.equal(true);
      return client.pushed.length;
    };
    keepRevisions(8);
    expect([dispatchedAfter(2), dispatchedAfter(1)]).to.deep.equal([0, 3]);
    node.store.history.setBounds({ revisions: 100, characters: 4 * node.store.history.charactersAfter(1) });
    expect([dispatchedAfter(2), dispatchedAfter(1)]).to.deep.equal([3, 6]);
  });

  it('an entry that has to wait for dispatch gets another Ready cycle, with a new time slice', () => {
    keepRevisions(40);
    const client = watching(new FakeClient());
    node.set(30);
    node.clock.cost = 0.25;
    for (const cycle of [1, 2]) {
      expect([node.watches.dispatchBeforeApply(), node.takeCycle()]).to.deep.equal([false, true]);
      expect(client.pushed.length).to.be.within(4 * cycle, 6 * cycle);
    }
  });

  it('the node pauses for a reading client that is far behind, with one timer, until the client has caught up', () => {
    keepRevisions(40);
    const client = watching(new FakeClient(0));
    node.write(20, LONG);
    expect(node.watches.dispatchBeforeApply(), 'before the client has read').to.equal(true);
    client.read(1);
    node.clock.run();
    expect([node.watches.dispatchBeforeApply(), node.watches.dispatchBeforeApply()]).to.deep.equal([
      false,
      false,
    ]);
    expect([node.clock.timers.size, node.takeCycle()]).to.deep.equal([1, false]);
    let pauses = 0;
    for (; !node.watches.dispatchBeforeApply(); pauses += 1) node.clock.advance(1);
    expect([pauses, node.takeCycle()], 'its credit is spent').to.deep.equal([6, true]);
    client.read(9);
    node.clock.run();
    expect(node.watches.dispatchBeforeApply(), 'a quarter of the history behind').to.equal(true);
  });

  it('the node does not pause for a replay', () => {
    keepRevisions(40);
    node.write(30, LONG);
    watching(new FakeClient(1), { prefix: '', from: 1 });
    node.clock.run();
    expect(node.watches.dispatchBeforeApply()).to.equal(true);
  });

  it('a live group of 64 watches gets waiting revisions in batches, but a smaller group does not', () => {
    const [client] = Array.from({ length: 63 }, () => watching(new FakeClient()));
    node.write(2);
    watching(new FakeClient());
    node.write(1);
    node.write(3);
    expect([client?.batchSizes, client?.log]).to.deep.equal([[1, 1, 1, 3], '1 2 3 4 5 6']);
  });

  it('progress is never behind a revision that a batch has sent ahead of the dispatch', () => {
    const [client = new FakeClient()] = Array.from({ length: 64 }, () => watching(new FakeClient()));
    watching(client, { key: '/b' });
    node.set(1);
    const call = node.watch(client, PROGRESS);
    node.set(2);
    node.clock.cost = 4;
    while (call.result === 'pending') node.clock.step();
    expect([client.log, call.fields.rev]).to.deep.equal(['1 2 3', 3]);
  });

  it('a replay in batches ends with a progress message only if its last revision had no events', () => {
    node.write(2);
    node.write(1, '', '/b');
    const streams = ['/a', '/b', '/c'].map(key => watching(new FakeClient(), { key, from: 1 }));
    node.clock.advance(0);
    expect(streams.map(({ log, batchSizes }) => [log, batchSizes])).to.deep.equal([
      ['1 2 p3', [2]],
      ['3', [1]],
      ['p3', []],
    ]);
  });

  it('a requested compaction waits for a client that has capacity, unless it replays', () => {
    const compactedWith = (client: FakeClient, from: number, capacity: number) => {
      node = new WatchingNode();
      node.write(2);
      node.watch(client, { prefix: '', from });
      node.write(2);
      client.capacity = capacity;
      node.sweepAt(0);
      node.store.history.compactThrough(4);
      return node.store.history.compacted;
    };
    expect(compactedWith(new FakeClient(0), 3, 1)).to.equal(2);
    expect(compactedWith(new FakeClient(0), 3, 0)).to.equal(4);
    expect(compactedWith(new FakeClient(0), 1, 1)).to.equal(4);
  });

  it('a revision that is compacted before its dispatch closes only the watches that were waiting for it', () => {
    keepRevisions(2);
    const [waiting, lagging] = [watching(new FakeClient()), watching(new FakeClient(0))];
    const cluster = watching(new FakeClient(), { cluster: true });
    node.write();
    const starting = watching(new FakeClient());
    node.set(9);
    const late = watching(new FakeClient());
    node.write();
    expect([waiting, starting, lagging, cluster, late].map(({ log }) => log)).to.deep.equal([
      '1 COMPACTED',
      'COMPACTED',
      '',
      'cluster',
      '11',
    ]);
  });

  it('a watch that starts among revisions that are compacted before their dispatch ends with COMPACTED', () => {
    keepRevisions(2);
    watching(new FakeClient(), { cluster: true });
    node.write();
    node.set(2);
    const client = watching(new FakeClient());
    node.write(9);
    expect(client.log).to.equal('COMPACTED');
  });

  it('a progress request waits for dispatch and for the lagging watches of its own connection, until its deadline', () => {
    const [quick, slow] = [watching(new FakeClient()), watching(new FakeClient(0))];
    watching(quick, { cluster: true });
    node.set(2);
    const calls = [
      node.watch(quick, PROGRESS),
      node.watch(slow, PROGRESS),
      node.watch(slow, PROGRESS, { deadline: 100 }),
    ];
    const results = () => calls.map(({ result }) => result).join();
    node.clock.cost = 4;
    while (calls[0]?.result === 'pending') node.clock.step();
    expect([quick.log, calls[0]?.fields.rev, results()]).to.deep.equal([
      'cluster 1 2',
      2,
      'ok,pending,pending',
    ]);
    node.clock.cost = 0;
    slow.listener?.onClose();
    node.sweepAt(100);
    expect(results()).to.equal('ok,ok,pending');
  });

  it('idle watches are checked twice a second, and get no progress message while they lag, nor for a revision that is on its way', () => {
    const [idle, full] = [
      watching(new FakeClient(), { key: '/b' }),
      watching(new FakeClient(0), { key: '/b' }),
    ];
    const lagging = watching(new FakeClient(0));
    node.write();
    lagging.capacity = 1;
    for (const time of [9_600, 10_099]) node.sweepAt(time);
    expect(idle.log).to.equal('');
    for (const time of [10_100, 10_600]) node.sweepAt(time);
    expect([idle.log, full.log, lagging.log]).to.deep.equal(['p1', '', '']);
    node.set(1, '', '/b');
    node.sweepAt(30_000);
    expect(idle.log).to.equal('p1 p1');
  });

  it('a long revision is shared until it has been unused for five seconds', () => {
    node.write(1, HUGE);
    const received = new Set<Notification>();
    const copiesAt = (time: number) => {
      node.sweepAt(time);
      watching(
        Object.assign(new FakeClient(), {
          push: ([notification]: readonly Notification[]) =>
            void (notification?.revision && received.add(notification)),
        }),
        { prefix: '', from: 1 },
      );
      node.clock.run();
      return received.size;
    };
    expect([9_000, 14_000, 19_000, 24_001].map(copiesAt)).to.deep.equal([1, 1, 1, 2]);
  });
});
