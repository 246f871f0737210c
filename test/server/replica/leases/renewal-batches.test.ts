/** The rules of `RenewalBatcher` on its own. renewal-batcher.test.ts runs it in a cluster. */
import { expect } from 'chai';
import { RenewalBatcher } from '../../../../server/replica/leases/renewal-batcher.ts';
import type { PendingWrite } from '../../../../server/replica/writes/pending-write.ts';
import { failure } from '../../../../src/wire/errors.ts';
import type { LeaseId } from '../../../../src/wire/fields.ts';
import { failed } from '../../../../src/wire/reply.ts';
import type { ResponderFields } from '../../../shared/responders.ts';
import { withThresholds } from '../../../shared/thresholds.ts';
import { Call, FakeNode } from '../fake-node.ts';

const WINDOW_MS = 50;
const FLEET_CONNECTIONS = 2;
const BATCH_SIZE = 4;
const NO_LEASE = Number.NEGATIVE_INFINITY;

/** A node that records what its batcher routes. Each lease has 10 s left, unless a test says otherwise. */
class BatchingNode extends FakeNode {
  readonly routed: PendingWrite[] = [];
  readonly timeLeftMs = new Map<LeaseId, number>();
  readonly batcher = new RenewalBatcher(
    this.context,
    { isOpen: () => true, timeLeftMs: id => this.timeLeftMs.get(id) ?? 10_000 },
    write => this.routed.push(write),
  );

  /** By default, the request comes from a connection of its own. */
  submit(request: object, { until = 2_000, ...fields }: ResponderFields & { until?: number } = {}): Call {
    const responder = new Call({ connection: {}, ...fields });
    this.batcher.submit({ request, responder, until } as PendingWrite);
    return responder;
  }

  renew(lease: LeaseId, fields?: ResponderFields & { until?: number }): Call {
    return this.submit({ op: 'renew', lease }, fields);
  }

  /** Runs a Ready cycle if one is scheduled, and returns the writes that were routed since the last call. */
  cycle(): PendingWrite[] {
    if (this.takeCycle()) this.batcher.releaseIfDue();
    return this.routed.splice(0);
  }

  cycleRequests(): object[] {
    return this.cycle().map(({ request }) => request);
  }

  /** Lets enough connections renew for the next renewal to wait. */
  becomeCrowded(): this {
    for (let count = 0; count < FLEET_CONNECTIONS; count += 1) this.renew(99);
    this.cycle();
    return this;
  }
}

const alone = (lease: LeaseId) => ({ op: 'renew', lease });
const merged = (...leases: LeaseId[]) => ({ op: 'renew', leases });

