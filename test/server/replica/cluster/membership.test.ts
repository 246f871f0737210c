import { expect } from 'chai';
import { ClusterStatus } from '../../../../server/replica/cluster/cluster-status.ts';
import { MembershipChanges, type MembershipRequest } from '../../../../server/replica/cluster/membership.ts';
import { ClusterOrigin } from '../../../../server/replica/cluster/origin.ts';
import { MAX_FEATURE_LEVEL } from '../../../../server/state/command-levels.ts';
import { type ErrorCode, failure } from '../../../../src/wire/errors.ts';
import { failed, type Outcome } from '../../../../src/wire/reply.ts';
import { Call, FakeNode, NODES } from '../fake-node.ts';

describe('membership changes at the leader', () => {
  let node: FakeNode;
  let membership: MembershipChanges;
  let queries: { timeout: number; done: (status: Outcome) => void }[];
  let directoryIds: Record<string, string>;

  beforeEach(() => {
    node = new FakeNode();
    queries = [];
    directoryIds = {};
    const { context } = node;
    membership = new MembershipChanges(
      context,
      new ClusterOrigin(context, () => 0.5),
      new ClusterStatus(context),
      {
        cluster: 'ours',
        queryStatus: (_, timeout, done) => queries.push({ timeout, done }),
        directoryIdOf: id => directoryIds[id],
      },
    );
  });

  function send(request: MembershipRequest, deadline = 5_000): Call {
    const call = new Call({ deadline });
    membership.change(request, call);
    return call;
  }

  const statusOf = (id: string, fields = {}): Outcome => ({
    ...{ ok: true, rev: 0, node: id, stage: 8, instance: 'disk', role: 'uninitialised' },
    ...{ level: MAX_FEATURE_LEVEL, ...fields },
  });
  const MEMBER = { role: 'follower', cluster: 'ours', origin: 'first' };

  function add(id: string, status = statusOf(id), address = `${id}:2`): Call {
    const call = send({ op: 'add-learner', node: { id, address } });
    queries.pop()?.done(status);
    return call;
  }

  const remove = (id: string) => send({ op: 'remove-node', node: id, force: true });

  function commit(): void {
    node.configure(node.changes.at(-1)?.to ?? {});
    membership.checkProgress();
  }

  it('a learner is added with the id of its data directory, and the reply waits for the commit', () => {
    node.configure({ instances: { n3: 'third' } });
    const call = add('n4');
    expect(node.takeCycle()).to.equal(true);
    const to = {
      ...node.state.configuration,
      nodes: { ...NODES, n4: 'n4:2' },
      instances: { n3: 'third', n4: 'disk' },
    };
    expect(node.changes).to.deep.equal([{ to, force: false }]);
    membership.checkProgress();
    expect(call.result).to.equal('pending');
    commit();
    membership.checkProgress();
    expect(call.result).to.equal('ok');
    expect(call.fields.members[3]).to.include({ id: 'n4', role: 'learner' });
  });

  it('a member moves to a new address, and no data-directory id is recorded for it', () => {
    add('n2', statusOf('n2', MEMBER));
    expect(node.changes[0]?.to).to.deep.equal({
      ...node.state.configuration,
      nodes: { ...NODES, n2: 'n2:2' },
    });
  });

  it('a request that changes nothing succeeds without a log entry', () => {
    const calls = [
      add('n2', statusOf('n2', MEMBER), 'n2:1'),
      remove('former'),
      send({ op: 'change-membership', members: ['n3', 'n2', 'n1'], expect: ['n2', 'n1', 'n3'] }),
    ];
    expect(calls.map(({ result }) => result)).to.deep.equal(['ok', 'ok', 'ok']);
    expect(node.changes).to.deep.equal([]);
  });

  const error = (code: ErrorCode) => failed(failure(code, 'the reason'));
  for (const [what, id, status, code, message] of [
    ['is unreachable', 'n4', error('NODE_UNREACHABLE'), 'NODE_UNREACHABLE', /^the reason$/],
    ['requires a secret', 'n4', error('UNAUTHENTICATED'), 'UNAUTHENTICATED', /--secret-file/],
    ['is another program', 'n4', error('BAD_REQUEST'), 'NODE_UNREACHABLE', /not a raftline node/],
    ['has another id', 'n4', statusOf('n5'), 'UNKNOWN_NODE', /is n5, not n4/],
    ['runs stage 7', 'n4', statusOf('n4', { stage: 7 }), 'WRONG_STAGE', /runs stage 7/],
    ['has no data directory', 'n4', statusOf('n4', { instance: null }), 'WRONG_STAGE', /stage 8/],
    ['runs an earlier version', 'n4', statusOf('n4', { level: 2 }), 'CLUSTER_MISMATCH', /earlier version/],
    [
      'is in another cluster',
      'n4',
      statusOf('n4', { ...MEMBER, cluster: 'x' }),
      'CLUSTER_MISMATCH',
      /cluster x/,
    ],
    ['has another origin', 'n4', statusOf('n4', { ...MEMBER, origin: 'x' }), 'CLUSTER_MISMATCH', /same list/],
    ['is a member with an empty disk', 'n2', statusOf('n2'), 'CLUSTER_MISMATCH', /lost its data/],
  ] as const)
    it(`a node that ${what} is not added`, () => {
      const call = add(id, status);
      expect(call.result).to.equal(code);
      expect(call.fields.message).to.match(message);
      expect(node.changes).to.deep.equal([]);
    });

  it('a member is recognised by the data-directory id in the log, or else by that of its first handshake', () => {
    node.configure({ instances: { n3: 'third' } });
    directoryIds = { n2: 'second', n3: 'disk' };
    for (const id of ['n2', 'n3']) expect(add(id, statusOf(id, MEMBER)).result).to.equal('CLUSTER_MISMATCH');
    add('n2', statusOf('n2', { instance: 'second' }));
    add('n3', statusOf('n3', { ...MEMBER, instance: 'third', level: 1 }));
    expect(node.changes).to.have.length(2);
  });

  it('the address of one member cannot be given to another', () => {
    expect(add('n4', statusOf('n4'), 'n2:1').fields.message).to.include('is the address of n2');
  });

  it('a new node has half of the remaining time to respond, and at most 1.5 seconds', () => {
    node.clock.time = 1_000;
    for (const deadline of [9_000, 2_000, 1_000])
      send({ op: 'add-learner', node: { id: 'n4', address: 'n4:1' } }, deadline);
    expect(queries.map(({ timeout }) => timeout)).to.deep.equal([1_500, 500, 1]);
  });

  it('a node is not added if leadership is lost while its status is queried', () => {
    const call = send({ op: 'add-learner', node: { id: 'n4', address: 'n4:1' } });
    node.core.membership.changeBlocker = 'not-leading';
    queries[0]?.done(statusOf('n4'));
    expect(call.result).to.equal('NOT_LEADER');
  });

  it('a change that cannot start yet is rejected with the reason', () => {
    const messageFor = (blocker: 'no-op' | 'transfer' | 'change') => {
      node.core.membership.changeBlocker = blocker;
      const call = remove('n3');
      expect(call.result).to.equal('CHANGE_IN_PROGRESS');
      return call.fields.message;
    };
    expect(messageFor('no-op')).to.include('the leader is new');
    expect(messageFor('transfer')).to.include('leadership transfer');
    expect(messageFor('change')).to.include('in progress; try');
    node.configure({ old: ['n1'] });
    expect(messageFor('change')).to.include('from the voters n1 to n1, n2, n3');
  });

  it('a voter that is left out leaves the cluster, while a learner stays', () => {
    node.configure({ nodes: { ...NODES, n4: 'n4:1' }, instances: { n3: 'third', n4: 'fourth' } });
    const call = send({ op: 'change-membership', members: ['n1', 'n2'], force: true });
    const fields = {
      nodes: { n1: 'n1:1', n2: 'n2:1', n4: 'n4:1' },
      voters: ['n1', 'n2'],
      instances: { n4: 'fourth' },
    };
    expect(node.changes).to.deep.equal([
      { to: { op: 'configure', ...fields, origin: 'first' }, force: true },
    ]);
    node.configure({ ...fields, old: ['n1', 'n2', 'n3'] });
    membership.checkProgress();
    expect(call.result, 'in the joint configuration').to.equal('pending');
  });

  it('removing a learner needs no heartbeat round', () => {
    node.configure({ voters: ['n1', 'n2'] });
    send({ op: 'remove-node', node: 'n3' });
    expect(node.changes[0]?.to.nodes).to.have.keys('n1', 'n2');
    expect(node.changes[0]?.force).to.equal(false);
  });

  it('unknown nodes, outdated expectations and the removal of the last voter are rejected', () => {
    expect(remove('n9').result).to.equal('UNKNOWN_NODE');
    const unknown = send({ op: 'change-membership', members: ['n1', 'n8', 'n9'] });
    expect(unknown.fields.message).to.match(/^n8 is not one of the members/);
    expect(send({ op: 'change-membership', members: ['n1'], expect: ['n1', 'n2'] }).result).to.equal(
      'CONFLICT',
    );
    node.configure({ voters: ['n1'] });
    expect(remove('n1').result).to.equal('BAD_REQUEST');
  });

  it('a change is rejected if the new voters have no reachable majority', () => {
    for (const id of ['n2', 'n3']) node.setProgress(id, { isActive: false, wasActive: false });
    const call = send({ op: 'remove-node', node: 'n3' });
    expect(call.result).to.equal('NO_QUORUM');
    expect(call.fields.message).to.include('cannot reach n2, so');
  });

  it('a change of voters starts once a majority of them has acknowledged a later heartbeat', () => {
    node.core.heartbeats.round = 7;
    node.setProgress('n2', { ackedRound: 7 });
    node.setProgress('n3', { ackedRound: 8 });
    send({ op: 'change-membership', members: ['n1', 'n2'] }, 100);
    send({ op: 'remove-node', node: 'n3' });
    membership.checkProgress();
    expect(node.changes).to.have.length(0);
    node.setProgress('n2', { ackedRound: 8 });
    node.clock.time = 100;
    membership.checkProgress();
    membership.checkProgress();
    expect(node.changes.map(({ to, force }) => [to.voters, force])).to.deep.equal([[['n1', 'n2'], false]]);
  });

  it('a change waits until the origin of the cluster is committed', () => {
    node.configure({ origin: undefined });
    node.core.membership.proposeChange = to => {
      node.state.configuration = to;
      node.core.membership.changeBlocker = 'change';
      return node.changes.push({ to, force: false });
    };
    const call = remove('n3');
    membership.checkProgress();
    expect([call.result, node.changes.length]).to.deep.equal(['pending', 1]);
    node.core.membership.changeBlocker = undefined;
    commit();
    expect(node.changes[1]?.to).to.deep.include({ voters: ['n1', 'n2'], origin: '8000000080000000' });
  });

  for (const [lagging, message] of [
    [['n2'], 'n2 has not caught up'],
    [[], 'could not start in time'],
  ] as const)
    it(`a change that has not started is cancelled 250 ms before its deadline: ${message}`, () => {
      node.core.membership.laggingVoters = [...lagging];
      const call = remove('n3');
      node.clock.time = 4_750;
      membership.checkProgress();
      expect(call.result).to.equal('pending');
      node.clock.time = 4_751;
      membership.checkProgress();
      expect(call.fields).to.include({ code: 'TIMEOUT', definite: true });
      expect(call.fields.message).to.include(message);
      expect(node.changes).to.deep.equal([]);
    });

  for (const [time, result] of [
    [5_000, 'ok'],
    [5_001, 'pending'],
  ] as const)
    it(`a change in the log is never cancelled, and is forgotten after its deadline (${time} ms)`, () => {
      const call = remove('n3');
      node.clock.time = time;
      membership.checkProgress();
      commit();
      expect([call.result, node.changes.length]).to.deep.equal([result, 1]);
    });

  it('losing leadership fails a change definitely only if it is not in the log', () => {
    const logged = remove('n3');
    node.follow('n2');
    membership.checkProgress();
    expect(logged.fields).to.include({ code: 'LEADER_LOST', definite: false });
    node.lead();
    node.core.membership.laggingVoters = ['n2'];
    const waiting = remove('n3');
    node.lead();
    membership.checkProgress();
    expect(waiting.result).to.equal('NOT_LEADER');
  });

  it('a shutdown cancels the changes that are not in the log, and leaves the outcome of others unknown', () => {
    const logged = remove('n3');
    membership.shutDown();
    expect(logged.fields).to.include({ code: 'LEADER_LOST', definite: false });
    node.core.membership.laggingVoters = ['n2'];
    const calls = [remove('n2'), send({ op: 'remove-node', node: 'n3' })];
    membership.shutDown();
    membership.shutDown();
    expect(calls.map(({ result }) => result)).to.deep.equal(['SHUTTING_DOWN', 'SHUTTING_DOWN']);
    expect(node.changes).to.have.length(1);
  });
});
