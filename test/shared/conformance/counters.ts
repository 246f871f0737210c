import { expect } from 'chai';
import { LEVEL } from '../../../src/state/command-levels.ts';
import { eventually } from '../cluster.ts';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { expectRefusal, type Subject, txn } from './subject.ts';

const MOST = Number.MAX_SAFE_INTEGER;

/** `add`, alone and in a transaction. */
export function counters({ connect, room }: Subject, stage: number): void {
  describe('counters', () => {
    let client: LineClient;

    beforeEach(async () => {
      client = await connect();
      await eventually('it takes every change', async () => (await client.ask('status')).level === LEVEL);
    });

    it('an add answers with the new number, and an absent key counts as 0', async () => {
      const key = `${room()}a`;
      const first = await client.ask({ op: 'add', key, by: 5 });
      const mod = first.mod ?? 0;
      expect(first).to.deep.equal({ ok: true, rev: mod, mod, value: '5' });
      expect(await client.ask({ op: 'add', key, by: -7, prev: true })).to.deep.equal({
        ok: true,
        rev: mod + 1,
        mod: mod + 1,
        value: '-2',
        prev: { value: '5', create: mod, mod, version: 1 },
      });
      expect(await client.ask({ op: 'get', key })).to.include({ value: '-2', create: mod, version: 2 });
      await client.ask({ op: 'set', key, value: '40' });
      expect(await client.ask({ op: 'add', key, by: 2 })).to.include({ value: '42' });
    });

    it('every add of clients that count at the same time is counted', async () => {
      const key = `${room()}a`;
      const others = await Promise.all(Array.from({ length: 10 }, () => connect()));
      const all = others.map(async other => {
        other.send(...Array.from({ length: 20 }, () => ({ op: 'add', key, by: 1 })));
        return (await other.replies(20)).map(({ value }) => Number(value));
      });
      const sums = (await Promise.all(all)).flat().sort((a, b) => a - b);
      expect(sums).to.deep.equal(Array.from({ length: 200 }, (_, n) => n + 1));
    });

    it('a value that is no integer stays as it is, and the error says so', async () => {
      const key = `${room()}a`;
      for (const value of ['pg', '', ' 1', '1\n', '+1', '007', '1.5', '1e3', '0x10', '-0', `${MOST + 1}`]) {
        await client.ask({ op: 'set', key, value });
        const error = expectRefusal(await client.ask({ op: 'add', key, by: 1 }), 'BAD_REQUEST');
        expect(error.message, value).to.contain(`cannot add to ${key}: its value is not an integer`);
        expect(await client.ask({ op: 'get', key }), value).to.include({ value });
      }
    });

    it('a counter stays within the range of exact integers', async () => {
      const key = `${room()}a`;
      for (const most of [MOST, -MOST]) {
        await client.ask({ op: 'remove', key });
        expect(await client.ask({ op: 'add', key, by: most })).to.include({ value: `${most}` });
        const error = expectRefusal(await client.ask({ op: 'add', key, by: Math.sign(most) }), 'TOO_LARGE');
        expect(error).to.include({ key, limit: MOST });
        expect(await client.ask({ op: 'add', key, by: -most })).to.include({ value: '0' });
      }
      for (const by of [1.5, '1', null, MOST + 1])
        expectRefusal(await client.ask({ op: 'add', key, by }), 'BAD_REQUEST');
      expectRefusal(await client.ask({ op: 'add', key }), 'BAD_REQUEST');
    });

    it('an add whose condition does not hold changes nothing', async () => {
      const key = `${room()}a`;
      const refused = await client.ask({ op: 'add', key, by: 1, if: { exists: true } });
      expectRefusal(refused, 'CONFLICT');
      expect((await client.ask({ op: 'get', key })).value).to.equal(null);
      const { mod } = await client.ask({ op: 'add', key, by: 1, if: { absent: true } });
      expect(await client.ask({ op: 'add', key, by: 1, if: { mod } })).to.include({ value: '2' });
    });

    it('adds in a transaction see each other, and are undone if the transaction fails', async () => {
      const at = room();
      const add = (key: string, by: number) => ({ op: 'add', key: at + key, by });
      const reply = await client.ask(txn([add('a', 1), add('a', 1), add('b', 5)]));
      expect(reply.results.map(({ value }: { value: string }) => value)).to.deep.equal(['1', '2', '5']);
      await client.ask({ op: 'set', key: `${at}c`, value: 'text' });
      const failing = await client.ask(txn([add('a', 1), add('new', 1), add('c', 1)]));
      expect(expectRefusal(failing, 'BAD_REQUEST')).to.include({ index: 2 });
      expect(await client.ask({ op: 'get', key: `${at}a` })).to.include({ value: '2' });
      expect(await client.ask({ op: 'get', key: `${at}new` })).to.include({ value: null });
    });

    it('a watch shows an add as the value that the key has afterwards', async () => {
      const key = `${room()}a`;
      const { rev } = await client.ask({ op: 'add', key, by: 1 });
      const watcher = await connect();
      const { watch } = await watcher.ask({ op: 'watch', key, from: rev });
      const event = { type: 'set', key, value: '1', create: rev, mod: rev, version: 1 };
      expect(await watcher.reply()).to.deep.equal({ watch, rev, events: [event] });
    });

    if (stage < 6) {
      it('a counter has no ttl before there are leases', async () => {
        const reply = await client.ask({ op: 'add', key: `${room()}a`, by: 1, ttl: 5 });
        expectRefusal(reply, 'WRONG_STAGE');
      });
      return;
    }

    it('a new counter gets a lease of its ttl, and an existing one keeps the lease that it has', async () => {
      const at = room();
      const add = { op: 'add', by: 1, ttl: 1_000 };
      await client.ask({ ...add, key: `${at}new` });
      const { lease } = await client.ask({ op: 'get', key: `${at}new` });
      const { leases } = await client.ask({ op: 'leases', from: lease });
      expect(leases[0]).to.include({ lease, ttl: 1_000, keys: 1 });
      expect(await client.ask({ ...add, key: `${at}new` })).to.include({ value: '2' });
      expect(await client.ask({ op: 'add', by: 1, key: `${at}new` })).to.include({ value: '3' });
      expect(await client.ask({ op: 'get', key: `${at}new` })).to.include({ lease });
      await client.ask({ op: 'set', key: `${at}old`, value: '5' });
      await client.ask({ ...add, key: `${at}old` });
      expect(await client.ask({ op: 'get', key: `${at}old` })).to.not.have.property('lease');
      expect(await client.ask({ op: 'revoke', lease })).to.include({ removed: 1 });
      expect(await client.ask({ ...add, key: `${at}new` })).to.include({ value: '1' });
    });

    it('a transaction that fails grants no lease for its new counters', async () => {
      const at = room();
      await client.ask({ op: 'set', key: `${at}text`, value: 'text' });
      const { lease } = await client.ask({ op: 'grant', ttl: 1_000 });
      const ops = [
        { op: 'add', key: `${at}new`, by: 1, ttl: 1_000 },
        { op: 'add', key: `${at}text`, by: 1 },
      ];
      expectRefusal(await client.ask(txn(ops)), 'BAD_REQUEST');
      const { leases } = await client.ask({ op: 'leases', from: lease });
      expect(leases).to.have.length(1);
      expect((await client.ask(txn(ops.slice(0, 1)))).ok).to.equal(true);
      expect(await client.ask({ op: 'get', key: `${at}new` })).to.include({ lease: lease + 1 });
    });

    it('an add in a session counts once, however often it is sent', async () => {
      const key = `${room()}a`;
      const { session } = await client.ask({ op: 'session' });
      const change = { op: 'add', key, by: 1, session, seq: 1 };
      const first = await client.ask(change);
      expect(first).to.include({ value: '1' });
      await client.ask({ op: 'add', key, by: 10 });
      expect(await (await connect()).ask(change)).to.deep.equal(first);
      expect(await client.ask({ op: 'get', key })).to.include({ value: '11' });
      expectRefusal(await client.ask({ ...change, by: 2 }), 'BAD_REQUEST');
    });
  });
}
