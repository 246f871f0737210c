import { expect } from 'chai';
import { LeaseIds } from '../../../../server/api/etcd/lease-ids.ts';
import { createLeaseService } from '../../../../server/api/etcd/leases.ts';
import { failure } from '../../../../src/wire/errors.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import {
  type Any,
  callerOf,
  gate,
  HEADER,
  outcomeOf,
  RecordingCall,
  rejection,
  ScriptedNode,
  storeWithLeases,
} from './scripted-node.ts';

const DENIED = 'PERMISSION_DENIED: etcdserver: permission denied';
const FIRST_ID = 2 ** 52;

describe(
  'the etcd Lease service on a scripted node',
  simulated(() => {
    let node: ScriptedNode;
    let service: ReturnType<typeof createLeaseService>;
    let lease: ReturnType<typeof callerOf>;
    let catchUps: number;

    beforeEach(() => {
      node = new ScriptedNode();
      node.on('renew', ({ leases }: Any) => ({ ttls: leases.map((id: number) => 10 * Math.abs(id)) }));
      node.on('grant', ({ lease = 1 }: Any) => ({ lease }));
      catchUps = 0;
      node.service.catchUp = async () => {
        catchUps += 1;
      };
      service = createLeaseService(node);
      lease = callerOf('etcdserverpb.Lease', service);
    });

    function keepAlive(ids: readonly number[], call = new RecordingCall()): RecordingCall {
      service.LeaseKeepAlive(call);
      for (const ID of ids) call.receive({ ID });
      return call;
    }
    const ttlsOf = ({ messages }: RecordingCall) => messages.map(({ TTL }) => TTL);
    const batches = () => node.sent('renew').map(({ leases }) => leases);

    it('a TTL is granted from 2 s up to etcd’s maximum', async () => {
      expect(await lease('LeaseGrant', { ID: 5, TTL: 1 })).to.deep.equal({ header: HEADER, ID: 5, TTL: 2 });
      expect(await lease('LeaseGrant', { TTL: 9e9 })).to.include({ ID: FIRST_ID, TTL: 9e9 });
      expect(await lease('LeaseGrant', { TTL: 9e9 + 1 })).to.include('too large lease TTL');
    });

    it('assigned ids count up from a random point, which changes at a collision and at 2^53', async () => {
      const randoms = [1 - 2 ** -53, 0.5, 0.25];
      const ids = new LeaseIds({ random: () => randoms.shift() } as Any);
      const grant = () => outcomeOf(ids.grant(5, request => node.send(request, {})));
      node.on('grant', {}, {}, rejection('LEASE_EXISTS'), {}, {}, rejection('BUSY'));
      for (const _ of [1, 2, 3, 4]) expect(await grant()).to.include({ ok: true });
      expect(await grant()).to.include('too many requests');
      const [second, third] = [1.5 * FIRST_ID, 1.25 * FIRST_ID];
      expect(node.requests.map(({ lease }) => lease)).to.deep.equal([
        2 ** 53 - 1,
        second,
        second + 1,
        third,
        third + 1,
        third + 2,
      ]);
    });

    it('a revocation checks the keys of the lease only for a user under access control', async () => {
      node.service.store = storeWithLeases();
      expect(await lease('LeaseRevoke')).to.equal('NOT_FOUND: etcdserver: requested lease not found');
      expect(await lease('LeaseRevoke', { ID: 2 })).to.deep.equal({ header: HEADER });
      node.service.isAccessControlOn = true;
      const anonymous = new RecordingCall();
      anonymous.connection.isAnonymous = true;
      await lease('LeaseRevoke', { ID: 2 }, anonymous);
      expect(catchUps).to.equal(0);
      expect(await lease('LeaseRevoke', { ID: 2 })).to.equal(DENIED);
      expect(await lease('LeaseRevoke', { ID: 1 })).to.deep.equal({ header: HEADER });
      node.service.catchUp = async () => failure('NO_LEADER', 'why');
      expect(await lease('LeaseRevoke', { ID: 1 })).to.include('no leader');
    });

    it('TimeToLive looks again as the node only for a lease that may be hidden from the user', async () => {
      const found = { leases: [{ lease: 1, ttl: 9, left: 4 }], keys: ['k'] };
      const reply = { header: HEADER, ID: 1, TTL: 4, grantedTTL: 9 };
      const ask = (keys: boolean, ...answers: object[]) => {
        node.on('leases', ...answers);
        return lease('LeaseTimeToLive', { ID: 1, keys });
      };
      expect(await ask(true, { leases: [] }, found)).to.deep.equal({ header: HEADER, ID: 1, TTL: -1 });
      node.service.isAccessControlOn = true;
      expect(await ask(true, found)).to.deep.equal({ ...reply, keys: ['k'] });
      node.service.store = storeWithLeases();
      for (const hidden of [{ leases: [] }, rejection('DENIED')]) {
        expect(await ask(false, hidden, found)).to.deep.equal(reply);
        expect(await ask(true, hidden, { ...found, keys: ['k', 'other'] })).to.equal(DENIED);
        expect(await ask(true, hidden, found)).to.deep.equal({ ...reply, keys: ['k'] });
      }
      expect(await ask(false, rejection('BUSY'), found)).to.include('too many requests');
      expect(await lease('LeaseTimeToLive')).to.deep.equal({ header: HEADER, ID: 0, TTL: -1 });
    });

    it('TimeToLive reads the names of the keys only if it returns them, and reserves their memory first', async () => {
      node.on('leases', { leases: [{ lease: 1, ttl: 9, left: 4 }] });
      const reservation = gate();
      const call = Object.assign(new RecordingCall(), { beforeServing: () => reservation.opened });
      const withKeys = lease('LeaseTimeToLive', { ID: 1, keys: true }, call);
      await lease('LeaseTimeToLive', { ID: 1 }, call);
      reservation.open();
      await withKeys;
      expect(node.calls.map(({ maxReplyBytes }) => maxReplyBytes)).to.deep.equal([0, undefined]);
    });

    it('leases are listed across pages', async () => {
      node.on('leases', { leases: [{ lease: 1 }], next: 2 }, { leases: [{ lease: 2 }], next: null });
      expect(await lease('LeaseLeases')).to.deep.equal({ header: HEADER, leases: [{ ID: 1 }, { ID: 2 }] });
      expect(node.requests.map(({ from }) => from)).to.deep.equal([undefined, 2]);
    });

    it('each renewal goes to the node at once, and needs no catching up', async () => {
      node.service.isAccessControlOn = true;
      const calls = [keepAlive([1, 2, 1]), keepAlive([3])];
      await advance(1);
      expect(calls.map(ttlsOf)).to.deep.equal([[10, 20, 10], [30]]);
      expect(catchUps).to.equal(0);
    });

    it('an id that cannot exist gets TTL 0 without a renewal', async () => {
      const current = keepAlive([0, -1]);
      await advance(25);
      expect([ttlsOf(current), batches(), catchUps]).to.deep.equal([[0, 10], [[-1]], 0]);
    });

    it('an anonymous renewal ends its stream', async () => {
      node.on('renew', rejection('UNAUTHENTICATED'));
      const call = new RecordingCall();
      call.connection.isAnonymous = true;
      keepAlive([1], call);
      await advance(1);
      expect(call.endings).to.deep.equal(['UNAUTHENTICATED: why']);
    });

    it('a forbidden lease is not renewed, and ends the stream after the earlier replies', async () => {
      node.service.store = storeWithLeases();
      const { opened, open } = gate();
      node.on('renew', () => opened);
      const call = keepAlive([1, 2]);
      await advance(1);
      expect(call.endings).to.deep.equal([]);
      open({ ttls: [10] });
      await advance(25);
      expect([ttlsOf(call), call.endings, batches()]).to.deep.equal([[10], [DENIED], [[1]]]);
    });

    it('a TTL of 0 is reported as a denial if the lease turns out to be forbidden', async () => {
      node.on('renew', { ttls: [0] });
      node.service.isAccessControlOn = true;
      node.service.catchUp = async () => {
        node.service.store = storeWithLeases();
      };
      const call = keepAlive([2]);
      await advance(25);
      expect([call.messages, call.endings]).to.deep.equal([[], [DENIED]]);
    });

    it('a half-closed stream ends after its last reply', async () => {
      const { opened, open } = gate();
      node.on('renew', () => opened);
      const call = keepAlive([1]);
      call.halfClose();
      await advance(25);
      expect(call.endings).to.deep.equal([]);
      open({ ttls: [3] });
      await advance(1);
      expect([call.messages, call.endings]).to.deep.equal([[{ header: HEADER, ID: 1, TTL: 3 }], ['OK']]);
    });
  }),
);
