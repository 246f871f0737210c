import { getEventListeners } from 'node:events';
import { expect } from 'chai';
import { interruptedError } from '../../../client/context/context.ts';
import { Lease } from '../../../client/coordination/lease.ts';
import { long } from '../../shared/long.ts';
import { advance, date, simulated } from '../../shared/simulated.ts';
import { outcomeOf } from '../outcome.ts';
import { errorOf, ScriptedContext } from '../scripted-context.ts';

long.describe(
  'the renewal and revocation of a lease',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
    });

    async function grant(ttl = 9): Promise<Lease> {
      const lease = Lease.grant(context, ttl);
      await context.answer('grant', { lease: 7, ttl }, { ttl });
      return lease;
    }

    /** Asserts that nothing is sent until about this much time has passed, and then one request. */
    async function expectAfter(milliseconds: number, op: string): Promise<void> {
      await advance(milliseconds - 5);
      expect(context.ops).to.deep.equal([]);
      await advance(10);
      expect(context.ops).to.deep.equal([op]);
    }

    it('a lease is renewed three times per TTL, with a timeout that ends when the next renewal is due', async () => {
      const lease = await grant();
      await expectAfter(3_000, 'renew');
      const renewal = await context.take('renew', { lease: 7 });
      expect(renewal.options.timeout).to.equal(3_000);
      await renewal.succeed();
      await expectAfter(2_995, 'renew');
      expect(lease.isHeld).to.equal(true);
    });

    it('a lease is lost after 90% of its TTL if its one pending renewal gets no reply', async () => {
      const lease = await grant();
      await advance(8_095);
      expect([lease.isHeld, lease.lost.aborted, context.ops]).to.deep.equal([true, false, ['renew']]);
      await advance(10);
      expect(lease.lost.reason).to.include({ code: 'LEASE_NOT_FOUND' });
      expect(context.handles.size).to.equal(0);
      expect(getEventListeners(context.clusterReplaced, 'abort')).to.deep.equal([]);
      await context.answer('renew');
      await advance(10_000);
      expect([lease.isHeld, context.ops]).to.deep.equal([false, []]);
    });

    it('failed renewals back off, and a successful one resets the backoff', async () => {
      await grant();
      await advance(3_005);
      for (const delayMs of [25, 50, 100]) {
        await context.refuse('renew', 'NO_LEADER');
        await expectAfter(delayMs, 'renew');
      }
      await context.answer('renew');
      await advance(3_005);
      await context.refuse('renew', 'SESSION_EXPIRED');
      await expectAfter(25, 'renew');
      expect(context.switchReasons).to.deep.equal([]);
    });

    it('a renewal that times out causes a failover, and a late one gets the time that is left, but at least 250 ms', async () => {
      await grant();
      await advance(6_000);
      await context.refuse('renew', 'TIMEOUT');
      expect(context.switchReasons).to.deep.equal(['did not renew lease 7 in time']);
      await advance(1_950);
      expect(context.pending[0]?.options.timeout).to.be.closeTo(2_075, 5);
      await context.refuse('renew', 'TIMEOUT');
      await advance(60);
      expect(context.pending[0]?.options.timeout).to.equal(250);
    });

    it('a renewal that times out causes a failover only if its node had half of the time', async () => {
      await grant();
      await advance(3_005);
      context.servedMs = 1_400;
      await context.refuse('renew', 'TIMEOUT');
      expect(context.switchReasons).to.deep.equal([]);
      await expectAfter(25, 'renew');
      context.servedMs = 1_500;
      await context.refuse('renew', 'TIMEOUT');
      expect(context.switchReasons).to.have.length(1);
    });

    it('a permanent renewal error loses the lease, unless it was revoked meanwhile', async () => {
      const lease = await grant();
      await advance(3_005);
      await context.refuse('renew', 'BAD_REQUEST');
      expect([lease.isHeld, lease.lost.reason.code]).to.deep.equal([false, 'BAD_REQUEST']);
      const revoked = await grant();
      await advance(3_005);
      void revoked.revoke();
      await context.refuse('renew', 'LEASE_NOT_FOUND');
      expect([revoked.isHeld, revoked.lost.aborted]).to.deep.equal([false, false]);
    });

    it('a lease is revoked only once, and one that no longer exists counts as revoked', async () => {
      const lease = await grant();
      const revoked = lease.revoke();
      await context.refuse('revoke', 'LEASE_NOT_FOUND');
      await revoked;
      await lease.revoke();
      await advance(10_000);
      expect([context.ops, context.handles.size, lease.lost.aborted]).to.deep.equal([[], 0, false]);
    });

    it('a lease of a replaced cluster is lost, and is not revoked in the new one', async () => {
      const [lease, revoking] = [await grant(), await grant()];
      const revoked = revoking.revoke();
      await context.replaceCluster();
      await context.refuse('revoke', 'CLUSTER_MISMATCH');
      await revoked;
      await lease.revoke();
      expect([lease.lost.reason.code, context.ops]).to.deep.equal(['CLUSTER_MISMATCH', []]);
    });

    it('a revocation that is denied rejects, and is repeated in the background until it is allowed', async () => {
      const revoked = outcomeOf((await grant()).revoke());
      await context.refuse('revoke', 'DENIED');
      expect(revoked.error).to.include({ message: 'DENIED it is' });
      await expectAfter(25, 'revoke');
      await context.refuse('revoke', 'UNAUTHENTICATED');
      await expectAfter(2_000, 'revoke');
      await context.answer('revoke');
      await advance(10_000);
      expect([context.ops, context.handles.size]).to.deep.equal([[], 0]);
    });

    for (const [cause, error] of [
      ['retryable', () => errorOf('NO_LEADER')],
      ['of unknown outcome', () => errorOf('INTERNAL')],
      ['aborted', () => interruptedError('revoke', AbortSignal.abort())],
    ] as const)
      it(`a failed revocation that is ${cause} reports when the lease expires, and is retried until it is confirmed`, async () => {
        const revoked = outcomeOf((await grant()).revoke());
        const expiry = date() + 11_000;
        await (await context.take('revoke')).fail(error());
        expect(revoked.error).to.include({ code: error().code, definite: false, retry: true });
        expect(revoked.error?.message).to.include(error().message);
        expect(Date.parse(String(revoked.error?.failure.until))).to.be.closeTo(expiry, 2);
        await expectAfter(25, 'revoke');
        await context.refuse('revoke', 'NO_LEADER');
        await expectAfter(50, 'revoke');
        expect(context.handles.size).to.equal(1);
        await context.answer('revoke');
        expect(context.handles.size).to.equal(0);
      });

    it('repeated revocations share one background retry, which ends at a permanent error', async () => {
      const lease = await grant();
      const until: unknown[] = [];
      for (let call = 0; call < 2; call += 1) {
        const revoked = outcomeOf(lease.revoke());
        await context.refuse('revoke', 'NO_LEADER');
        until.push(Date.parse(String(revoked.error?.failure.until)));
        await advance(10);
      }
      expect(until[1]).to.be.closeTo(until[0] as number, 2);
      await advance(100);
      await context.refuse('revoke', 'BAD_REQUEST');
      await advance(1_000);
      expect([context.ops, context.handles.size]).to.deep.equal([[], 0]);
      void lease.revoke();
      await context.refuse('revoke', 'NO_LEADER');
      await expectAfter(25, 'revoke');
    });

    it('a revocation that outlasts the TTL goes on in the background, and no longer delays close', async () => {
      void (await grant()).revoke();
      await advance(11_010);
      await context.refuse('revoke', 'TIMEOUT');
      await advance(1_000);
      expect({ ops: context.ops, handles: context.handles.size }).to.deep.equal({
        ops: ['revoke'],
        handles: 0,
      });
      await context.refuse('revoke', 'LEASE_NOT_FOUND');
      await advance(10_000);
      expect(context.ops).to.deep.equal([]);
    });

    it('a lease that is granted while the client closes is revoked', async () => {
      const lease = outcomeOf(Lease.grant(context, 9));
      await context.close();
      await context.answer('grant', { lease: 7, ttl: 9 });
      expect(lease.error).to.include({ code: 'SHUTTING_DOWN' });
      await context.take('revoke', { lease: 7 });
    });
  }),
);