describe('a batch of renewals', () => {
  withThresholds({
    renewalBatchMs: WINDOW_MS,
    fleetConnections: FLEET_CONNECTIONS,
    renewalsPerBatch: BATCH_SIZE,
  });
  let node: BatchingNode;
  beforeEach(() => {
    node = new BatchingNode();
  });

  describe('shares a request', () => {
    it('which lasts until the latest deadline of its callers, and waits for a leader as long as any of them', () => {
      node.renew(1, { deadline: 2_000, until: 1_500 });
      node.renew(2, { deadline: 5_000, until: 1_000 });
      node.renew(3, { deadline: 3_000, until: 500 });
      const limits = node.cycle().map(({ responder: { deadline }, until }) => ({ deadline, until }));
      expect(limits).to.deep.equal([{ deadline: 5_000, until: 1_500 }]);
    });

    for (const [field, own, other] of [
      ['certificateName', 'ann', 'bob'],
      ['login', 1, 2],
    ] as const)
      it(`only among callers with the same ${field}, which the request carries`, () => {
        node.renew(1, { [field]: own });
        node.renew(2, { [field]: other });
        node.renew(3, { [field]: own });
        const writes = node.cycle().map(({ request, responder }) => ({ request, caller: responder[field] }));
        expect(writes).to.deep.equal([
          { request: merged(1, 3), caller: own },
          { request: alone(2), caller: other },
        ]);
      });

    it('only among callers with the same timeout', () => {
      const impatient = { ...alone(2), timeout: 100 };
      for (const request of [alone(1), impatient, alone(3)]) node.submit(request);
      expect(node.cycleRequests()).to.deep.equal([merged(1, 3), impatient]);
    });

    it('but not with a renewal of several leases', () => {
      for (const request of [alone(1), merged(2, 3), merged(4)]) node.submit(request);
      expect(node.cycleRequests()).to.deep.equal([merged(2, 3), merged(1, 4)]);
    });

    for (const timeLeftMs of [0, NO_LEASE])
      it(`but not with a lease that has ${timeLeftMs} ms left`, () => {
        node.timeLeftMs.set(2, timeLeftMs);
        for (const lease of [1, 2, 3]) node.renew(lease);
        expect(node.cycleRequests()).to.deep.equal([alone(2), merged(1, 3)]);
      });

    it('but not with a renewal of a pipeline', () => {
      for (const lease of [1, 2, 3]) node.renew(lease, lease === 2 ? { pipeline: { rev: 0 } } : {});
      expect(node.cycleRequests()).to.deep.equal([alone(2), merged(1, 3)]);
    });
  });

  describe('replies', () => {
    it('to each caller with its own TTL, in the form of its request', () => {
      const calls = [node.renew(1), node.submit(merged(2)), node.submit(merged(3))];
      node.cycle()[0]?.responder.reply({ ok: true, rev: 7, ttls: [10, 20, 0] });
      expect(calls.map(({ outcomes }) => outcomes)).to.deep.equal([
        [{ ok: true, rev: 7, lease: 1, ttl: 10 }],
        [{ ok: true, rev: 7, ttls: [20] }],
        [{ ok: true, rev: 7, ttls: [0] }],
      ]);
    });

    it('to every caller with the error of the shared request', () => {
      const calls = [node.renew(1), node.renew(2)];
      node.cycle()[0]?.responder.reply(failed(failure('BUSY', 'the leader is busy')));
      expect(calls.map(({ result }) => result)).to.deep.equal(['BUSY', 'BUSY']);
    });

    it('to a caller whose lease was not renewed only after it has sent that renewal alone', () => {
      const calls = [node.renew(1), node.renew(2)];
      node.cycle()[0]?.responder.reply({ ok: true, rev: 7, ttls: [10, 0] });
      expect({ results: calls.map(({ result }) => result), resent: node.cycleRequests() }).to.deep.equal({
        results: ['ok', 'pending'],
        resent: [alone(2)],
      });
    });
  });

  describe('does not take', () => {
    for (const [what, request, fields] of [
      ['a renewal in a session', { ...alone(1), session: 1, seq: 1 }, {}],
      ['a renewal that must not be forwarded', { ...alone(1), forward: false }, {}],
      ['a renewal that another node has forwarded', alone(1), { peer: {} }],
      ['another write', { op: 'set', key: '/a', value: '' }, {}],
    ] as const)
      it(what, () => {
        node.renew(2);
        node.submit(request, fields);
        expect(node.routed.map(write => write.request)).to.deep.equal([request]);
      });
  });

  describe('in a fleet', () => {
    it('waits for one window from its first renewal, and so does the next batch', () => {
      for (const [first, second] of [
        [1, 2],
        [3, 4],
      ] as const) {
        node.becomeCrowded().renew(first);
        node.clock.advance(WINDOW_MS - 1);
        node.renew(second);
        node.batcher.releaseIfDue();
        expect(node.cycleRequests(), 'within the window').to.deep.equal([]);
        node.clock.advance(1);
        expect(node.cycleRequests(), 'at its end').to.deep.equal([merged(first, second)]);
        node.clock.advance(WINDOW_MS);
      }
    });

    it('leaves at once when it is full, and its timer does not release the next batch', () => {
      node.becomeCrowded();
      for (const lease of [1, 2, 3, 4]) node.renew(lease);
      expect(node.cycleRequests()).to.deep.equal([merged(1, 2, 3, 4)]);
      node.clock.advance(WINDOW_MS - 1);
      node.renew(5);
      node.clock.advance(1);
      expect(node.cycleRequests(), 'the next batch').to.deep.equal([]);
    });

    for (const [spareMs, isWaiting] of [
      [1_000, false],
      [1_001, true],
    ] as const) {
      const verb = isWaiting ? 'waits' : 'does not wait';

      it(`${verb} if a request has ${spareMs} ms left`, () => {
        node.clock.advance(500);
        node.becomeCrowded().renew(1, { deadline: 500 + spareMs });
        node.cycle();
        expect(node.batcher.isWaiting).to.equal(isWaiting);
      });

      it(`${verb} if one of the leases of a request has ${spareMs} ms left`, () => {
        node.timeLeftMs.set(2, spareMs);
        node.becomeCrowded().submit(merged(1, 2, 3));
        node.cycle();
        expect(node.batcher.isWaiting).to.equal(isWaiting);
      });
    }

    for (const [agoMs, isRecent] of [
      [WINDOW_MS - 1, true],
      [WINDOW_MS, false],
    ] as const) {
      it(`${isRecent ? 'waits' : 'does not wait'} if the others renewed ${agoMs} ms ago`, () => {
        node.becomeCrowded().clock.advance(agoMs);
        node.renew(1);
        node.cycle();
        expect(node.batcher.isWaiting).to.equal(isRecent);
      });

      it(`${isRecent ? 'does not wait' : 'waits'} if a connection had its last reply ${agoMs} ms ago`, () => {
        const connection = {};
        node.renew(1, { connection });
        node.cycle()[0]?.responder.reply({ ok: true, rev: 0, lease: 1, ttl: 10 });
        node.clock.advance(agoMs);
        node.becomeCrowded().renew(1, { connection });
        node.cycle();
        expect(node.batcher.isWaiting).to.equal(!isRecent);
      });
    }

    it('does not wait if one connection makes all the renewals', () => {
      const connection = {};
      for (const lease of [1, 2, 3, 4]) {
        node.renew(lease, { connection });
        expect(node.cycleRequests()).to.deep.equal([alone(lease)]);
      }
    });

    it('leaves before a revocation from any connection', () => {
      node.becomeCrowded().renew(1);
      node.submit({ op: 'revoke', lease: 1 });
      expect(node.cycleRequests()).to.deep.equal([alone(1), { op: 'revoke', lease: 1 }]);
    });

    it('leaves before a write only if it holds a renewal of the same pipeline', () => {
      const [own, other] = [{ pipeline: { rev: 0 } }, { pipeline: { rev: 0 } }];
      const write = { op: 'remove', key: '/a' };
      node.becomeCrowded().renew(1, own);
      node.submit(write, other);
      expect(node.cycleRequests(), 'after a write of another pipeline').to.deep.equal([write]);
      node.submit(write, own);
      expect(node.cycleRequests(), 'after a write of its own').to.deep.equal([alone(1), write]);
      node.renew(2, other);
      node.submit(write, own);
      expect(node.cycleRequests(), 'in the next batch').to.deep.equal([write]);
    });
  });
});
