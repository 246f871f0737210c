import { expect } from 'chai';
import { slow } from '../long.ts';
import { advance } from '../simulated.ts';
import { expectRejection, type Subject } from './subject.ts';

/** `session`, and writes that carry `session` and `seq`. */
export function sessions({ isOnSimulatedTime, connect, uniquePrefix }: Subject): void {
  describe('sessions', () => {
    it('a session lasts an hour after its last use by default', async () => {
      const client = await connect();
      const opened = await client.request({ op: 'session' });
      expect(opened).to.deep.equal({ ok: true, rev: opened.rev, session: opened.session, ttl: 3_600 });
      expect(opened.session).to.satisfy(Number.isSafeInteger);
      expect(await client.request({ op: 'session', ttl: 5 })).to.include({
        ttl: 5,
        session: opened.session + 1,
      });
    });

    it('a retried write in a session is applied once, and gets the first result again', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const { session } = await client.request({ op: 'session' });
      const write = { op: 'set', key, value: 'v', prev: true, session, seq: 1 };
      const first = await client.request(write);
      expect(first).to.include({ ok: true, prev: null });
      expect(await client.request({ ...write, id: 'again' })).to.deep.equal({ ...first, id: 'again' });
      const [firstClient, other] = [await connect(), await connect()];
      expect(await firstClient.request({ ...write, timeout: 20_000 })).to.deep.equal(first);
      expect(await other.request({ seq: 1, session, prev: true, value: 'v', key, op: 'set' })).to.deep.equal(
        first,
      );
      expect(await client.request({ op: 'get', key })).to.include({ version: 1 });
    });

    it('a retry of a rejected write gets the same rejection', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const { session } = await client.request({ op: 'session' });
      const write = { op: 'set', key, value: 'v', if: { exists: true }, session, seq: 1 };
      const first = await client.request(write);
      expectRejection(first, 'CONFLICT');
      await client.request({ op: 'set', key, value: 'there' });
      expect(await client.request(write)).to.deep.equal(first);
    });

    it('reusing a sequence number for a different write is rejected', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const { session } = await client.request({ op: 'session' });
      await client.request({ op: 'set', key, value: 'v', session, seq: 7 });
      const reply = await client.request({ op: 'set', key, value: 'w', session, seq: 7 });
      expect(expectRejection(reply, 'BAD_REQUEST').message).to.contain('7');
      expect((await client.request({ op: 'get', key })).value).to.equal('v');
    });

    slow.it('a session retains its latest 1,024 results, and rejects older writes', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const { session } = await client.request({ op: 'session' });
      const write = (seq: number) => ({ op: 'set', key, value: String(seq), session, seq, id: seq });
      client.send(...Array.from({ length: 1_025 }, (_, n) => ({ ...write(n + 1), timeout: 60_000 })));
      for (const reply of await client.readReplies(1_025, 20_000)) expect(reply.ok).to.equal(true);
      const { version } = await client.request({ op: 'get', key });
      expect((await client.request(write(2))).ok).to.equal(true);
      expectRejection(await client.request(write(1)), 'SESSION_EXPIRED');
      expect((await client.request({ op: 'get', key })).version).to.equal(version);
    });

    it('a write in an unknown session is rejected', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const reply = await client.request({ op: 'set', key, value: 'v', session: 2 ** 53 - 1, seq: 1 });
      expectRejection(reply, 'SESSION_EXPIRED');
      expect((await client.request({ op: 'get', key })).value).to.equal(null);
    });

    if (isOnSimulatedTime)
      it('an idle session expires', async () => {
        const client = await connect();
        const key = `${uniquePrefix()}a`;
        const { session } = await client.request({ op: 'session', ttl: 3 });
        const write = { op: 'set', key, value: 'v', session, seq: 1 };
        expect(await client.request(write)).to.include({ ok: true });
        await advance(4_000);
        expectRejection(await client.request(write), 'SESSION_EXPIRED');
        expect((await client.request({ op: 'get', key })).version).to.equal(1);
      });

    it('session and seq must be given together', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      for (const invalid of [{ session: 1 }, { seq: 1 }, { session: 1, seq: 0 }, { session: '1', seq: 1 }]) {
        expectRejection(await client.request({ op: 'set', key, value: '', ...invalid }), 'BAD_REQUEST');
      }
      expectRejection(await client.request({ op: 'get', key, session: 1, seq: 1 }), 'BAD_REQUEST');
    });
  });
}
