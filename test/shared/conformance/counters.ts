import { expect } from 'chai';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../cluster.ts';
import { slow } from '../long.ts';
import { expectRejection, type Subject, txn } from './subject.ts';

const MAX_INTEGER = Number.MAX_SAFE_INTEGER;

/** `add`, alone and in a transaction. */
export function counters({ connect, uniquePrefix }: Subject, stage: number): void {
  describe('counters', () => {
    let client: LineClient;

    beforeEach(async () => {
      client = await connect();
      await eventually(
        'the cluster is at the highest feature level',
        async () => (await client.request('status')).level === MAX_FEATURE_LEVEL,
      );
    });

    it('an add returns the new number, and an absent key counts as 0', async () => {
      const key = `${uniquePrefix()}a`;
      const first = await client.request({ op: 'add', key, by: 5 });
      const mod = first.mod ?? 0;
      expect(first).to.deep.equal({ ok: true, rev: mod, mod, value: '5' });
      expect(await client.request({ op: 'add', key, by: -7, prev: true })).to.deep.equal({
        ok: true,
        rev: mod + 1,
        mod: mod + 1,
        value: '-2',
        prev: { value: '5', create: mod, mod, version: 1 },
      });
      expect(await client.request({ op: 'get', key })).to.include({ value: '-2', create: mod, version: 2 });
      await client.request({ op: 'set', key, value: '40' });
      expect(await client.request({ op: 'add', key, by: 2 })).to.include({ value: '42' });
    });

    slow.it('concurrent adds lose no increment', async () => {
      const key = `${uniquePrefix()}a`;
      const others = await Promise.all(Array.from({ length: 10 }, () => connect()));
      const writes = others.map(async other => {
        other.send(...Array.from({ length: 20 }, () => ({ op: 'add', key, by: 1 })));
        return (await other.readReplies(20)).map(({ value }) => Number(value));
      });
      const sums = (await Promise.all(writes)).flat().sort((a, b) => a - b);
      expect(sums).to.deep.equal(Array.from({ length: 200 }, (_, n) => n + 1));
    });

    it('an add to a non-integer value fails and leaves the value unchanged', async () => {
      const key = `${uniquePrefix()}a`;
      for (const value of [
        'pg',
        '',
        ' 1',
        '1\n',
        '+1',
        '007',
        '1.5',
        '1e3',
        '0x10',
        '-0',
        `${MAX_INTEGER + 1}`,
      ]) {
        await client.request({ op: 'set', key, value });
        const error = expectRejection(await client.request({ op: 'add', key, by: 1 }), 'BAD_REQUEST');
        expect(error.message, value).to.contain(`cannot add to ${key}: its value is not an integer`);
        expect(await client.request({ op: 'get', key }), value).to.include({ value });
      }
    });

    it('a counter stays within the range of safe integers', async () => {
      const key = `${uniquePrefix()}a`;
      for (const extremeValue of [MAX_INTEGER, -MAX_INTEGER]) {
        await client.request({ op: 'remove', key });
        expect(await client.request({ op: 'add', key, by: extremeValue })).to.include({
          value: `${extremeValue}`,
        });
        const error = expectRejection(
          await client.request({ op: 'add', key, by: Math.sign(extremeValue) }),
          'TOO_LARGE',
        );
        expect(error).to.include({ key, limit: MAX_INTEGER });
        expect(await client.request({ op: 'add', key, by: -extremeValue })).to.include({ value: '0' });
      }
      for (const delta of [1.5, '1', null, MAX_INTEGER + 1])
        expectRejection(await client.request({ op: 'add', key, by: delta }), 'BAD_REQUEST');
      expectRejection(await client.request({ op: 'add', key }), 'BAD_REQUEST');
    });

    it('an add whose condition does not hold changes nothing', async () => {
      const key = `${uniquePrefix()}a`;
      const rejected = await client.request({ op: 'add', key, by: 1, if: { exists: true } });
      expectRejection(rejected, 'CONFLICT');
      expect((await client.request({ op: 'get', key })).value).to.equal(null);
      const { mod } = await client.request({ op: 'add', key, by: 1, if: { absent: true } });
      expect(await client.request({ op: 'add', key, by: 1, if: { mod } })).to.include({ value: '2' });
    });

    it('adds in a transaction see each other, and are undone if the transaction fails', async () => {
      const keyPrefix = uniquePrefix();
      const add = (key: string, delta: number) => ({ op: 'add', key: keyPrefix + key, by: delta });
      const reply = await client.request(txn([add('a', 1), add('a', 1), add('b', 5)]));
      expect(reply.results.map(({ value }: { value: string }) => value)).to.deep.equal(['1', '2', '5']);
      await client.request({ op: 'set', key: `${keyPrefix}c`, value: 'text' });
      const failedTxn = await client.request(txn([add('a', 1), add('new', 1), add('c', 1)]));
      expect(expectRejection(failedTxn, 'BAD_REQUEST')).to.include({ index: 2 });
      expect(await client.request({ op: 'get', key: `${keyPrefix}a` })).to.include({ value: '2' });
      expect(await client.request({ op: 'get', key: `${keyPrefix}new` })).to.include({ value: null });
    });

    it('a watch event for an add contains the resulting value', async () => {
      const key = `${uniquePrefix()}a`;
      const { rev } = await client.request({ op: 'add', key, by: 1 });
      const watcher = await connect();
      const { watch } = await watcher.request({ op: 'watch', key, from: rev });
      const event = { type: 'set', key, value: '1', create: rev, mod: rev, version: 1 };
      expect(await watcher.readReply()).to.deep.equal({ watch, rev, events: [event] });
    });

    if (stage < 6) {
      it('a counter rejects a ttl in stages without leases', async () => {
        const reply = await client.request({ op: 'add', key: `${uniquePrefix()}a`, by: 1, ttl: 5 });
        expectRejection(reply, 'WRONG_STAGE');
      });
      return;
    }

    it('a ttl grants a lease to a new counter, but an existing counter keeps its lease', async () => {
      const keyPrefix = uniquePrefix();
      const add = { op: 'add', by: 1, ttl: 1_000 };
      await client.request({ ...add, key: `${keyPrefix}new` });
      const { lease } = await client.request({ op: 'get', key: `${keyPrefix}new` });
      const { leases } = await client.request({ op: 'leases', from: lease });
      expect(leases[0]).to.include({ lease, ttl: 1_000, keys: 1 });
      expect(await client.request({ ...add, key: `${keyPrefix}new` })).to.include({ value: '2' });
      expect(await client.request({ op: 'add', by: 1, key: `${keyPrefix}new` })).to.include({ value: '3' });
      expect(await client.request({ op: 'get', key: `${keyPrefix}new` })).to.include({ lease });
      await client.request({ op: 'set', key: `${keyPrefix}old`, value: '5' });
      await client.request({ ...add, key: `${keyPrefix}old` });
      expect(await client.request({ op: 'get', key: `${keyPrefix}old` })).to.not.have.property('lease');
      expect(await client.request({ op: 'revoke', lease })).to.include({ removed: 1 });
      expect(await client.request({ ...add, key: `${keyPrefix}new` })).to.include({ value: '1' });
    });

    it('a transaction that fails grants no lease for its new counters', async () => {
      const keyPrefix = uniquePrefix();
      await client.request({ op: 'set', key: `${keyPrefix}text`, value: 'text' });
      const { lease } = await client.request({ op: 'grant', ttl: 1_000 });
      const ops = [
        { op: 'add', key: `${keyPrefix}new`, by: 1, ttl: 1_000 },
        { op: 'add', key: `${keyPrefix}text`, by: 1 },
      ];
      expectRejection(await client.request(txn(ops)), 'BAD_REQUEST');
      const { leases } = await client.request({ op: 'leases', from: lease });
      expect(leases).to.have.length(1);
      expect((await client.request(txn(ops.slice(0, 1)))).ok).to.equal(true);
      expect(await client.request({ op: 'get', key: `${keyPrefix}new` })).to.include({ lease: lease + 1 });
    });

    it('an add in a session is applied once, however often it is retried', async () => {
      const key = `${uniquePrefix()}a`;
      const { session } = await client.request({ op: 'session' });
      const write = { op: 'add', key, by: 1, session, seq: 1 };
      const first = await client.request(write);
      expect(first).to.include({ value: '1' });
      await client.request({ op: 'add', key, by: 10 });
      expect(await (await connect()).request(write)).to.deep.equal(first);
      expect(await client.request({ op: 'get', key })).to.include({ value: '11' });
      expectRejection(await client.request({ ...write, by: 2 }), 'BAD_REQUEST');
    });
  });
}
