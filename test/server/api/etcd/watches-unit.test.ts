import { expect } from 'chai';
import { createWatchService } from '../../../../server/api/etcd/watches.ts';
import { failure } from '../../../../src/wire/errors.ts';
import { slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import {
  type Any,
  entryOf,
  gate,
  HEADER,
  REV,
  RecordingCall,
  rejection,
  requestOf,
  ScriptedNode,
} from './scripted-node.ts';

const setEvent = (key: string, mod: number, fields = {}) => ({
  type: 'set',
  ...entryOf(key, { mod, ...fields }),
});
const small = (rev: number, ...keys: string[]) => ({
  revision: { rev },
  fields: { rev, events: keys.map(key => setEvent(key, rev)) },
});
/** A large revision, with a chunk for each key. */
const large = (rev: number, bytes: number, ...keys: string[]) => ({
  revision: { rev, bytes, isLarge: true, chunks: () => keys.map(key => ({ events: [setEvent(key, rev)] })) },
});
const MAX_KEPT_BYTES = 16_777_216;

describe(
  'an etcd watch stream on a scripted node',
  simulated(() => {
    let node: ScriptedNode;
    let call: RecordingCall;
    let stream: Any;
    let notices: string[];

    beforeEach(() => {
      node = new ScriptedNode().on('watch', () => ({ watch: node.sent('watch').length }));
      call = new RecordingCall();
      createWatchService(node).Watch(call);
      [stream] = call.connection.receivers;
      notices = [];
      stream.setListener({ onDrain: () => notices.push('drain'), onClose: () => notices.push('close') });
    });

    const write = (request: object) => call.receive(requestOf('etcdserverpb.Watch', 'Watch', request));
    /** Resolves with the messages since the previous call. */
    const read = async () => {
      await advance(1);
      return call.messages.splice(0);
    };
    const request = (fields: object) => {
      write(fields);
      return read();
    };
    const create = (fields: object = {}) => request({ createRequest: { key: 'a', ...fields } });
    const keysOf = (messages: Any[]) =>
      messages.map(({ events }) => events.map(({ kv }: Any) => kv.key).join(''));
    /** Returns the number of steps that the encoding took. */
    const pushLarge = (notification: object, number = 1) =>
      [...(stream.push([notification], number) ?? [])].length;

    it('it accepts early acknowledgements, proofs and revisions of any size, and is stalled when its call is', () => {
      expect(stream.watchTerms).to.deep.equal({
        ack: 'before barrier',
        maxRevisionCharacters: Number.POSITIVE_INFINITY,
        skipsCompacted: true,
      });
      expect(stream).to.include({ isFull: false, isClosed: false, isStalled: false });
      call.isStalled = true;
      expect(stream.isStalled).to.equal(true);
    });

    it('assigned ids count up, and skip those that the client has chosen', async () => {
      const ids = [];
      for (const watchId of [0, 1, 2, 9, 0]) ids.push((await create({ watchId }))[0].watchId);
      await request({ cancelRequest: { watchId: 3 } });
      expect(await create()).to.deep.equal([{ header: HEADER, watchId: 4, created: true }]);
      expect(ids).to.deep.equal([0, 1, 2, 9, 3]);
    });

    it('only the first watch without a revision consults the leader, unless the node lags', async () => {
      node.nextRevision = 8;
      for (const startRevision of [0, 0, 3]) await create({ startRevision });
      node.nextRevision = undefined;
      await create();
      expect(node.sent('watch').map(({ from }) => from)).to.deep.equal([undefined, 8, 3, undefined]);
    });

    it('the node watches the longest prefix that all keys of a range share', async () => {
      for (const [key, rangeEnd, watched] of [
        ['', '', { key: '\0' }],
        ['ab', '', { key: 'ab' }],
        ['', '\0', { prefix: '' }],
        ['b', '\0', { prefix: '' }],
        ['\xff\xffb', '\0', { prefix: '\udcff\udcff' }],
        ['ab', 'ac', { prefix: 'ab' }],
        ['abx', 'ac', { prefix: 'ab' }],
        ['abc', 'abf', { prefix: 'ab' }],
        ['ab', 'abf', { prefix: 'ab' }],
        ['abx', 'adx', { prefix: 'a' }],
      ] as const) {
        await create({ key, rangeEnd });
        expect(node.requests.at(-1), `${key} to ${rangeEnd}`).to.deep.equal({
          op: 'watch',
          prev: false,
          ...watched,
        });
      }
    });

    it('a range includes its start and excludes its end', async () => {
      await create({ key: 'b', rangeEnd: 'd' });
      await create({ key: 'b', rangeEnd: '\0' });
      await create({ key: '\0', rangeEnd: '\0' });
      for (const number of [1, 2, 3]) stream.push([small(8, '', 'a', 'b', 'c', 'd')], number);
      stream.push([small(9, 'a')], 1);
      const messages = await read();
      expect(keysOf(messages)).to.deep.equal(['bc', 'bcd', 'abcd']);
      expect(messages[2].events).to.have.length(5);
    });

    it('a watch from a future revision gets nothing before that revision', async () => {
      node.on('watch', rejection('FUTURE_REV', { rev: REV }), { watch: 1 });
      await create({ startRevision: 10, progressNotify: true });
      expect(node.sent('watch').map(({ from }) => from)).to.deep.equal([10, 8]);
      stream.push([small(9, 'a')], 1);
      stream.push([{ fields: { rev: 9, progress: true } }], 1);
      expect(pushLarge(large(9, 1, 'a')), 'nothing is encoded').to.equal(0);
      stream.push([small(9, 'a'), small(10, 'b')], 1);
      stream.push([small(10, 'c'), small(11, 'd'), small(12, 'e')], 1);
      const messages = await read();
      expect(keysOf(messages)).to.deep.equal(['b', 'cde']);
      expect(messages.map(({ header }) => header.revision)).to.deep.equal([10, 12]);
      pushLarge(large(10, 1, 'f'));
      expect(await read()).to.have.length(1);
    });

    it('watches of the same keys share the converted events', async () => {
      await create();
      await create();
      const [one, several] = [[small(8, 'a')], [small(9, 'a'), small(10, 'a')]];
      for (const number of [1, 2]) stream.push(one, number);
      for (const number of [1, 2]) stream.push(several, number);
      const [first, second, third, fourth] = await read();
      expect(first.events).to.equal(second.events);
      expect(third.events).to.equal(fourth.events);
    });

    it('a rate-limited watch waits as long as the node says, but a quota rejects it', async () => {
      node.on(
        'watch',
        rejection('LIMIT_REACHED', { wait: 100 }),
        rejection('LIMIT_REACHED'),
        rejection('BUSY', { wait: 1 }),
      );
      expect(await create()).to.deep.equal([]);
      await advance(100);
      const rejected = { header: HEADER, watchId: -1, created: true, canceled: true };
      expect(await read()).to.deep.equal([{ ...rejected, cancelReason: 'why' }]);
      expect(await create()).to.deep.equal([{ ...rejected, cancelReason: 'etcdserver: too many requests' }]);
      expect(call.endings).to.deep.equal([]);
    });

    it('a retryable rejection ends the stream, and later requests are ignored', async () => {
      node.on('watch', rejection('NO_LEADER'));
      expect([await create(), await create()]).to.deep.equal([[], []]);
      expect(call.endings).to.deep.equal(['UNAVAILABLE: why']);
      expect(node.ops).to.deep.equal(['watch']);
      call.cancel();
      expect(notices).to.deep.equal(['close']);
    });

    it('a compacted watch is created, and then cancelled with the oldest revision', async () => {
      node.on('watch', rejection('COMPACTED', { compacted: 4 }));
      expect(await create({ startRevision: 2 })).to.deep.equal([
        { header: HEADER, watchId: 0, created: true },
        { header: HEADER, watchId: 0, canceled: true, compactRevision: 5 },
      ]);
    });

    it('only a watch from a past compaction revision lacks the previous values of that revision', async () => {
      const hasPrevious = [];
      for (const [compactedRev, startRevision] of [
        [0, 1],
        [4, 5],
        [4, 6],
        [6, 7],
        [7, 8],
      ] as const) {
        node.compactTo(compactedRev);
        await create({ startRevision, prevKv: true });
        const events = [setEvent('a', startRevision, { prev: entryOf('a') })];
        stream.push(
          [{ revision: { rev: startRevision }, fields: { rev: startRevision, events } }],
          node.sent('watch').length,
        );
        hasPrevious.push('prevKv' in (await read())[0].events[0]);
      }
      expect(hasPrevious).to.deep.equal([true, false, true, false, true]);
    });

    it('a cancelled watch is removed from the node, and its late notifications are dropped', async () => {
      node.on('unwatch', rejection('BAD_REQUEST'));
      await create();
      const cancel = { cancelRequest: { watchId: 0 } };
      expect(await request(cancel)).to.deep.equal([{ header: HEADER, watchId: 0, canceled: true }]);
      stream.push([small(8, 'a')], 1);
      stream.push([small(9, 'a')], 1);
      pushLarge(large(10, 1, 'a'));
      expect([await request(cancel), await request({})]).to.deep.equal([[], []]);
      expect(node.sent('unwatch')).to.deep.equal([{ op: 'unwatch', watch: 1 }]);
      expect(call.endings).to.deep.equal([]);
    });

    it('a watch that the node closes is cancelled with the reason, and its id is free again', async () => {
      await create({ watchId: 5 });
      stream.push([{ fields: { closed: failure('DENIED', 'why') } }], 1);
      expect(await read()).to.deep.equal([
        { header: HEADER, watchId: 5, canceled: true, cancelReason: 'etcdserver: permission denied' },
      ]);
      expect(await create({ watchId: 5 })).to.deep.equal([{ header: HEADER, watchId: 5, created: true }]);
    });

    it('a watch that a snapshot overtakes ends the stream, so that its client resumes it', async () => {
      await create();
      stream.push([{ fields: { closed: failure('COMPACTED', 'why', { compacted: 4 }) } }], 1);
      expect(await read()).to.deep.equal([]);
      expect(call.endings).to.deep.equal(['UNAVAILABLE: why']);
    });

    slow.it(
      'many watches that are closed at once are cancelled in batches, as the client reads',
      async () => {
        for (let count = 0; count <= 600; count += 1) write({ createRequest: { key: 'a' } });
        await read();
        call.isFull = true;
        for (let number = 1; number <= 600; number += 1)
          stream.push([{ fields: { closed: failure('DENIED', 'why') } }], number);
        write({ progressRequest: {} });
        await advance(1_000);
        expect(await read()).to.have.length(512);
        call.isFull = false;
        await advance(100);
        const rest = await read();
        expect(rest).to.have.length(89);
        expect(rest.at(-1), 'the progress report').to.eql({ header: HEADER, watchId: -1 });
        expect(node.sent('ping')).to.have.length(2);
      },
    );

    it('a watch keeps no more of a long bound than decides about a key', async () => {
      const longestKey = `c${'z'.repeat(1_023)}`;
      await create({ rangeEnd: `c${'z'.repeat(1_000_000)}` });
      expect(node.server.ledger.accounts.watchers.bytes).to.be.below(4_000);
      stream.push([small(8, longestKey, 'd')], 1);
      expect(keysOf(await read())).to.deep.equal([longestKey]);
    });

    for (const code of ['SLOW_CONSUMER', 'UNAUTHENTICATED'] as const)
      it(`a watch that is closed with ${code} ends the stream, so that the client resumes it`, async () => {
        await create();
        await create();
        stream.push([{ fields: { closed: failure(code, 'why') } }], 1);
        stream.push([small(8, 'a')], 2);
        expect(await read()).to.deep.equal([]);
        expect(call.endings).to.deep.equal(['UNAVAILABLE: why']);
        expect(call.connection.receivers.size).to.equal(0);
      });

    it('the stream ends once if the headers of its cancellations cannot be fetched', async () => {
      node.on('ping', rejection('NO_LEADER'));
      for (const number of [1, 2]) await create({ watchId: number });
      for (const number of [1, 2]) stream.push([{ fields: { closed: failure('DENIED', 'why') } }], number);
      await read();
      expect(call.endings).to.deep.equal(['UNAVAILABLE: etcdserver: no leader']);
    });

    it('a client that disconnects while a watch is being created gets no reply', async () => {
      const { opened, open } = gate();
      node.on('watch', () => opened);
      await create();
      call.cancel();
      open(rejection('DENIED'));
      expect(await read()).to.deep.equal([]);
      stream.setListener({ onClose: () => notices.push('late close') });
      expect(notices).to.deep.equal(['close', 'late close']);
      expect(stream.isClosed).to.equal(true);
    });

    it('a request holds its memory until it has been handled', async () => {
      const { opened, open } = gate();
      node.on('watch', () => opened);
      let isHandled = false;
      void Promise.resolve(write({ createRequest: { key: 'a' } })).then(() => (isHandled = true));
      await read();
      expect(isHandled).to.equal(false);
      open({ watch: 1 });
      expect([(await read()).length, isHandled]).to.deep.equal([1, true]);
    });

    it('only a watch that asked for progress notifications gets them', async () => {
      await create();
      await create({ progressNotify: true });
      for (const number of [1, 2]) stream.push([{ fields: { rev: 9, progress: true } }], number);
      expect(await read()).to.deep.equal([{ header: { revision: 9 }, watchId: 1 }]);
    });

    it('progress is not reported without watches, after a failure, or before every watch has started', async () => {
      const progress = () => request({ progressRequest: {} });
      expect(await progress()).to.deep.equal([]);
      await create();
      await create({ startRevision: 9 });
      node.on('progress', rejection('BUSY'), { rev: 8 }, { rev: 9 });
      expect([await progress(), await progress()]).to.deep.equal([[], []]);
      expect(await request({}), 'an empty request asks for nothing').to.deep.equal([]);
      expect(await progress()).to.deep.equal([{ header: { revision: 9 }, watchId: -1 }]);
    });

    it('one further report answers all progress requests that arrive during a report', async () => {
      await create();
      const { opened, open } = gate();
      node.on('progress', () => opened);
      for (let count = 0; count < 4; count += 1) await request({ progressRequest: {} });
      open({});
      expect(await read()).to.have.length(2);
    });

    it('events above 1.5 MiB are split only for a watch that accepts fragments', async () => {
      await create({ fragment: true });
      await create();
      const value = 'x'.repeat(800_000);
      const notification = {
        revision: { rev: 8 },
        fields: { rev: 8, events: ['a', 'b', 'c'].map(key => setEvent(key, 8, { value })) },
      };
      for (const number of [1, 2]) stream.push([notification], number);
      stream.push([small(9, 'd')], 1);
      const messages = await read();
      expect(keysOf(messages)).to.deep.equal(['a', 'b', 'c', 'abc', 'd']);
      expect(messages.map(({ fragment }) => fragment)).to.deep.equal([
        true,
        true,
        false,
        undefined,
        undefined,
      ]);
    });

    it('a large revision that is kept in encoded form is written in the last step', async () => {
      await create();
      const revision = large(8, MAX_KEPT_BYTES, 'a', 'b');
      for (const _ of stream.push([revision], 1)) expect(call.messages).to.deep.equal([]);
      const message = { header: { revision: 8 }, watchId: 0, bytes: 2, chunks: ['a', 'b'] };
      expect(call.messages).to.deep.equal([message]);
    });

    it('a larger revision is written at the client’s pace, and so are the large revisions behind it', async () => {
      await create();
      pushLarge(large(8, MAX_KEPT_BYTES + 1, 'a', 'b'));
      pushLarge(large(9, 1, 'c'));
      expect(call.messages).to.deep.equal([]);
      expect(call.paced.map(steps => [...steps].length)).to.deep.equal([2, 1]);
      call.drain();
      expect(notices).to.deep.equal(['drain']);
    });

    it('a large revision is filtered for each watch, and skipped if no event is left', async () => {
      await create({ key: 'b', rangeEnd: 'd' });
      await create();
      await create({ key: 'b', rangeEnd: 'd', fragment: true });
      await create({ filters: [0] });
      const revision = large(8, 1, 'a', 'b', 'c', 'd');
      for (const number of [1, 2, 3, 4]) pushLarge(revision, number);
      expect((await read()).map(({ chunks, bytes, fragment }) => [chunks, bytes, fragment])).to.deep.equal([
        [['', 'b', 'c', ''], 2, undefined],
        [['a', 'b', 'c', 'd'], 4, undefined],
        [['b'], 1, true],
        [['c'], 1, false],
      ]);
    });

    it('a large revision is encoded in steps, once for all unfiltered watches with the same encoding', async () => {
      await create();
      const revision = large(8, 1, 'a', 'b');
      const countSteps = () => pushLarge(revision);
      expect([countSteps(), countSteps()]).to.deep.equal([2, 0]);
      call.encoding = 'other';
      expect(countSteps()).to.equal(2);
    });
  }),
);
