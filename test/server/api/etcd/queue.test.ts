import { expect } from 'chai';
import { createElectionService } from '../../../../server/api/etcd/election.ts';
import { KeyEvents } from '../../../../server/api/etcd/key-events.ts';
import { createLockService } from '../../../../server/api/etcd/lock.ts';
import { failure } from '../../../../src/wire/errors.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import {
  type Any,
  callerOf,
  entryOf,
  HEADER,
  outcomeOf,
  REV,
  RecordingCall,
  rejection,
  ScriptedNode,
} from './scripted-node.ts';

const CANCELLED = 'CANCELLED: etcdserver: request canceled';
const OWN_KEY = 'l/1f';
const LEAVE = { op: 'remove', key: OWN_KEY, if: [{ mod: REV }] };
/** The reply to joining the queue: the create revision of an earlier key with this lease, and the first key. */
const joined = (create: number, first: string) => ({
  results: [{ create }, {}, { entries: [{ key: first }] }],
});

describe(
  'etcd locks and elections on a scripted node',
  simulated(() => {
    let node: ScriptedNode;
    let call: RecordingCall;

    beforeEach(() => {
      node = new ScriptedNode().on('txn', joined(0, 'l/a')).on('get', { create: REV, rev: 8 });
      node.on('range', { entries: [{ key: 'l/a' }], rev: 9 });
      call = new RecordingCall();
    });

    const lockService = () => callerOf('v3lockpb.Lock', createLockService(node));
    const lock = (lease = 31) => lockService()('Lock', { name: 'l', lease }, call);
    const push = async (...events: object[]) => {
      await advance(1);
      node.clients.findLast(Boolean).push([{ fields: { events } }]);
      await advance(1);
    };
    async function lockAndCancel(lease?: number): Promise<void> {
      call = new RecordingCall();
      node.requests.length = 0;
      const reply = lock(lease);
      await advance(1);
      call.cancel();
      expect(await reply).to.equal(CANCELLED);
      await advance(20_000);
    }

    it('a free lock takes one request, and leaves no listener behind', async () => {
      node.on('txn', joined(0, OWN_KEY));
      expect(await lock()).to.deep.equal({ header: HEADER, key: OWN_KEY });
      expect([node.ops, call.cancelListeners.size]).to.deep.equal([['txn'], 0]);
    });

    it('a waiter watches its own key once and each predecessor in turn, from the revisions that it read', async () => {
      node.on(
        'range',
        { entries: [{ key: 'l/b' }], rev: 9 },
        { entries: [{ key: 'l/a' }], rev: 10 },
        { entries: [] },
      );
      const reply = lock();
      await push({ type: 'set' });
      expect(node.sent('range')).to.deep.equal([
        {
          op: 'range',
          key: 'l/',
          to: 'l0',
          by: 'create',
          desc: true,
          limit: 1,
          only: 'keys',
          maxCreate: REV - 1,
        },
      ]);
      await push({ type: 'remove' });
      await push({ type: 'remove' });
      expect(await reply).to.deep.equal({ header: { revision: 8 }, key: OWN_KEY });
      expect(node.sent('watch').map(({ key, from }) => `${key} ${from}`)).to.deep.equal([
        `${OWN_KEY} 9`,
        'l/b 10',
        'l/a 11',
      ]);
      expect(
        node.calls.map(({ isFollowUp }) => isFollowUp).lastIndexOf(false),
        'only the first request is rate-limited',
      ).to.equal(0);
    });

    it('a client that is already queued keeps its position, and one whose key was replaced fails', async () => {
      node.on('txn', joined(3, 'l/a')).on('get', { create: 3 }, { create: 9 }).on('range', { entries: [] });
      expect(await lock()).to.include({ key: OWN_KEY });
      expect(await lock()).to.equal('UNKNOWN: mutex: session is expired');
      expect(node.sent('remove')).to.deep.equal([LEAVE]);
    });

    it('a call that is cancelled as it gets the lock releases it, unless the client already held it', async () => {
      for (const [create, removals] of [
        [0, [LEAVE]],
        [3, []],
      ] as const) {
        node.on('txn', () => advance(2).then(() => joined(create, OWN_KEY)));
        await lockAndCancel();
        expect(node.sent('remove')).to.deep.equal(removals);
      }
    });

    it('a cancelled waiter without a lease of its own revokes the one that it was granted', async () => {
      node.on('grant', { lease: 31 });
      await lockAndCancel(0);
      expect(node.requests.at(-1)).to.deep.equal({ op: 'revoke', lease: 31 });
    });

    it('a call that fails to join the queue removes nothing', async () => {
      node.on('txn', rejection('LEASE_NOT_FOUND'), rejection('BUSY'));
      expect(await lock()).to.equal('UNKNOWN: etcdserver: requested lease not found');
      expect(await lock()).to.equal('RESOURCE_EXHAUSTED: etcdserver: too many requests');
      expect(node.ops).to.deep.equal(['txn', 'txn']);
    });

    it('leaving the queue is attempted up to 50 times, but only after temporary failures', async () => {
      for (const [answers, attempts] of [
        [[{}], 1],
        [[rejection('CONFLICT')], 1],
        [[new TypeError('bug')], 1],
        [[rejection('BUSY'), rejection('NO_LEADER'), {}], 3],
        [[rejection('NO_LEADER')], 50],
      ] as const) {
        node.on('remove', ...answers);
        await lockAndCancel();
        expect(node.sent('remove')).to.have.length(attempts);
        expect(node.calls.at(-1).identity).to.equal(call.identity);
      }
    });

    it('a waiter that has lost its login leaves the queue with the identity of the node', async () => {
      node.on('remove', rejection('UNAUTHENTICATED'), {});
      await lockAndCancel();
      expect(node.calls.slice(-2).map(({ identity }) => identity)).to.deep.equal([
        call.identity,
        { node: '' },
      ]);
    });

    it('a waiter repeats its reads and its leaving every 200 ms while there is no leader', async () => {
      node.on('get', rejection('NO_LEADER')).on('remove', rejection('NO_LEADER'));
      const reply = lock();
      await advance(500);
      call.cancel();
      expect(await reply).to.equal(CANCELLED);
      await advance(300);
      expect([node.sent('get').length, node.sent('remove').length]).to.deep.equal([3, 2]);
      node.on('get', rejection('DENIED')).on('remove', {});
      expect(await lock()).to.include('permission denied');
    });

    it('a waiter whose watch is compacted or evicted reads again, and replaces both of its watches', async () => {
      node.on('watch', {}, rejection('COMPACTED'), {});
      const reply = lock();
      await advance(1);
      const events = node.clients.findLast(Boolean);
      let closings = 0;
      events.setListener({ onClose: () => (closings += 1) });
      events.push([{ fields: { closed: { code: 'BUSY', message: 'evicted' } } }]);
      await advance(1);
      expect({ closings, watched: node.sent('watch').map(({ key }) => key) }).to.deep.equal({
        closings: 1,
        watched: [OWN_KEY, 'l/a', OWN_KEY, 'l/a', OWN_KEY, 'l/a'],
      });
      node.on('watch', rejection('BUSY'));
      events.push([{ fields: { closed: { code: 'BUSY', message: 'evicted' } } }]);
      expect(await reply, 'without room for a watch').to.include('RESOURCE_EXHAUSTED');
    });

    it('Unlock removes the key, and needs one', async () => {
      expect(await lockService()('Unlock')).to.equal('UNKNOWN: etcdserver: key is not provided');
      expect(await lockService()('Unlock', { key: 'k' })).to.deep.equal({ header: HEADER });
      expect(node.requests).to.deep.equal([{ op: 'remove', key: 'k' }]);
    });

    it('only the leader proclaims, but anyone may resign', async () => {
      const election = callerOf('v3electionpb.Election', createElectionService(node));
      const leader = { key: 'k', rev: 3 };
      node.on('txn', { succeeded: true }, { succeeded: false }).on('range', { entries: [] });
      expect(await election('Proclaim', { leader, value: 'v' })).to.deep.equal({ header: HEADER });
      expect(await election('Proclaim', { leader })).to.equal('UNKNOWN: election: not leader');
      expect(await election('Resign', { leader })).to.deep.equal({ header: HEADER });
      expect(node.requests.map(({ then }) => then[0].op)).to.deep.equal(['set', 'set', 'remove']);
      expect(await election('Resign')).to.equal('UNKNOWN: "leader" field must be provided');
      expect(await election('Leader')).to.equal('UNKNOWN: election: no leader');
    });

    it('an observer waits for a candidate, follows its values at the client’s pace, and then looks for the next', async () => {
      node.on('range', { entries: [] }, { entries: [entryOf('e/1')], rev: 9 }, rejection('DENIED'));
      createElectionService(node).Observe(call);
      call.receive({ name: Buffer.from('e') });
      await push({ type: 'remove' });
      expect(call.messages).to.deep.equal([]);
      await push({ type: 'set' });
      await push(entryOf('e/1', { type: 'set', mod: 10 }));
      call.isFull = true;
      await push(entryOf('e/1', { type: 'set', mod: 11 }), { type: 'remove' });
      expect(call.messages).to.have.length(2);
      call.drain();
      await advance(1);
      expect(call.messages.map(({ header }) => header.revision)).to.deep.equal([9, 10, 11]);
      expect(node.sent('watch')).to.deep.equal([
        { op: 'watch', prefix: 'e/', from: 8 },
        { op: 'watch', key: 'e/1', from: 10 },
      ]);
      expect([call.endings, call.cancelListeners.size]).to.deep.equal([
        ['PERMISSION_DENIED: etcdserver: permission denied'],
        0,
      ]);
    });

    describe('the events that a call waits for', () => {
      let notices: string[];
      const listener: Any = { onDrain: () => notices.push('drain'), onClose: () => notices.push('close') };
      beforeEach(() => {
        notices = [];
      });

      it('their watches pause at 64 unread events, and resume when one is read', async () => {
        const events = new KeyEvents(node, call);
        events.setListener(listener);
        events.push([{ fields: { events: Array(64).fill({}) } } as Any]);
        expect(events).to.include({ isFull: true, isClosed: false });
        for (const _ of [1, 2]) await events.next();
        expect([events.isFull, notices]).to.deep.equal([false, ['drain']]);
      });

      it('an observer that reads slowly still learns at once that a leader has gone', async () => {
        const events = new KeyEvents(node, call, call);
        call.isFull = true;
        events.push([{ fields: { events: [{ type: 'remove' }] } } as Any]);
        expect(await events.next({ willSendValue: true })).to.eql({ type: 'remove' });
      });

      it('a waiter keeps no event but removals', async () => {
        const events = new KeyEvents(node, call);
        events.push([
          { fields: { events: [...Array(64).fill({ type: 'set' }), { type: 'remove' }] } } as Any,
        ]);
        expect(events.isFull).to.equal(false);
        expect(await events.next()).to.eql({ type: 'remove' });
      });

      it('an observer that does not read counts as stalled only once its values take much memory', () => {
        const { calls } = node.server.ledger.accounts;
        calls.fitTo(3_000_000);
        const events = new KeyEvents(node, call, call);
        const proclaim = () =>
          events.push([{ fields: { events: [{ type: 'set', value: 'v'.repeat(1_000_000) }] } } as Any]);
        Object.assign(call, { isFull: true, isStalled: true });
        proclaim();
        expect(events).to.include({ isFull: false, isStalled: false });
        proclaim();
        expect(events).to.include({ isFull: true, isStalled: true });
        call.cancel();
        expect(calls.bytes).to.equal(0);
      });

      it('a cancellation closes their watches, even one that starts later', () => {
        const events = new KeyEvents(node, call);
        events.setListener(listener);
        call.cancel();
        events.setListener(listener);
        expect([events.isClosed, notices]).to.deep.equal([true, ['close', 'close']]);
      });

      it('the reader gets the first reason for which a watch was closed', async () => {
        for (const [code, text] of [
          ['UNAUTHENTICATED', 'invalid auth token'],
          ['DENIED', 'permission denied'],
        ] as const) {
          const events = new KeyEvents(node, call);
          const next = outcomeOf(events.next());
          for (const each of [code, 'BUSY'] as const)
            events.push([{ fields: { closed: failure(each, 'why') } } as Any]);
          expect(await next).to.include(text);
        }
      });
    });
  }),
);
