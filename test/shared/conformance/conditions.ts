import { expect } from 'chai';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { expectRejection, type Subject, setAll } from './subject.ts';

/** Every kind of `if` condition. */
export function conditions({ connect, uniquePrefix }: Subject): void {
  describe('conditions', () => {
    /** A key that has been set twice: created at `create`, now at `mod`, at version 2, with the value `here`. */
    async function setUpKey(client: LineClient) {
      const key = `${uniquePrefix()}key`;
      const create = await setAll(client, [key], 'first');
      const mod = await setAll(client, [key], 'here');
      return { key, create, mod };
    }

    it('a write is applied if all its conditions are true', async () => {
      const client = await connect();
      const { key, create, mod } = await setUpKey(client);
      const absent = `${key}/absent`;
      for (const condition of [
        { mod },
        { create },
        { version: 2 },
        { value: 'here' },
        { exists: true },
        { mod, create, version: 2, value: 'here', exists: true },
        [{ mod }, { create }],
        { key: absent, absent: true },
        { key: absent, mod: 0 },
        { key: absent, create: 0 },
        { key: absent, version: 0 },
      ]) {
        // This request evaluates the condition and changes nothing, so every case sees the same key.
        const reply = await client.request({
          op: 'remove',
          key: `${key}/none`,
          ...{ if: withDefaultKey(condition, key) },
        });
        expect(reply, JSON.stringify(condition)).to.deep.equal({ ok: true, rev: mod, removed: 0 });
      }
      expect(await client.request({ op: 'set', key, value: 'new', if: { mod } })).to.include({ ok: true });
    });

    it('a write with a false condition gets CONFLICT with the key and its revision', async () => {
      const client = await connect();
      const { key, create, mod } = await setUpKey(client);
      for (const condition of [
        { mod: mod - 1 },
        { mod: 0 },
        { create: mod },
        { version: 1 },
        { value: 'first' },
        { value: '' },
        { absent: true },
        { mod, version: 1 },
        { exists: true, absent: true },
        [{ mod }, { create: create - 1 }],
      ]) {
        for (const write of [
          { op: 'set', key, value: 'never' },
          { op: 'remove', key },
        ]) {
          const error = expectRejection(await client.request({ ...write, if: condition }), 'CONFLICT');
          expect(error, JSON.stringify(condition)).to.include({ key, mod });
          expect(error.message).to.contain(key);
        }
      }
      expect(await client.request({ op: 'get', key })).to.include({
        value: 'here',
        mod,
        version: 2,
        rev: mod,
      });
    });

    it('a failed condition on an absent key reports revision 0', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}absent`;
      for (const condition of [{ exists: true }, { mod: 1 }, { version: 1 }, { create: 1 }, { value: '' }]) {
        const reply = await client.request({ op: 'set', key, value: 'never', if: condition });
        expect(expectRejection(reply, 'CONFLICT'), JSON.stringify(condition)).to.include({ key, mod: 0 });
      }
      expect(await client.request({ op: 'set', key, value: 'v', if: { absent: true } })).to.include({
        ok: true,
      });
    });

    it('a condition can refer to a key other than the one written, such as a lock', async () => {
      const client = await connect();
      const { key: lock, create, mod } = await setUpKey(client);
      const key = `${uniquePrefix()}data`;
      const guardedWrite = { op: 'set', key, value: 'a', if: { key: lock, create } };
      expect(await client.request(guardedWrite)).to.include({ ok: true });
      await client.request({ op: 'remove', key: lock });
      await client.request({ op: 'set', key: lock, value: 'another holder' });
      const error = expectRejection(await client.request(guardedWrite), 'CONFLICT');
      expect(error.key).to.equal(lock);
      expect(error.mod).to.be.greaterThan(mod);
    });

    it('CONFLICT names the first key whose condition fails', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`, `${keyPrefix}b`, `${keyPrefix}c`]);
      const list = [
        { key: `${keyPrefix}a`, exists: true },
        { key: `${keyPrefix}b`, mod: mod + 7 },
        { key: `${keyPrefix}c`, absent: true },
      ];
      const reply = await client.request({ op: 'remove', prefix: keyPrefix, if: list });
      expect(expectRejection(reply, 'CONFLICT')).to.include({ key: `${keyPrefix}b`, mod: mod - 1 });
      expect((await client.request({ op: 'list', prefix: keyPrefix })).keys).to.have.length(3);
    });

    it('an invalid condition is rejected', async () => {
      const client = await connect();
      const { key, mod } = await setUpKey(client);
      for (const condition of [{}, [], [{}], { key }, [{ mod }, { key }], { rev: 1 }, { __proto__x: 1 }]) {
        const reply = await client.request({ op: 'set', key, value: 'never', if: condition });
        expect(expectRejection(reply, 'BAD_REQUEST').message, JSON.stringify(condition)).to.contain('"if');
      }
      const byPrefix = await client.request({ op: 'remove', prefix: key, if: { mod } });
      expect(expectRejection(byPrefix, 'BAD_REQUEST').message).to.contain('"key"');
      expect((await client.request({ op: 'get', key })).mod).to.equal(mod);
    });
  });
}

/** The condition applies to this key, unless it names another. */
function withDefaultKey(condition: object | readonly object[], key: string): object {
  if (Array.isArray(condition)) return condition.map(item => withDefaultKey(item, key));
  return { key, ...condition };
}
