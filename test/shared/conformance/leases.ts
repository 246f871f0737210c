import { expect } from 'chai';
import { advance } from '../simulated.ts';
import { expectRejection, type Subject, txn } from './subject.ts';

/** `grant`, `renew`, `revoke`, `leases`, and what a lease does to keys. */
export function leases({ isOnSimulatedTime, connect, uniquePrefix }: Subject): void {
  // On real time, a busy machine may take any part of a TTL of 60 s.
  const minSecondsLeft = isOnSimulatedTime ? 59 : 0;

  describe('leases', () => {
    it('a lease can be granted, renewed, listed and revoked, and its keys are removed with it', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const granted = await client.request({ op: 'grant', ttl: 60 });
      const { lease, rev = 0 } = granted;
      expect(granted).to.deep.equal({ ok: true, rev, lease, ttl: 60 });
      expect(lease).to.satisfy(Number.isSafeInteger);
      expect(await client.request({ op: 'set', key: `${keyPrefix}a`, value: 'v', lease })).to.include({
        ok: true,
      });
      expect(await client.request({ op: 'get', key: `${keyPrefix}a` })).to.include({ value: 'v', lease });
      expect(await client.request({ op: 'renew', lease })).to.deep.equal({
        ok: true,
        rev: rev + 1,
        lease,
        ttl: 60,
      });
      const listed = await client.request({ op: 'leases' });
      expect(listed).to.have.all.keys('ok', 'rev', 'leases', 'next');
      const ownLease = listed.leases.find((status: { lease: number }) => status.lease === lease);
      expect(ownLease).to.include({ lease, ttl: 60, keys: 1 });
      expect(ownLease.left).to.be.within(minSecondsLeft, 60);
      const revoked = await client.request({ op: 'revoke', lease });
      expect(revoked).to.deep.equal({ ok: true, rev: rev + 2, lease, ttl: 60, removed: 1 });
      expect(await client.request({ op: 'get', key: `${keyPrefix}a` })).to.include({
        value: null,
        rev: rev + 2,
      });
      const { leases: remaining } = await client.request({ op: 'leases', from: lease, limit: 1 });
      expect(remaining.map((status: { lease: number }) => status.lease)).to.not.include(lease);
    });

    it('setting a key without a lease detaches its previous lease', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const { lease } = await client.request({ op: 'grant', ttl: 60 });
      await client.request({ op: 'set', key, value: 'v', lease });
      await client.request({ op: 'set', key, value: 'w' });
      expect(await client.request({ op: 'get', key })).to.not.have.property('lease');
      expect(await client.request({ op: 'revoke', lease })).to.include({ removed: 0 });
      expect((await client.request({ op: 'get', key })).value).to.equal('w');
    });

    if (isOnSimulatedTime)
      it('a lease expires soon after its TTL, not before, and its keys are removed with it', async () => {
        const client = await connect();
        const key = `${uniquePrefix()}a`;
        const { lease } = await client.request({ op: 'grant', ttl: 3 });
        await client.request({ op: 'set', key, value: 'v', lease });
        await advance(2_000);
        expect(await client.request({ op: 'renew', lease })).to.include({ ok: true });
        await advance(2_950);
        expect(await client.request({ op: 'get', key }), 'too early').to.include({ value: 'v' });
        await advance(1_000);
        expect(await client.request({ op: 'get', key }), 'too late').to.include({ value: null });
        expect(expectRejection(await client.request({ op: 'renew', lease }), 'LEASE_NOT_FOUND')).to.include({
          lease,
        });
      });

    it('a request with an unknown lease is rejected', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      const lease = 2 ** 53 - 1;
      for (const request of [
        { op: 'renew', lease },
        { op: 'revoke', lease },
        { op: 'set', key, value: '', lease },
        txn([
          { op: 'set', key, value: '' },
          { op: 'set', key, value: '', lease },
        ]),
      ]) {
        expect(expectRejection(await client.request(request), 'LEASE_NOT_FOUND')).to.include({ lease });
      }
      expect((await client.request({ op: 'get', key })).value).to.equal(null);
    });

    it('a client can choose a lease id of up to 63 bits', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}a`;
      for (const lease of ['9223372036854775807', 9_007_199_254_740_990]) {
        expect(await client.request({ op: 'grant', ttl: 60, lease })).to.include({
          ok: true,
          lease,
          ttl: 60,
        });
        const duplicateGrant = await client.request({ op: 'grant', ttl: 60, lease });
        expect(expectRejection(duplicateGrant, 'LEASE_EXISTS')).to.include({ lease });
        expect(await client.request({ op: 'set', key, value: 'v', lease })).to.include({ ok: true });
        expect(await client.request({ op: 'get', key })).to.include({ lease });
        expect((await client.request(txn([], { if: { key, lease } }))).succeeded).to.equal(true);
        const { leases: found, keys } = await client.request({ op: 'leases', lease });
        expect(found).to.have.length(1);
        expect(found[0]).to.include({ lease, ttl: 60, keys: 1 });
        expect(found[0].left).to.be.within(minSecondsLeft, 60);
        expect(keys).to.deep.equal([key]);
        expect(await client.request({ op: 'renew', lease })).to.include({ lease, ttl: 60 });
        expect(await client.request({ op: 'revoke', lease })).to.include({ lease, removed: 1 });
        expect(await client.request({ op: 'leases', lease })).to.deep.include({ leases: [], next: null });
      }
      for (const lease of ['7', '9223372036854775808', '09223372036854775', '-1', 'a', 1.5]) {
        expectRejection(await client.request({ op: 'grant', ttl: 60, lease }), 'BAD_REQUEST');
      }
    });

    it('one request renews several leases, and reports which of them no longer exist', async () => {
      const client = await connect();
      const { lease: firstLease } = await client.request({ op: 'grant', ttl: 60 });
      const { lease: other } = await client.request({ op: 'grant', ttl: 70 });
      const leases = [other, 2 ** 53 - 1, firstLease];
      const reply = await client.request({ op: 'renew', leases });
      expect(reply).to.deep.equal({ ok: true, rev: reply.rev, ttls: [70, 0, 60] });
      for (const invalid of [{ leases: firstLease }, { leases, lease: firstLease }, { leases: [0] }]) {
        expectRejection(await client.request({ op: 'renew', ...invalid }), 'BAD_REQUEST');
      }
      for (const lease of [firstLease, other]) await client.request({ op: 'revoke', lease });
    });

    it('a lease TTL must be from 1 to 9,000,000,000 seconds, and a lease id must be a non-zero integer', async () => {
      const client = await connect();
      for (const request of [
        { op: 'grant', ttl: 0 },
        { op: 'grant', ttl: 1.5 },
        { op: 'grant', ttl: 9_000_000_001 },
        { op: 'grant', ttl: '5' },
        { op: 'grant' },
        { op: 'renew' },
        { op: 'renew', lease: '1' },
        { op: 'revoke', lease: 0 },
        { op: 'set', key: '/a', value: '', lease: null },
        { op: 'leases', limit: 0 },
      ]) {
        expectRejection(await client.request(request), 'BAD_REQUEST');
      }
      const { lease } = await client.request({ op: 'grant', ttl: 31_536_000 });
      expect((await client.request({ op: 'revoke', lease })).ok).to.equal(true);
    });
  });
}
