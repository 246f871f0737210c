import { expect } from 'chai';
import type { LineClient, Reply } from '../../../tools/shared/line-client.ts';
import { eventually } from '../cluster.ts';
import { expectRejection, type Subject, setAll, txn } from './subject.ts';

/** `watch` and `unwatch`. */
export function watches({ connect, uniquePrefix, exceptions }: Subject): void {
  describe('watches', () => {
    /** The events of a watch up to a revision, without progress notifications. */
    async function readPushesUntil(client: LineClient, rev: number): Promise<Reply[]> {
      const pushes: Reply[] = [];
      while ((pushes.at(-1)?.rev ?? 0) < rev) {
        const push = await client.readReply(15_000);
        expect(push, JSON.stringify(push)).to.not.have.property('id');
        if (push.progress !== true) pushes.push(push);
      }
      return pushes;
    }

    // The node may not have noticed yet that the connections of earlier tests are closed.
    beforeEach(async () => {
      const client = await connect();
      const hasNoWatches = async () => (await client.request('status')).watches === 0;
      await eventually('the watches of earlier tests have ended', hasNoWatches);
    });

    it('a watch of a prefix sends one push for each revision', async () => {
      const [client, writer] = [await connect(), await connect()];
      const keyPrefix = uniquePrefix();
      const mod = await setAll(writer, [`${keyPrefix}before`, `${keyPrefix.slice(0, -1)}`]);
      const reply = await client.request({ op: 'watch', prefix: keyPrefix, id: 'w' });
      expect(reply).to.deep.equal({ id: 'w', ok: true, rev: reply.rev, watch: 1 });
      expect(reply.rev).to.be.at.least(exceptions.linearizable === false ? 0 : mod);
      const next = mod + 1;
      await setAll(writer, [`${keyPrefix}a`, `${keyPrefix.slice(0, -1)}x`]);
      await writer.request({ op: 'remove', prefix: keyPrefix });
      await setAll(writer, [`${keyPrefix}b`]);
      expect(await readPushesUntil(client, next + 3)).to.deep.equal([
        {
          watch: 1,
          rev: next,
          events: [{ type: 'set', key: `${keyPrefix}a`, value: 'v', create: next, mod: next, version: 1 }],
        },
        {
          watch: 1,
          rev: next + 2,
          events: [
            { type: 'remove', key: `${keyPrefix}a` },
            { type: 'remove', key: `${keyPrefix}before` },
          ],
        },
        {
          watch: 1,
          rev: next + 3,
          events: [
            { type: 'set', key: `${keyPrefix}b`, value: 'v', create: next + 3, mod: next + 3, version: 1 },
          ],
        },
      ]);
    });

    it('a watch can follow one key, and prev: true adds its previous value', async () => {
      const [client, writer] = [await connect(), await connect()];
      const key = `${uniquePrefix()}a`;
      const create = await setAll(writer, [key], 'one');
      await client.request({ op: 'get', key }); // so that the queried node has applied it
      await client.request({ op: 'watch', key, prev: true });
      await setAll(writer, [`${key}/below`]);
      await setAll(writer, [key], 'two');
      await writer.request({ op: 'remove', key });
      await setAll(writer, [key], 'three');
      const [first, second, third] = (await readPushesUntil(client, create + 4)).map(
        ({ events }) => events[0],
      );
      const firstEntry = { value: 'one', create, mod: create, version: 1 };
      const secondEntry = { value: 'two', create, mod: create + 2, version: 2 };
      expect(first).to.deep.equal({ type: 'set', key, ...secondEntry, prev: firstEntry });
      expect(second).to.deep.equal({ type: 'remove', key, prev: secondEntry });
      expect(third).to.include({ value: 'three', version: 1, prev: null });
    });

    it('a watch can start at an earlier revision, and then continues with new ones', async () => {
      const [client, writer] = [await connect(), await connect()];
      const keyPrefix = uniquePrefix();
      const first = await setAll(writer, [`${keyPrefix}0`]);
      const keys = Array.from({ length: 100 }, (_, n) => `${keyPrefix}${n + 1}`);
      await setAll(writer, keys);
      const last = first + 100;
      for (const from of [first, first + 50, last]) {
        const watcher = await connect();
        await watcher.request({ op: 'get', key: keyPrefix }); // so that the queried node has applied it
        await watcher.request({ op: 'watch', prefix: keyPrefix, from });
        const revs = (await readPushesUntil(watcher, last)).map(({ rev }) => rev);
        expect(revs).to.deep.equal(Array.from({ length: last + 1 - from }, (_, n) => from + n));
      }
      await client.request({ op: 'watch', prefix: keyPrefix, from: last });
      const lastRev = await setAll(writer, [`${keyPrefix}more`]);
      expect((await readPushesUntil(client, lastRev)).map(({ rev }) => rev)).to.deep.equal([last, lastRev]);
    });

    it('a transaction is one push, with one event for each key', async () => {
      const [client, writer] = [await connect(), await connect()];
      const keyPrefix = uniquePrefix();
      const mod = await setAll(writer, [`${keyPrefix}a`]);
      await client.request({ op: 'get', key: keyPrefix });
      await client.request({ op: 'watch', prefix: keyPrefix, from: mod + 1 });
      const { rev = 0 } = await writer.request(
        txn([
          { op: 'set', key: `${keyPrefix}b`, value: '1' },
          { op: 'set', key: `${keyPrefix}b`, value: '2' },
          { op: 'remove', key: `${keyPrefix}a` },
          { op: 'set', key: `${keyPrefix}c`, value: '' },
          { op: 'remove', key: `${keyPrefix}c` },
        ]),
      );
      expect((await readPushesUntil(client, rev))[0]?.events).to.deep.equal([
        { type: 'set', key: `${keyPrefix}b`, value: '2', create: rev, mod: rev, version: 2 },
        { type: 'remove', key: `${keyPrefix}a` },
        { type: 'remove', key: `${keyPrefix}c` },
      ]);
    });

    it('a key that one transaction sets and removes has a remove event', async () => {
      const [client, writer] = [await connect(), await connect()];
      const key = `${uniquePrefix()}a`;
      const mod = await setAll(writer, [`${key}/before`]);
      await client.request({ op: 'get', key });
      await client.request({ op: 'watch', key });
      await client.request({ op: 'watch', prefix: key, prev: true });
      const { rev = 0, results } = await writer.request(
        txn([
          { op: 'set', key, value: 'v' },
          { op: 'remove', key },
        ]),
      );
      expect([rev, results]).to.deep.equal([mod + 1, [{ mod: rev }, { removed: 1 }]]);
      const events = [{ type: 'remove', key }];
      const withPrev = [{ type: 'remove', key, prev: null }];
      expect([
        ...(await readPushesUntil(client, rev)),
        ...(await readPushesUntil(client, rev)),
      ]).to.have.deep.members([
        { watch: 1, rev, events },
        { watch: 2, rev, events: withPrev },
      ]);
      for (const selector of [{ key }, { prefix: key }]) {
        const lateWatcher = await connect();
        await lateWatcher.request({ op: 'get', key });
        await lateWatcher.request({ op: 'watch', ...selector, from: rev, prev: true });
        expect(await readPushesUntil(lateWatcher, rev)).to.deep.equal([{ watch: 1, rev, events: withPrev }]);
      }
    });

    it('a connection can have several watches, each with its own id', async () => {
      const [client, writer] = [await connect(), await connect()];
      const keyPrefix = uniquePrefix();
      expect(await client.request({ op: 'watch', prefix: keyPrefix })).to.include({ watch: 1 });
      expect(await client.request({ op: 'watch', key: `${keyPrefix}a` })).to.include({ watch: 2 });
      expect((await client.request('status')).watches).to.equal(2);
      await setAll(writer, [`${keyPrefix}a`]);
      const pushes = await client.readReplies(2);
      expect(pushes.map(({ watch }) => watch)).to.have.members([1, 2]);
      const unwatched = await client.request({ op: 'unwatch', watch: 1 });
      expect(unwatched).to.deep.equal({ ok: true, rev: unwatched.rev });
      await setAll(writer, [`${keyPrefix}b`, `${keyPrefix}a`]);
      expect((await client.readReply()).watch).to.equal(2);
      expectRejection(await client.request({ op: 'unwatch', watch: 1 }), 'BAD_REQUEST');
      expect((await client.request('status')).watches).to.equal(1);
      expect(await client.request({ op: 'watch', prefix: keyPrefix })).to.include({ watch: 3 });
      await client.close();
      while ((await writer.request('status')).watches > 0) await writer.request('ping');
    });

    it('the reply to a progress request arrives after all events up to its revision', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const { rev } = await client.request({ op: 'set', key: `${keyPrefix}a`, value: 'v' });
      client.send(
        { op: 'watch', prefix: keyPrefix, from: rev },
        { op: 'set', key: `${keyPrefix}b`, value: 'w' },
        { op: 'progress' },
      );
      const lines = await client.readReplies(5);
      expect(lines.filter(({ events }) => events !== undefined)).to.have.length(2);
      expect(lines.at(-1)).to.deep.equal({ ok: true, rev: lines.at(-1)?.rev });
      expect(lines.at(-1)?.rev).to.be.at.least((rev ?? 0) + 1);
    });

    it('a watch starts after the writes that were sent before it on the same connection', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      client.send({ op: 'set', key, value: 'v' }, { op: 'watch', key }, { op: 'set', key, value: 'w' });
      const lines = await client.readReplies(4);
      const push = lines.find(({ id, ok }) => id === undefined && ok === undefined);
      expect(push?.events).to.have.length(1);
      expect(push?.events[0]).to.include({ value: 'w' });
      expect(lines.slice(0, 2)).to.not.include(push);
    });

    it('a watch that starts beyond the next revision is rejected', async () => {
      const client = await connect();
      const { rev = 0 } = await client.request({ op: 'set', key: `${uniquePrefix()}a`, value: '' });
      const reply = await client.request({ op: 'watch', prefix: '', from: rev + 1_000_000 });
      expect(expectRejection(reply, 'FUTURE_REV').rev).to.be.at.least(
        exceptions.linearizable === false ? 0 : rev,
      );
    });

    it('a cluster watch starts with the current leader and members', async () => {
      const client = await connect();
      expect(await client.request({ op: 'watch', cluster: true })).to.include({ ok: true, watch: 1 });
      const { watch, events } = await client.readReply();
      const { leader, term, members } = await client.request('status');
      expect(watch).to.equal(1);
      expect(events).to.deep.equal([
        { type: 'leader', ...leader, term },
        {
          type: 'members',
          members: members.map(({ id, address, role }: Reply) => ({ id, address, role })),
        },
      ]);
    });

    it('a watch takes exactly one of a key, a prefix or the cluster', async () => {
      const client = await connect();
      for (const invalid of [
        {},
        { key: '/a', prefix: '/a' },
        { key: '/a', cluster: true },
        { cluster: false },
        { cluster: true, from: 1 },
        { cluster: true, prev: true },
        { key: '' },
        { prefix: '', from: -1 },
        { prefix: '', from: '1' },
        { prefix: '', prev: 1 },
      ]) {
        expectRejection(await client.request({ op: 'watch', ...invalid }), 'BAD_REQUEST');
      }
      for (const watch of [0, '1', null, 99]) {
        expectRejection(await client.request({ op: 'unwatch', watch }), 'BAD_REQUEST');
      }
      expectRejection(await client.request({ op: 'unwatch' }), 'BAD_REQUEST');
      expect(await client.request({ op: 'watch', key: '/a' })).to.include({ watch: 1 });
    });

    it('a watch is cancelled when its client half-closes the connection', async () => {
      const client = await connect();
      client.send({ op: 'watch', prefix: '' }, { op: 'get', key: '/a' });
      client.end();
      const replies = (await client.readUntilClosed()).map(line => JSON.parse(line));
      expect(replies.filter(({ ok }) => ok)).to.have.length(2);
      expect((await (await connect()).request('status')).watches).to.equal(0);
    });
  });
}
