import { expect } from 'chai';
import { expectRejection, type Subject, setAll } from './subject.ts';

/** `get`, `set` and `remove`, and the revisions that they make. */
export function keys({ connect, uniquePrefix, exceptions }: Subject): void {
  const reads = exceptions.reads ?? {};

  describe('get, set and remove', () => {
    it('an absent key has the value null and revisions of 0', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}nowhere`;
      const reply = await client.request({ op: 'get', key });
      expect(reply).to.deep.equal({
        ok: true,
        rev: reply.rev,
        key,
        value: null,
        create: 0,
        mod: 0,
        version: 0,
        ...reads,
      });
    });

    it('each set increments the revision, and the versions of a key start at 1', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const base = await setAll(client, [`${key}/before`]);
      expect(await client.request({ op: 'set', key, value: 'one' })).to.deep.equal({
        ok: true,
        rev: base + 1,
        mod: base + 1,
      });
      expect(await client.request({ op: 'set', key, value: 'one' })).to.deep.equal({
        ok: true,
        rev: base + 2,
        mod: base + 2,
      });
      expect(await client.request({ op: 'get', key })).to.deep.equal({
        ok: true,
        rev: base + 2,
        key,
        value: 'one',
        create: base + 1,
        mod: base + 2,
        version: 2,
        ...reads,
      });
    });

    it('a write of one key does not change the revisions of another', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`]);
      await setAll(client, [`${keyPrefix}b`]);
      const reply = await client.request({ op: 'get', key: `${keyPrefix}a` });
      expect(reply).to.include({ mod, create: mod, version: 1, rev: mod + 1 });
    });

    it('a removed key that is set again starts at version 1', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      await setAll(client, [key, key, key]);
      const removed = await client.request({ op: 'remove', key });
      expect(removed).to.deep.equal({ ok: true, rev: removed.rev, removed: 1 });
      expect(await client.request({ op: 'get', key })).to.include({
        value: null,
        create: 0,
        mod: 0,
        version: 0,
      });
      const mod = await setAll(client, [key]);
      expect(mod).to.equal((removed.rev ?? 0) + 1);
      expect(await client.request({ op: 'get', key })).to.include({ create: mod, mod, version: 1 });
    });

    it('removing an absent key does not increment the revision', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`]);
      for (const selector of [{ key: `${keyPrefix}b` }, { prefix: `${keyPrefix}b` }]) {
        expect(await client.request({ op: 'remove', ...selector })).to.deep.equal({
          ok: true,
          rev: mod,
          removed: 0,
        });
      }
    });

    it('removing a prefix removes exactly the keys that begin with it, in one revision', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const keys = ['app', 'app/', 'app/db', 'app/db/x', 'apple', 'ap', 'b'];
      const mod = await setAll(
        client,
        keys.map(key => keyPrefix + key),
      );
      expect(await client.request({ op: 'remove', prefix: `${keyPrefix}app/` })).to.deep.equal({
        ok: true,
        rev: mod + 1,
        removed: 3,
      });
      const remaining = await client.request({ op: 'list', prefix: keyPrefix });
      expect(remaining.keys).to.deep.equal(['ap', 'app', 'apple', 'b'].map(key => keyPrefix + key));
      expect(await client.request({ op: 'remove', prefix: keyPrefix })).to.include({
        removed: 4,
        rev: mod + 2,
      });
    });

    it('prev: true returns the previous value', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const first = await client.request({ op: 'set', key, value: 'one', prev: true });
      expect(first).to.deep.equal({ ok: true, rev: first.mod, mod: first.mod, prev: null });
      const mod = first.mod + 1;
      expect(await client.request({ op: 'set', key, value: 'two', prev: true })).to.deep.equal({
        ok: true,
        rev: mod,
        mod,
        prev: { value: 'one', create: first.mod, mod: first.mod, version: 1 },
      });
      expect(await client.request({ op: 'set', key, value: '3', prev: false })).to.have.all.keys(
        'ok',
        'rev',
        'mod',
      );
    });

    it('an empty value differs from an absent key', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      await client.request({ op: 'set', key, value: '' });
      expect((await client.request({ op: 'get', key })).value).to.equal('');
    });

    it('stale reads work at every stage, and linearizable reads work from stage 5', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const mod = await setAll(client, [key], 'here');
      const confirmed = await client.request({ op: 'get', key, read: 'linearizable' });
      if (exceptions.linearizable === false) expectRejection(confirmed, 'WRONG_STAGE');
      else expect(confirmed).to.include({ value: 'here', mod });
      expect(await client.request({ op: 'get', key, read: 'stale' })).to.include({ value: 'here', mod });
    });

    it('every request accepts timeout and forward', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const commonFields = { timeout: 30_000, forward: true };
      for (const request of [
        { op: 'help' },
        { op: 'hello' },
        { op: 'ping' },
        { op: 'status' },
        { op: 'set', key, value: '' },
        { op: 'get', key },
        { op: 'list', prefix: key },
        { op: 'remove', key },
      ]) {
        expect((await client.request({ ...request, ...commonFields })).ok, request.op).to.equal(true);
      }
    });

    it('remove needs either a key or a prefix', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      await setAll(client, [keyPrefix]);
      expectRejection(await client.request({ op: 'remove' }), 'BAD_REQUEST');
      expectRejection(
        await client.request({ op: 'remove', key: keyPrefix, prefix: keyPrefix }),
        'BAD_REQUEST',
      );
      expect((await client.request({ op: 'get', key: keyPrefix })).value).to.equal('v');
    });
  });
}
