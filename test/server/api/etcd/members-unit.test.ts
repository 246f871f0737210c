import { expect } from 'chai';
import { createMaintenanceService } from '../../../../server/api/etcd/maintenance.ts';
import { createClusterService } from '../../../../server/api/etcd/members.ts';
import { numericIdOf } from '../../../../server/api/etcd/requests.ts';
import { failure } from '../../../../src/wire/errors.ts';
import { simulated } from '../../../shared/simulated.ts';
import { callerOf, HEADER, rejection, ScriptedNode } from './scripted-node.ts';

const MEMBERS = [
  { id: 'n1', address: 'a:1', role: 'voter', etcd: 'http://a:2' },
  { id: 'n2', address: 'b:1', role: 'learner' },
];
const STATUS = { node: 'n1', role: 'leader', leader: { id: 'n1' }, members: MEMBERS, bytes: 50 };
const [N1, N2] = ['n1', 'n2'].map(numericIdOf);

describe(
  'the etcd Cluster and Maintenance services on a scripted node',
  simulated(() => {
    let node: ScriptedNode;

    beforeEach(() => {
      node = new ScriptedNode().on('members', { members: MEMBERS });
    });

    const list = (fields = {}) =>
      callerOf('etcdserverpb.Cluster', createClusterService(node))('MemberList', fields);
    const maintain = (method: string, status: object = {}, fields = {}) =>
      callerOf(
        'etcdserverpb.Maintenance',
        createMaintenanceService(node.on('status', { ...STATUS, ...status })),
      )(method, fields);

    it('only a linearizable member list needs the leader', async () => {
      node.service.catchUp = async () => failure('NO_LEADER', 'why');
      expect(await list({ linearizable: true })).to.include('no leader');
      expect((await list()).members).to.deep.equal([
        { ID: N1, name: 'n1', peerURLs: ['raftline://a:1'], clientURLs: ['http://a:2'], isLearner: false },
        { ID: N2, name: 'n2', peerURLs: ['raftline://b:1'], clientURLs: [], isLearner: true },
      ]);
    });

    it('under access control, an anonymous client sees the client URLs but no names or peer URLs', async () => {
      node.on('members', rejection('UNAUTHENTICATED'), rejection('UNAUTHENTICATED'), rejection('BUSY'));
      node.status.members = MEMBERS.slice(0, 1);
      expect(await list()).to.equal('UNAUTHENTICATED: why');
      node.service.isAccessControlOn = true;
      expect((await list()).members).to.deep.equal([
        { ID: N1, name: '', peerURLs: [], clientURLs: ['http://a:2'], isLearner: false },
      ]);
      expect(await list()).to.include('too many requests');
    });

    it('Status gives the role of the node, and lists its problems', async () => {
      expect(await maintain('Status')).to.deep.include({
        dbSize: 50,
        leader: N1,
        errors: [],
        isLearner: false,
      });
      expect(
        await maintain('Status', { node: 'n2', leader: null, bytes: 0, notice: 'note' }),
      ).to.deep.include({
        dbSize: 1,
        leader: 0,
        errors: ['etcdserver: no leader', 'note'],
        isLearner: true,
      });
    });

    it('Alarm reports a full store, and cannot change alarms', async () => {
      expect((await maintain('Alarm', {})).alarms).to.deep.equal([]);
      node.service.healthMetrics = { isFull: true };
      expect((await maintain('Alarm', {})).alarms).to.deep.equal([{ memberID: N1, alarm: 1 }]);
      expect(await maintain('Alarm', {}, { action: 2 })).to.match(/^UNIMPLEMENTED/);
    });

    it('Hash gives the first 32 bits of the state hash', async () => {
      node.on('hash', { hash: '0000010fabcdef' });
      expect(await maintain('Hash')).to.deep.equal({ header: HEADER, hash: 0x10f });
    });

    it('MoveLeader needs the leader, and a target that is a member', async () => {
      expect(await maintain('MoveLeader', { role: 'follower' }, { targetID: N2 })).to.include('not leader');
      expect(await maintain('MoveLeader', {}, { targetID: 1 })).to.include('bad leader transferee');
      await maintain('MoveLeader', {}, { targetID: N2 });
      expect(node.sent('transfer-leader')).to.deep.equal([{ op: 'transfer-leader', to: 'n2' }]);
    });
  }),
);
