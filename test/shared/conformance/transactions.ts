import { expect } from 'chai';
import { expectRejection, type Subject, setAll, txn } from './subject.ts';

export function transactions({ connect, uniquePrefix }: Subject): void {
  describe('transactions', () => {
    it('a transaction applies several operations in one revision, with results in order', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`, `${keyPrefix}b`]);
      const reply = await client.request(
        txn(
          [
            { op: 'get', key: `${keyPrefix}a` },
            { op: 'set', key: `${keyPrefix}a`, value: 'new', if: { version: 1 }, prev: true },
            { op: 'remove', prefix: `${keyPrefix}b` },
            { op: 'list', prefix: keyPrefix, values: true },
          ],
          { if: { key: `${keyPrefix}b`, exists: true } },
        ),
      );
      const before = { value: 'v', create: mod - 1, mod: mod - 1, version: 1 };
      const after = { value: 'new', create: mod - 1, mod: mod + 1, version: 2 };
      expect(reply).to.deep.equal({
        ok: true,
        rev: mod + 1,
        succeeded: true,
        results: [
          { key: `${keyPrefix}a`, ...before },
          { mod: mod + 1, prev: before },
          { removed: 1 },
          { entries: [{ key: `${keyPrefix}a`, ...after }], next: null },
        ],
      });
      expect(await client.request({ op: 'get', key: `${keyPrefix}a` })).to.include({
        value: 'new',
        mod: mod + 1,
      });
    });

    it('`else` is applied when a condition fails', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`]);
      const conditions = {
        if: [
          { key: `${keyPrefix}a`, mod },
          { key: `${keyPrefix}b`, exists: true },
        ],
      };
      const unreachedOps = [{ op: 'set', key: `${keyPrefix}never`, value: '' }];
      const reply = await client.request(
        txn(unreachedOps, { ...conditions, else: [{ op: 'get', key: `${keyPrefix}never` }] }),
      );
      expect(reply).to.include({ ok: true, rev: mod, succeeded: false });
      expect(reply.results[0]).to.include({ value: null });
      expect(await client.request(txn(unreachedOps, conditions))).to.deep.equal({
        ...{ ok: true, rev: mod, succeeded: false, results: [] },
      });
    });

    it('if one operation fails, the whole transaction changes nothing, and the error names the operation', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`]);
      const reply = await client.request(
        txn([
          { op: 'set', key: `${keyPrefix}b`, value: '' },
          { op: 'remove', key: `${keyPrefix}a`, if: { mod: mod + 1 } },
        ]),
      );
      expect(expectRejection(reply, 'CONFLICT')).to.include({ key: `${keyPrefix}a`, mod, index: 1 });
      expect((await client.request({ op: 'list', prefix: keyPrefix })).keys).to.deep.equal([`${keyPrefix}a`]);
      expect((await client.request({ op: 'get', key: `${keyPrefix}a` })).rev).to.equal(mod);
    });

    it('a transaction has at most 128 operations in each branch', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const ops = Array.from({ length: 128 }, (_, n) => ({ op: 'set', key: `${keyPrefix}${n}`, value: '' }));
      expect((await client.request(txn(ops, { else: ops }))).results).to.have.length(128);
      for (const invalid of [
        txn([...ops, ...ops.slice(0, 1)]),
        txn([], { else: [...ops, ...ops.slice(0, 1)] }),
      ]) {
        expect(expectRejection(await client.request(invalid), 'BAD_REQUEST')).to.include({ limit: 128 });
      }
      expect((await client.request({ op: 'list', prefix: keyPrefix })).keys).to.have.length(128);
    });

    it('a transaction whose result does not fit on a line is rejected, and changes nothing', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`, `${keyPrefix}b`], 'x'.repeat(600_000));
      const getOps = ['a', 'b'].map(key => ({ op: 'get', key: keyPrefix + key }));
      const reply = await client.request(txn([{ op: 'set', key: `${keyPrefix}c`, value: '' }, ...getOps]));
      expect(expectRejection(reply, 'TOO_LARGE')).to.include({ index: 2 });
      expect(await client.request({ op: 'get', key: `${keyPrefix}c` })).to.include({ value: null, rev: mod });
      await client.request({ op: 'remove', prefix: keyPrefix });
    });

    it('an invalid operation in a transaction is rejected with its position', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const set = { op: 'set', key, value: '' };
      for (const [request, fieldPath] of [
        [{ op: 'txn' }, '"then"'],
        [txn({}), '"then"'],
        [txn([set, null]), '"then[1]"'],
        [txn([set, { op: 'nope', key }]), '"then[1].op"'],
        [txn([set, { op: 'txn', key }]), '"then[1]"'],
        [txn([set, txn([set, { op: 'get' }])]), '"then[1].then[1]"'],
        [txn([set, txn([set], { if: { mod: 1 } })]), '"key"'],
        [txn([set, { key }]), '"then[1].op"'],
        [txn([set, { op: 'get' }]), '"then[1]"'],
        [txn([set, { op: 'set', key }]), '"value"'],
        [txn([set, { op: 'set', key: '', value: '' }]), '"then[1].key"'],
        [txn([set, { op: 'set', key, value: 1 }]), '"then[1].value"'],
        [txn([set, { op: 'set', key, value: '', id: 1 }]), '"id"'],
        [txn([set, { op: 'get', key, read: 'stale' }]), '"read"'],
        [txn([set, { op: 'set', key, value: '', if: {} }]), '"then[1].if"'],
        [txn([set, { op: 'set', key, value: '', session: 1, seq: 1 }]), '"session"'],
        [txn([set, { op: 'remove' }]), 'then[1]'],
        [txn([set, { op: 'remove', key, prefix: key }]), 'then[1]'],
        [txn([set, { op: 'remove', prefix: key, if: { mod: 1 } }]), 'then[1]'],
        [txn([set], { else: 1 }), '"else"'],
        [txn([set], { if: { mod: 1 } }), '"key"'],
        [txn([set], { if: [] }), '"if"'],
      ] as const) {
        const error = expectRejection(await client.request(request), 'BAD_REQUEST');
        expect(error.message, JSON.stringify(request)).to.contain(fieldPath);
      }
      const misspeltField = await client.request(txn([set, { ...set, vlaue: '' }]));
      expect(expectRejection(misspeltField, 'BAD_REQUEST')).to.include({ field: 'then[1].vlaue' });
      const longKeyTxn = txn([{ op: 'get', key: 'k'.repeat(1_025) }]);
      expect(expectRejection(await client.request(longKeyTxn), 'TOO_LARGE').message).to.contain(
        'then[0].key',
      );
      expect(await client.request({ op: 'get', key })).to.include({ value: null });
    });

    it('names with a meaning in JavaScript, such as __proto__, are valid keys', async () => {
      const client = await connect();
      const line = '{"op":"txn","then":[{"op":"get","key":"__proto__"},{"op":"get","key":"constructor"}]}';
      expect((await client.request(line)).results).to.have.length(2);
      const invalid = '{"op":"txn","then":[{"op":"get","key":"a","__proto__":1}]}';
      expectRejection(await client.request(invalid), 'BAD_REQUEST');
    });
  });
}
