import { expect } from 'chai';
import { configurationWithVoters } from '../../../sim/core/model-disk.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { Members } from '../../../stages/8-membership/members.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';
import { initialState } from '../../shared/scripted-node.ts';
import { CompactingNode, writesUpTo } from '../../shared/small-server/compacting-node.ts';
import { HostedNode } from '../../shared/small-server/hosted-node.ts';

const configurationEntry = (index: number, term: number, voters: string[]) => ({
  index,
  term,
  command: configurationWithVoters(voters),
  size: 64,
});

describe('a membership request at the small server', () => {
  const REMOVE_N3 = { op: 'change-membership', members: ['n1', 'n2'] } as const;
  const ADD_N4 = { op: 'add-learner', node: { id: 'n4', address: '127.0.0.1:4' } } as const;
  let node: HostedNode<Raft>;
  let members: Members;

  beforeEach(() => {
    node = new HostedNode(new Raft(initialState(), DEFAULT_TIMING, () => 0)).lead();
    members = new Members(node.raft, node.loop, node.keys);
  });
  afterEach(() => node.depose().settle()); // ends the requests that still wait

  it('a membership request succeeds when the new configuration is committed, not already with the joint one (§6)', async () => {
    const pending = await node.start(members.change(REMOVE_N3));
    expect(pending, 'before any commit').to.deep.equal({});
    await node.replicateTo('n2');
    expect(pending, 'after the commit of the joint configuration').to.deep.equal({});
    await node.replicateTo('n2');
    expect(pending).to.deep.equal({ reply: 'ok' });
  });

  it('a leader that removes itself reports the success, although it has stepped down', async () => {
    const pending = await node.start(members.change({ ...REMOVE_N3, members: ['n2', 'n3'] }));
    await node.replicateTo('n2', 'n3');
    await node.replicateTo('n2', 'n3');
    expect(node.state.role).to.equal('follower');
    expect(pending).to.deep.equal({ reply: 'ok' });
  });

  it('a membership request is rejected while another change is in progress', async () => {
    await node.start(members.change(REMOVE_N3));
    expect(await node.start(members.change(ADD_N4))).to.include({ reply: 'CHANGE_IN_PROGRESS' });
  });

  it("a membership request does not take another leader's change for its own", async () => {
    const pending = await node.start(members.change(REMOVE_N3));
    const { term: prevTerm } = node.state;
    const term = prevTerm + 1;
    const entries = [configurationEntry(2, term, ['n1', 'n2', 'n3'])];
    node.receive('n2', { type: 'append', term, prevIndex: 1, prevTerm, entries, commit: 2 });
    await node.settle();
    expect(pending).to.deep.equal({ reply: 'LEADER_LOST', definite: false });
  });

  it('a follower refers a membership request to the leader', async () => {
    expect(await node.depose().start(members.change(REMOVE_N3))).to.include({ reply: 'NOT_LEADER' });
  });

  it('add-learner may be repeated, and changes no voter', async () => {
    for (const attempt of ['first', 'second']) {
      const pending = await node.start(members.change(ADD_N4));
      await node.replicateTo('n2');
      expect(pending, `the ${attempt} attempt`).to.deep.equal({ reply: 'ok' });
    }
    expect(node.state.configuration.voters).to.deep.equal(['n1', 'n2', 'n3']);
  });

  it('a voter that is listed twice has one vote', async () => {
    await node.start(members.change({ ...REMOVE_N3, members: ['n1', 'n1', 'n2'] }));
    expect(node.state.configuration.voters).to.deep.equal(['n1', 'n2']);
  });
});

describe('the configuration in a snapshot of the small server', () => {
  const start = CompactingNode.forEachTest(8);
  const voters = ['n1', 'n2'];
  const entries = [...writesUpTo(99), configurationEntry(100, 1, voters), configurationEntry(101, 1, ['n2'])];

  it('a snapshot has the configuration at its last entry, not a later one or that of the command line (§7)', async () => {
    const node = await start().follow(entries, { commit: 100 });
    expect(node.restart().state.configurationAt(100)).to.deep.include({ voters });
  });

  it('a follower that installs a snapshot adopts its configuration', async () => {
    const { installSnapshot } = await start().follow(entries, { commit: 100 });
    const node = start();
    node.receive('n2', installSnapshot);
    await node.settle();
    expect(node.state.configuration).to.deep.include({ voters });
  });
});
