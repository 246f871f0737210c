import { expect } from 'chai';
import { checkEtcdRequest } from '../../../../server/api/etcd/request-size.ts';
import { MAX_REPLY_BYTES, numericIdOf, RequestBridge } from '../../../../server/api/etcd/requests.ts';
import { TransientMap } from '../../../../src/collections/transient-map.ts';
import { type ErrorCode, failure } from '../../../../src/wire/errors.ts';
import { MAX_ETCD_WRITE_BYTES } from '../../../../src/wire/limits.ts';
import { advance, now, simulated } from '../../../shared/simulated.ts';
import { type Any, outcomeOf, RecordingCall } from './scripted-node.ts';

const GET = { op: 'get', key: 'a' };
const failed = (code: ErrorCode) => ({ ok: false, error: failure(code, 'why') });

describe(
  'the requests that etcd services send to their node',
  simulated(() => {
    let service: Any;
    let status: Any;
    let bridge: RequestBridge;
    let served: Any[];
    let timedRequests: TransientMap<Any>;
    /** Gives the outcome of a request, or undefined to leave it pending. */
    let answer: (request: Any) => object | undefined;

    beforeEach(() => {
      status = { leader: {}, cluster: null };
      service = { stage: 8, term: 0, store: { rev: 1 }, execute: (_: Any, { reply }: Any) => reply(status) };
      service.catchUp = async () => void served.push({ request: { op: 'catch-up' } });
      served = [];
      timedRequests = new TransientMap();
      answer = () => ({ ok: true, rev: service.store.rev });
      const serve = (request: Any, pending: Any) => {
        served.push(pending);
        const outcome = answer(request);
        if (outcome !== undefined) pending.reply(outcome);
      };
      const ledger = { accounts: { replies: { maxBytes: 9 } } };
      const flowControl = { addAbandoned: () => {} };
      bridge = new RequestBridge({ service, serve, now, timedRequests, ledger, flowControl } as Any, 'n1');
    });

    const send = (request: Any, fields = {}) =>
      outcomeOf(bridge.send(request, Object.assign(new RecordingCall(), fields)));
    const takeOps = () =>
      served
        .splice(0)
        .map(({ request }) => request.op)
        .join(' ');

    it('concurrent first requests create revision 1 once, and wait until this node has it', async () => {
      service.store.rev = 0;
      answer = ({ op }) => {
        if (op === 'txn') service.catchUp = async () => void Object.assign(service.store, { rev: 1 });
        return op === 'txn' ? failed('CONFLICT') : { ok: true, rev: service.store.rev };
      };
      for (const reply of await Promise.all([send(GET), send(GET)])) expect(reply).to.include({ rev: 1 });
      await send(GET);
      expect(takeOps()).to.equal('catch-up txn get get get');
    });

    it('revision 1 is created only if the leader confirms that the store is empty', async () => {
      service.store.rev = 0;
      service.catchUp = async () => failure('NO_LEADER', 'why');
      expect(await send(GET), 'a stale read').to.equal('UNAVAILABLE: etcdserver: no leader');
      service.catchUp = async () => void Object.assign(service.store, { rev: 3 });
      expect(await send(GET)).to.include({ rev: 3 });
      expect(takeOps()).to.equal('get get');
    });

    it('revision 0 is reported by requests about the node, and by a stage without a log', async () => {
      service.store.rev = 0;
      expect(await send({ op: 'status' })).to.include({ rev: 0 });
      expect(takeOps()).to.equal('catch-up txn catch-up status');
      status.leader = null;
      await send({ op: 'status' });
      expect(takeOps(), 'without a leader').to.equal('status');
      service.stage = 0;
      bridge = new RequestBridge(bridge.server, 'n1');
      expect(await send(GET)).to.include({ rev: 0 });
      expect(takeOps()).to.equal('get');
    });

    it('an invalid request never reaches the node', async () => {
      expect(await send({ op: 'get' })).to.match(/^INVALID_ARGUMENT: /);
      expect(
        await send({ op: 'set', key: 'a', value: 'x'.repeat(1_000_001) }, { requestBytes: 2e6 }),
      ).to.equal('INVALID_ARGUMENT: etcdserver: request is too large');
      expect(takeOps()).to.equal('');
    });

    it('a request times out at the deadline of its call, or at its own if that is earlier', async () => {
      await send(GET);
      answer = () => undefined;
      const startedAt = now();
      const replies = [send(GET, { deadline: startedAt + 100 }), send(GET)];
      const timedOutAt = (elapsed: number) => {
        for (const request of timedRequests.values()) request.timeOut(startedAt + elapsed);
        return served.slice(-2).map(request => ![...timedRequests.values()].includes(request));
      };
      expect([99, 100, 5_001].map(timedOutAt)).to.deep.equal([
        [false, false],
        [true, false],
        [true, true],
      ]);
      expect(await replies[0]).to.equal('UNAVAILABLE: etcdserver: request timed out');
    });

    it('a long read has only the deadline of its call, unless that was cancelled', async () => {
      answer = () => undefined;
      const call = Object.assign(new RecordingCall(), { deadline: now() + 3_600_000 });
      const reply = outcomeOf(bridge.send(GET as Any, call));
      const [pending] = served;
      pending.onLongRead();
      expect(pending.deadline).to.equal(call.deadline);
      call.cancel();
      pending.onLongRead();
      expect(pending.deadline).to.be.at.most(now());
      await reply;
    });

    it('a cancellation abandons a pending request, and an answered one stops listening for it', async () => {
      const call = new RecordingCall();
      await bridge.send(GET as Any, call);
      expect(call.cancelListeners.size).to.equal(0);
      answer = () => undefined;
      const reply = outcomeOf(bridge.send(GET as Any, call));
      call.cancel();
      expect(served.at(-1).deadline).to.be.at.most(now());
      expect(await reply).to.equal('CANCELLED: etcdserver: request canceled');
    });

    it('a request carries its caller, and gets its reply before the notifications that follow it', async () => {
      await send(GET);
      answer = () => undefined;
      const [call, client, order] = [
        Object.assign(new RecordingCall(), { isFollowUp: true }),
        {},
        [] as string[],
      ];
      void bridge.send(GET as Any, call, client as Any).then(() => order.push('reply'));
      expect(served.slice(-2).map(each => each.waiveRateLimit(false))).to.deep.equal([false, true]);
      expect(served.at(-1)).to.include({ identity: call.identity, client });
      served.at(-1).reply({ ok: true }, () => order.push('notification'));
      await advance(1);
      expect(order).to.deep.equal(['reply', 'notification']);
    });

    it('only reads that can be truncated are limited to what the node holds for one client', async () => {
      const txn = { op: 'txn', then: [] };
      for (const request of [{ op: 'range', key: 'a' }, { ...txn, isReadOnly: true }, txn])
        await send(request);
      expect(served.map(({ maxReplyBytes }) => maxReplyBytes)).to.deep.equal([9, 9, MAX_REPLY_BYTES]);
    });

    it('a Txn that only gets keys or lists ranges is metered as such a read', async () => {
      const ops: string[] = [];
      bridge.server.meter = { recordReply: op => void ops.push(op), recordSync: () => {} };
      const range = { op: 'range', key: 'a', to: 'b' };
      for (const fields of [
        { if: [{ key: 'a', mod: 1 }], then: [], else: [GET] },
        { then: [GET, range] },
        { if: [{ key: 'a', mod: 1 }], then: [range] },
        { if: [{ key: 'a', to: 'b', mod: 1 }], then: [GET] },
      ])
        await send({ op: 'txn', isReadOnly: true, ...fields });
      await send({ op: 'txn', then: [GET, { op: 'remove', key: 'a' }] });
      expect(ops).to.deep.equal(['get', 'range', 'txn', 'txn', 'txn']);
    });

    it('a client is told to log in only if that can help', async () => {
      answer = () => failed('UNAUTHENTICATED');
      for (const [isAccessControlOn, identity, error] of [
        [true, { isRemote: true }, 'INVALID_ARGUMENT: etcdserver: user name is empty'],
        [true, { login: 1 }, 'UNAUTHENTICATED: etcdserver: invalid auth token'],
        [true, { user: 'certificate' }, 'UNAUTHENTICATED: why'],
        [false, { login: 1 }, 'UNAUTHENTICATED: etcdserver: invalid auth token'],
        [false, { isRemote: true }, 'UNAUTHENTICATED: why'],
      ] as const) {
        service.isAccessControlOn = isAccessControlOn;
        expect(await send(GET, { identity })).to.equal(error);
      }
    });

    it('the next revision is known only while this node has every revision that it has reported', () => {
      bridge.header(1);
      expect(bridge.nextRevision).to.equal(2);
      for (const revision of [2, 1]) bridge.header(revision);
      expect(bridge.nextRevision).to.equal(undefined);
    });

    it('a header has the cluster id from the moment that the node has a cluster', () => {
      expect(bridge.header(3)).to.deep.equal({
        clusterId: 0,
        memberId: numericIdOf('n1'),
        revision: 3,
        raftTerm: 0,
      });
      status.cluster = 'c';
      expect(bridge.header(3).clusterId).to.equal(numericIdOf('c'));
    });

    it('only a write above the ordinary size or depth is marked as large, up to etcd’s limit', () => {
      const check = (request: Any, requestBytes = 0) => {
        checkEtcdRequest(request, { requestBytes } as Any, 8);
        return request.large;
      };
      const set = (length: number) => ({ op: 'set', key: 'a', value: 'x'.repeat(length) });
      const nest = (depth: number, op: object): object =>
        depth === 0 ? op : { op: 'txn', then: [], else: [nest(depth - 1, op), GET] };
      expect([check(set(1)), check(nest(6, set(1)))]).to.deep.equal([undefined, undefined]);
      expect([
        check(set(1_000_001), MAX_ETCD_WRITE_BYTES),
        check(nest(1, set(1_000_001))),
        check(nest(7, GET)),
      ]).to.deep.equal([true, true, true]);
      expect(() => check(nest(7, set(1)), MAX_ETCD_WRITE_BYTES + 1)).to.throw('request is too large');
      expect(() => check(nest(7, { op: 'get' }))).to.throw('key');
      for (const request of [
        { op: 'set', key: 'a' },
        { op: 'get', key: 'k'.repeat(2_000) },
      ]) {
        expect(() => check(request, 2e6)).to.throw(/value|key/);
        expect(request).to.not.have.property('large');
      }
    });
  }),
);
