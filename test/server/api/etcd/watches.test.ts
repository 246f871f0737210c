import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import type { Any } from './etcd-client.ts';
import { addUsers, asRoot, JsonGateway, ONE_NODE } from './etcd-cluster.ts';
import { simulatedEtcd3 } from './etcd3-client.ts';
import { prefixRange, prefixRangeEnd, WatchStream } from './watch-stream.ts';

describe(
  'watches of etcd clients',
  simulated(() => {
    const cluster = TestCluster.forSuite({
      ...ONE_NODE,
      history: { revisions: 300, characters: 50_000_000 },
    });
    const streams: WatchStream[] = [];

    const open = (token?: string): WatchStream => {
      const stream = new WatchStream(cluster.etcdAddress('n1'), token);
      streams.push(stream);
      return stream;
    };
    const set = async (key: string, value = ''): Promise<number> =>
      Number((await cluster.request('n1', { op: 'set', key, value })).rev);
    /** Sets `count` keys under `prefix`, and resolves with the revision of the first write. */
    const setMany = async (count: number, prefix: string, value = ''): Promise<number> => {
      const keys = Array.from({ length: count }, (_, index) => `${prefix}${index}`);
      const lines = await cluster.connect(cluster.address('n1'));
      lines.send(...keys.map(key => ({ op: 'set', key, value })));
      const [first] = await lines.readReplies(count);
      await lines.close();
      return Number(first?.rev);
    };
    const remove = async (key: string): Promise<number> =>
      Number((await cluster.request('n1', { op: 'remove', key })).rev);

    afterEach(() => {
      for (const stream of streams.splice(0)) stream.close();
    });

    it('a watch of an empty store can be resumed from its start revision', async () => {
      const stream = open();
      stream.create({ key: Buffer.from('/first') });
      const { rev: startRev } = await stream.next();
      const rev = await set('/first');
      const resumed = open();
      resumed.create({ key: Buffer.from('/first'), startRevision: startRev });
      await resumed.next();
      expect(await resumed.next()).to.include({ rev });
    });

    it('a replay carries several revisions in one message, and applies the filters to each', async () => {
      const first = await set('/batch/a');
      await remove('/batch/a');
      await set('/other');
      const last = await set('/batch/b');
      // A watch replays only what has been dispatched, which a progress report waits for.
      const stream = open();
      stream.create({ key: Buffer.from('/idle') });
      await stream.next();
      stream.call.write({ progressRequest: {} });
      await stream.next();
      stream.create({ ...prefixRange('/batch/'), startRevision: first, filters: ['NODELETE'] });
      await stream.next();
      const { rev, events } = await stream.next();
      expect([rev, events.map(({ kv }: Any) => kv.modRevision)]).to.deep.equal([last, [first, last]]);
    });

    it('a watch gets the changes of its keys, and their previous values on request', async () => {
      const stream = open();
      const rev = await set('/kv/other');
      stream.create({ ...prefixRange('/kv/a'), prevKv: true }, { key: Buffer.from('/kv/a') });
      expect(await stream.next()).to.deep.equal({ rev, created: true });
      expect(await stream.next()).to.deep.equal({ rev, watchId: 1, created: true });
      await set('/kv/a', 'x');
      await set('/kv/other');
      await set('/kv/a', 'y');
      await remove('/kv/a');
      const kv = { key: '/kv/a', createRevision: rev + 1 };
      const [x, y] = [
        { ...kv, modRevision: rev + 1, version: 1, value: 'x' },
        { ...kv, modRevision: rev + 3, version: 2, value: 'y' },
      ];
      const deleteEvent = { type: 'DELETE', kv: { key: '/kv/a', modRevision: rev + 4 } };
      const messages = [];
      while (messages.length < 6) messages.push(await stream.next());
      expect(messages.filter(({ watchId }) => watchId === undefined)).to.deep.equal([
        { rev: rev + 1, events: [{ kv: x }] },
        { rev: rev + 3, events: [{ kv: y, prevKv: x }] },
        { rev: rev + 4, events: [{ ...deleteEvent, prevKv: y }] },
      ]);
      expect(messages.filter(({ watchId }) => watchId === 1)).to.deep.equal([
        { rev: rev + 1, watchId: 1, events: [{ kv: x }] },
        { rev: rev + 3, watchId: 1, events: [{ kv: y }] },
        { rev: rev + 4, watchId: 1, events: [deleteEvent] },
      ]);
    });

    slow.it('a range watch covers the keys between its bounds, which may be any bytes', async () => {
      const keys = ['/r/a', '/r/a/', '/r/a/b', '/r/b', '/r/é', '/r/ê', '/r/\u{1f600}', '/s'];
      const bytes = (...parts: (string | number)[]) =>
        Buffer.concat(parts.map(part => (typeof part === 'string' ? Buffer.from(part) : Buffer.of(part))));
      const zero = bytes(0);
      const ranges: [what: object, wanted: string[]][] = [
        [{ key: bytes('/r/a') }, ['/r/a']],
        [prefixRange('/r/a'), ['/r/a', '/r/a/', '/r/a/b']],
        [{ key: bytes('/r/a/'), rangeEnd: prefixRangeEnd('/r/a') }, ['/r/a/', '/r/a/b']],
        [{ key: bytes('/r/a/'), rangeEnd: bytes('/r/b') }, ['/r/a/', '/r/a/b']],
        [{ key: bytes('/r/a'), rangeEnd: bytes('/r/a', 0) }, ['/r/a']],
        [{ key: bytes('/r/a/c'), rangeEnd: bytes('/r/é') }, ['/r/b']],
        [{ key: bytes('/r/', 0xc3), rangeEnd: bytes('/r/', 0xc3, 0xaa) }, ['/r/é']],
        [{ key: bytes('/r/', 0xc3), rangeEnd: bytes('/r/', 0xff) }, ['/r/é', '/r/ê', '/r/\u{1f600}']],
        [{ key: bytes('/r/é'), rangeEnd: zero }, ['/r/é', '/r/ê', '/r/\u{1f600}', '/s']],
        [{ key: zero, rangeEnd: zero }, keys],
        [{ rangeEnd: zero }, keys],
      ];
      const stream = open();
      stream.create(...ranges.map(([range], index) => ({ ...range, watchId: index + 1 })));
      for (const _ of ranges) expect(await stream.next()).to.include({ created: true });
      for (const key of keys) await set(key);
      const received = ranges.map((): string[] => []);
      for (let remaining = ranges.flatMap(([, expected]) => expected).length; remaining > 0; remaining -= 1) {
        const { watchId, events } = await stream.next();
        received[watchId - 1]?.push(...events.map(({ kv }: Any) => kv.key));
      }
      expect(received).to.deep.equal(ranges.map(([, expected]) => expected));
    });

    it('a watch can start at any revision, including a future one, and applies its filters', async () => {
      const first = await set('/from/a');
      await set('/from/b');
      await remove('/from/a');
      const range = prefixRange('/from/');
      const stream = open();
      stream.create(
        { ...range, watchId: 1, startRevision: first, filters: ['NODELETE'] },
        { ...range, watchId: 2, startRevision: first + 2 },
        { ...range, watchId: 3, startRevision: first + 4, filters: ['NOPUT'] },
      );
      const received: Record<number, number[]> = { 1: [], 2: [], 3: [] };
      /** Counts events and `created` responses, since a message can have several events. */
      const take = async (count: number) => {
        for (let remaining = count; remaining > 0;) {
          const { watchId, events = [] } = await stream.next();
          remaining -= Math.max(1, events.length);
          received[watchId]?.push(...events.map(({ kv }: Any) => kv.modRevision - first));
        }
      };
      await take(6); // three of them say that a watch is created
      expect(received).to.deep.equal({ 1: [0, 1], 2: [2], 3: [] });
      await remove('/from/b');
      await set('/from/c');
      await remove('/from/c');
      await take(5);
      expect(received).to.deep.equal({ 1: [0, 1, 4], 2: [2, 3, 4, 5], 3: [5] });
    });

    it('an invalid watch is rejected without affecting the other watches of its stream', async () => {
      const stream = open();
      const key = Buffer.from('/refused');
      const rev = await set('/refused');
      stream.create(
        { key, watchId: 5 },
        { key, watchId: 5 },
        { key, rangeEnd: key },
        { key: Buffer.alloc(1_025, 0xff) },
        { key, startRevision: -1 },
      );
      expect(await stream.next()).to.deep.equal({ rev, watchId: 5, created: true });
      for (const reason of ['duplicate watch ID', 'range is empty', 'too large']) {
        const { cancelReason, ...rejection } = await stream.next();
        expect(rejection).to.deep.equal({ rev, watchId: -1, created: true, canceled: true });
        expect(cancelReason).to.include(reason);
      }
      expect(await stream.next()).to.include({ watchId: -1, canceled: true });
      await set('/refused');
      expect(await stream.next()).to.include({ watchId: 5 });
    });

    it('a watch with an empty range or a negative revision uses up no id', async () => {
      const stream = open();
      const key = Buffer.from('/ids');
      stream.create({ key }, { key, rangeEnd: key }, { key, startRevision: -1 }, { key });
      const ids: number[] = [];
      for (let count = 0; count < 4; count += 1) ids.push((await stream.next()).watchId ?? 0);
      expect(ids).to.deep.equal([0, -1, -1, 1]);
    });

    it('an invalid watch does not skip an id that is in use', async () => {
      const stream = open();
      const key = Buffer.from('/ids');
      stream.create({ key }, { key, watchId: 1 }, { key, rangeEnd: key });
      stream.call.write({ cancelRequest: { watchId: 1 } });
      stream.create({ key });
      for (let count = 0; count < 4; count += 1) await stream.next();
      expect(await stream.next()).to.include({ watchId: 1, created: true });
    });

    it('an empty range is reported before a duplicate id', async () => {
      const stream = open();
      const key = Buffer.from('/ids');
      stream.create({ key, watchId: 5 }, { key, rangeEnd: key, watchId: 5 });
      await stream.next();
      expect((await stream.next()).cancelReason).to.include('range is empty');
    });

    it('the events of the compaction revision have no previous values, and later ones have', async () => {
      await set('/edge', '1');
      const rev = await set('/edge', '2');
      await simulatedEtcd3(cluster.etcdAddress('n1')).kv.compact({ revision: rev });
      const stream = open();
      stream.create({ key: Buffer.from('/edge'), startRevision: rev, prevKv: true });
      await stream.next();
      expect((await stream.next()).events[0]).not.to.have.property('prevKv');
      await set('/edge', '3');
      expect((await stream.next()).events[0].prevKv).to.include({ value: '2' });
    });

    long.it('a watch from a compacted revision reports where the client can resume', async () => {
      const rev = (await setMany(700, '/old')) + 699;
      const stream = open();
      const range = prefixRange('/old');
      stream.create({ ...range, startRevision: 1 });
      expect(await stream.next()).to.deep.equal({ rev, created: true });
      const { compactRevision, ...cancellation } = await stream.next();
      expect(cancellation).to.deep.equal({ rev, canceled: true });
      stream.create({ ...range, startRevision: compactRevision });
      expect(await stream.next()).to.include({ created: true });
      expect((await stream.next()).events[0].kv.modRevision).to.equal(compactRevision);
    });

    long.it(
      'a revision with very many keys is delivered completely: as one message, filtered, or in fragments',
      async () => {
        await setMany(20_001, '/many/');
        const stream = open();
        const filtered = { key: Buffer.from('/many/1'), rangeEnd: Buffer.from('/many/3') };
        stream.create(prefixRange('/many/'), filtered, { ...prefixRange('/many/'), fragment: true });
        for (let created = 0; created < 3; created += 1) await stream.next();
        const { rev } = await cluster.request('n1', { op: 'remove', prefix: '/many/' });
        await set('/many/1');
        const messages: Any[][] = [[], [], []];
        for (let laterCount = 0; laterCount < 3;) {
          const message = await stream.next();
          if (message.rev === rev) messages[message.watchId ?? 0]?.push(message);
          else laterCount += 1;
        }
        const [unfragmented = [], part = [], fragments = []] = messages;
        expect(unfragmented.map(({ events }) => events.length)).to.deep.equal([20_001]);
        expect(part.map(({ events }) => events.length)).to.deep.equal([12_223]);
        expect(fragments.length).to.be.greaterThan(1);
        expect(fragments.findIndex(({ fragment }) => !fragment)).to.equal(fragments.length - 1);
        expect(fragments.flatMap(({ events }) => events)).to.deep.equal(unfragmented[0].events);
      },
    );

    long.it('a watch can resume at a delete whose events exceed the default gRPC message size', async () => {
      await setMany(20_001, '/many/', 'x'.repeat(200));
      const { rev } = await cluster.request('n1', { op: 'remove', prefix: '/many/' });
      const stream = open();
      stream.create({ ...prefixRange('/many/'), prevKv: true, startRevision: rev });
      await stream.next();
      expect((await stream.next()).events).to.have.length(20_001);
      const next = await set('/many/next');
      expect((await stream.next()).rev).to.equal(next);
    });

    long.it('an idle watch gets no progress notification unless it has requested them', async () => {
      const stream = open();
      const key = Buffer.from('/idle');
      stream.create({ key });
      await stream.next();
      const last = (await setMany(3_000, '/busy/')) + 2_999;
      // The node reports progress after 10 idle seconds, so the first watch is due before the second.
      stream.create({ key, progressNotify: true });
      await stream.next();
      expect(await stream.next()).to.deep.equal({ rev: last, watchId: 1 });
    });

    it('a cancelled watch gets no further events, and its id can be reused', async () => {
      const stream = open();
      const create = { key: Buffer.from('/canceled'), watchId: 3 };
      stream.create(create);
      stream.call.write({ cancelRequest: { watchId: 3 } });
      stream.call.write({ cancelRequest: { watchId: 4 } });
      stream.create(create);
      const messages = [await stream.next(), await stream.next(), await stream.next()];
      expect(messages.map(({ rev, ...message }) => message)).to.deep.equal([
        { watchId: 3, created: true },
        { watchId: 3, canceled: true },
        { watchId: 3, created: true },
      ]);
      const rev = await set('/canceled');
      stream.call.write({ cancelRequest: { watchId: 3 } });
      expect((await stream.next()).events).to.have.length(1);
      expect(await stream.next()).to.deep.equal({ rev, watchId: 3, canceled: true });
    });

    it('progress is reported once all watches of the stream have caught up', async () => {
      const stream = open();
      const first = await set('/progress/a');
      const rev = await set('/other');
      const range = prefixRange('/progress/');
      stream.create(
        { ...range, startRevision: first },
        { ...range, startRevision: rev, progressNotify: true },
      );
      stream.call.write({ progressRequest: {} });
      const messages = [];
      for (let last: Any; last?.watchId !== -1; messages.push(last)) last = await stream.next();
      expect(messages.filter(({ created }) => !created)).to.have.deep.members([
        { rev: first, events: messages.find(({ events }) => events)?.events },
        { rev, watchId: 1 },
        { rev, watchId: -1 },
      ]);
    });

    long.it(
      'the changes of a revision come in one message, or in fragments if the client wants them',
      async () => {
        await setMany(6, '/whole/', 'x'.repeat(340_000));
        const stream = open();
        const range = { ...prefixRange('/whole/'), prevKv: true };
        stream.create(range, { ...range, fragment: true });
        for (const _ of [1, 2]) expect(await stream.next()).to.include({ created: true });
        const { rev } = await cluster.request('n1', { op: 'remove', prefix: '/whole/' });
        const messages = [await stream.next(), await stream.next(), await stream.next()];
        const received = messages.map(({ events, ...message }) => ({ ...message, events: events.length }));
        expect(received).to.deep.equal([
          { rev, events: 6 },
          { rev, watchId: 1, fragment: true, events: 4 },
          { rev, watchId: 1, events: 2 },
        ]);
      },
    );

    long.it('a slow reader is disconnected, and misses nothing when it resumes', async () => {
      const slowStream = open();
      const range = prefixRange('/slow/');
      slowStream.create(range);
      expect(await slowStream.next()).to.include({ created: true });
      // Enough events to overflow the client's buffers.
      const count = 60;
      const first = await setMany(count, '/slow/', 'x'.repeat(500_000));
      await eventually(
        'the stalled watch is closed',
        async () => (await cluster.request('n1', { op: 'status' })).watches === 0,
      );
      const events: number[] = [];
      const error = await (async () => {
        for (;;) events.push((await slowStream.next()).rev);
      })().catch(failure => failure);
      expect(error).to.include({ code: 14 });
      const resumed = open();
      resumed.create({ ...range, startRevision: (events.at(-1) ?? first) + 1 });
      await resumed.next();
      while (events.at(-1) !== first + count - 1) events.push((await resumed.next()).rev);
      expect(events).to.deep.equal(Array.from({ length: count }, (_, index) => first + index));
    });

    it('a watch needs permission for its keys, and is cancelled when the permission is revoked', async () => {
      await addUsers(cluster);
      await asRoot(cluster, { op: 'set-role', role: 'ann', write: [], read: ['/app/'] });
      await asRoot(cluster, { op: 'access', on: true });
      const [ann, anonymous] = [open(await new JsonGateway(cluster).logIn('ann')), open()];
      anonymous.create(prefixRange('/app/'));
      expect(await anonymous.next()).to.include({ watchId: -1, canceled: true });
      ann.create(prefixRange('/app/'), prefixRange('/'));
      expect(await ann.next()).to.include({ created: true });
      const cancelReason = 'etcdserver: permission denied';
      expect(await ann.next()).to.include({ watchId: -1, cancelReason });
      await asRoot(cluster, { op: 'set-role', role: 'ann', read: [] });
      await asRoot(cluster, { op: 'set', key: '/app/db', value: 'x' });
      const { rev, ...cancellation } = await ann.next();
      expect(cancellation).to.deep.equal({ canceled: true, cancelReason });
    });
  }),
);
