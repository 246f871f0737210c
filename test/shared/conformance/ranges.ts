import { expect } from 'chai';
import { slow } from '../long.ts';
import { expectRejection, type Subject, setAll, txn } from './subject.ts';

/** `range`, and the use of ranges and existing keys in transactions, `set` and `remove`. */
export function ranges({ connect, uniquePrefix, exceptions }: Subject): void {
  describe('ranges', () => {
    it('range reads the keys between two bounds, and counts them', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}c`, `${keyPrefix}a`, `${keyPrefix}b`]);
      const entry = (name: string, rev: number) => ({
        ...{ key: keyPrefix + name, value: 'v', create: rev, mod: rev, version: 1 },
      });
      const wholeRange = { op: 'range', key: keyPrefix, to: `${keyPrefix}~` };
      const [a, b, c] = [entry('a', mod - 1), entry('b', mod), entry('c', mod - 2)];
      for (const [overrides, entries, count, hasMore] of [
        [{}, [a, b, c], 3, false],
        [{ to: `${keyPrefix}c` }, [a, b], 2, false],
        [{ key: `${keyPrefix}b` }, [b, c], 2, false],
        [{ key: `${keyPrefix}b`, to: undefined }, [b], 1, false],
        [{ key: `${keyPrefix}none`, to: undefined }, [], 0, false],
        [{ key: `${keyPrefix}c`, to: `${keyPrefix}a` }, [], 0, false],
        [{ limit: 2 }, [a, b], 3, true],
        [{ limit: 3 }, [a, b, c], 3, false],
        [{ desc: true, limit: 1 }, [c], 3, true],
        [{ by: 'create' }, [c, a, b], 3, false],
        [{ by: 'mod', desc: true, limit: 1 }, [b], 3, true],
        [{ minMod: mod }, [b], 3, false],
        [{ maxCreate: mod - 1, limit: 1 }, [a], 3, true],
        [{ only: 'keys', limit: 1 }, [{ ...a, value: null }], 3, true],
        [{ only: 'count' }, [], 3, false],
      ] as const) {
        const reply = await client.request({ ...wholeRange, ...overrides });
        const fields = { ok: true, rev: mod, entries, count, more: hasMore, ...exceptions.reads };
        expect(reply, JSON.stringify(overrides)).to.deep.equal(fields);
      }
    });

    slow.it(
      'a truncated range read can be continued after its last key, but fails with TOO_LARGE in a transaction',
      async () => {
        const client = await connect();
        const keyPrefix = uniquePrefix();
        await setAll(client, [`${keyPrefix}a`, `${keyPrefix}b`, `${keyPrefix}c`], 'x'.repeat(400_000));
        const first = await client.request({ op: 'range', key: keyPrefix, to: `${keyPrefix}~` });
        expect(first).to.include({ count: 3, more: true });
        expect(first.entries).to.have.length(2);
        const rest = await client.request({
          op: 'range',
          key: `${first.entries[1].key}\0`,
          to: `${keyPrefix}~`,
        });
        expect(rest).to.include({ count: 1, more: false });
        const reply = await client.request(txn([{ op: 'range', key: keyPrefix, to: `${keyPrefix}~` }]));
        expect(expectRejection(reply, 'TOO_LARGE')).to.include({ index: 0 });
        await client.request({ op: 'remove', prefix: keyPrefix });
      },
    );

    it('remove accepts a range, and returns what it has removed', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`, `${keyPrefix}b`, `${keyPrefix}c`]);
      const request = { op: 'remove', key: `${keyPrefix}a`, to: `${keyPrefix}c`, prev: true };
      const { entries, ...reply } = await client.request(request);
      expect(reply).to.deep.equal({ ok: true, rev: mod + 1, removed: 2 });
      expect(entries.map(({ key }: { key: string }) => key)).to.deep.equal([
        `${keyPrefix}a`,
        `${keyPrefix}b`,
      ]);
      expect(entries[0]).to.include({ value: 'v', version: 1 });
      expect(await client.request(request), 'nothing is left').to.deep.equal({
        ok: true,
        rev: mod + 1,
        removed: 0,
      });
      expect((await client.request({ op: 'list', prefix: keyPrefix })).keys).to.deep.equal([`${keyPrefix}c`]);
      for (const invalid of [
        { prefix: keyPrefix, to: keyPrefix },
        { key: keyPrefix, to: keyPrefix, if: { mod: 1 } },
      ]) {
        expectRejection(await client.request({ op: 'remove', ...invalid }), 'BAD_REQUEST');
      }
    });

    slow.it(
      'a range removal fails and removes nothing if the removed keys would not fit in the reply',
      async () => {
        const client = await connect();
        const keyPrefix = uniquePrefix();
        await setAll(client, [`${keyPrefix}a`, `${keyPrefix}b`, `${keyPrefix}c`], 'x'.repeat(400_000));
        expectRejection(await client.request({ op: 'remove', prefix: keyPrefix, prev: true }), 'TOO_LARGE');
        expect((await client.request({ op: 'list', prefix: keyPrefix })).keys).to.have.length(3);
        expect(await client.request({ op: 'remove', prefix: keyPrefix })).to.include({ removed: 3 });
      },
    );

    it('set with keep: value increments the version of an existing key without changing its value', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const keepValue = { op: 'set', key, value: '', keep: 'value' };
      expect(expectRejection(await client.request(keepValue), 'KEY_NOT_FOUND')).to.include({ key });
      const mod = await setAll(client, [key]);
      expect(await client.request(keepValue)).to.deep.equal({ ok: true, rev: mod + 1, mod: mod + 1 });
      expect(await client.request({ op: 'get', key })).to.include({ value: 'v', version: 2 });
      expectRejection(await client.request({ ...keepValue, value: 'new' }), 'BAD_REQUEST');
      expectRejection(await client.request({ ...keepValue, keep: 'nothing' }), 'BAD_REQUEST');
    });

    it('a transaction can compare single keys and key ranges', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`, `${keyPrefix}b`]);
      const wholeRange = { key: keyPrefix, to: `${keyPrefix}~` };
      for (const [condition, holds] of [
        [{ key: `${keyPrefix}a`, is: '<', mod }, true],
        [{ key: `${keyPrefix}b`, is: '<', mod }, false],
        [{ key: `${keyPrefix}b`, is: '!=', value: 'w' }, true],
        [{ key: `${keyPrefix}b`, is: '>', value: 'u' }, true],
        [{ key: `${keyPrefix}b`, lease: 0 }, true],
        [{ key: `${keyPrefix}none`, is: '!=', value: 'w' }, false],
        [{ key: `${keyPrefix}none`, is: '<', mod: 1 }, true],
        [{ ...wholeRange, is: '>', mod: mod - 2 }, true],
        [{ ...wholeRange, is: '>', mod: mod - 1 }, false],
        [{ ...wholeRange, value: 'v' }, true],
        [{ key: `${keyPrefix}x`, to: `${keyPrefix}y`, version: 0 }, true],
        [{ key: `${keyPrefix}x`, to: `${keyPrefix}y`, is: '!=', value: 'v' }, false],
      ] as const) {
        const reply = await client.request(txn([], { if: condition }));
        expect(reply.succeeded, JSON.stringify(condition)).to.equal(holds);
      }
      const guardedSet = { op: 'set', key: `${keyPrefix}a`, value: '', if: { ...wholeRange, mod: 0 } };
      expect(expectRejection(await client.request(guardedSet), 'BAD_REQUEST').message).to.contain('"to"');
    });

    it('the conditions of a nested transaction are checked before the first write', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`]);
      const set = { op: 'set', key: `${keyPrefix}a`, value: 'new' };
      const get = { op: 'get', key: `${keyPrefix}a` };
      const nestedTxn = txn([get], { if: { key: `${keyPrefix}a`, value: 'v' } });
      const reply = await client.request(txn([set, nestedTxn]));
      const entry = { key: `${keyPrefix}a`, value: 'new', create: mod, mod: mod + 1, version: 2 };
      expect(reply).to.deep.equal({
        ...{ ok: true, rev: mod + 1, succeeded: true },
        results: [{ mod: mod + 1 }, { succeeded: true, results: [entry] }],
      });
    });
  });
}
