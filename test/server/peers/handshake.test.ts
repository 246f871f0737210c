import { expect } from 'chai';
import {
  directoryMismatch,
  type MembershipView,
  memberHandshake,
  membershipMismatch,
  targetMismatch,
} from '../../../server/peers/handshake.ts';

/** n1 of cluster c. Its committed configuration is entry 20, and records the id of n3's data directory. */
function localNode(overrides: Partial<MembershipView> = {}) {
  const membershipView: MembershipView = {
    address: '127.0.0.1:7001',
    member: 20,
    latestConfigIndex: 20,
    committedConfigIndex: 20,
    isRemoved: false,
    contacts: { n2: '127.0.0.1:7002', n3: '127.0.0.1:7003' },
    instance: 'own',
    instances: { n3: 'three' },
    origin: 'first',
    storeInstance: () => {},
    hold: undefined,
    storeHold: () => {},
    ...overrides,
  };
  return { id: 'n1', cluster: 'c', membershipView };
}

const hello = { op: 'peer', protocol: 1, cluster: 'c', from: 'n2', to: 'n1' } as const;

describe('stage 8: handshakes between nodes', () => {
  for (const [description, change] of [
    ['another protocol', { protocol: 2 }],
    ['another cluster', { cluster: 'd' }],
    ['another node', { to: 'n9' }],
    ['another data directory', { expects: 'lost' }],
  ] as const) {
    it(`a handshake for ${description} is rejected permanently`, () => {
      expect(targetMismatch({ ...hello, ...change }, localNode())).to.include({
        code: 'CLUSTER_MISMATCH',
        retry: false,
      });
    });
  }

  it('a handshake is accepted if it expects this node’s data directory id, or no id', () => {
    expect(targetMismatch({ ...hello, expects: 'own' }, localNode())).to.equal(undefined);
    expect(targetMismatch(hello, localNode())).to.equal(undefined);
  });

  it('a handshake from another cluster with the same list of nodes is rejected permanently', () => {
    expect(targetMismatch({ ...hello, origin: 'first' }, localNode())).to.equal(undefined);
    const rejection = targetMismatch({ ...hello, origin: 'second' }, localNode());
    expect(rejection).to.include({ code: 'CLUSTER_MISMATCH', retry: false });
    expect(rejection?.message).to.contain('n2').and.to.contain('keep its data directory');
    // A node that has not learned its cluster's origin yet may belong to this cluster.
    expect(targetMismatch(hello, localNode())).to.equal(undefined);
    expect(targetMismatch({ ...hello, origin: 'second' }, localNode({ origin: undefined }))).to.equal(
      undefined,
    );
  });

  it('a handshake that expects an earlier data directory of this node is rejected', () => {
    const added = localNode({ instances: { n1: 'own' } });
    expect(targetMismatch({ ...hello, member: 3 }, added)).to.include({ retry: true });
    expect(targetMismatch({ ...hello, member: 3, expects: 'earlier' }, added)?.message).to.contain(
      'lost its data',
    );
  });

  it('a handshake from a node without a configuration is accepted, since it may be a new learner', () => {
    expect(targetMismatch({ ...hello, member: 0 }, localNode({ instances: { n1: 'own' } }))).to.equal(
      undefined,
    );
  });

  it('a removed node is notified of its removal, unless it may have a newer configuration', () => {
    expect(membershipMismatch({ from: 'n4', member: 20 }, localNode())).to.include({
      removed: true,
      retry: false,
    });
    expect(membershipMismatch({ from: 'n4', member: 5 }, localNode())).to.include({ removed: true });
    expect(membershipMismatch({ from: 'n4', member: 21 }, localNode())).to.equal(undefined);
  });

  it('a handshake from an unknown node is rejected temporarily', () => {
    expect(membershipMismatch({ from: 'n4', member: 0 }, localNode()))
      .to.include({ retry: true })
      .and.not.have.property('removed');
    const lagging = localNode({ committedConfigIndex: 10 });
    expect(membershipMismatch({ from: 'n4', member: 15 }, lagging)).to.include({ retry: true });
  });

  it('a node without a configuration, or that was removed, accepts a handshake from any node', () => {
    expect(
      membershipMismatch(
        { from: 'n4', member: 3 },
        localNode({ latestConfigIndex: 0, committedConfigIndex: 0 }),
      ),
    ).to.equal(undefined);
    expect(membershipMismatch({ from: 'n4', member: 3 }, localNode({ isRemoved: true }))).to.equal(undefined);
  });

  it('an unknown node is rejected permanently in stages without membership changes', () => {
    expect(membershipMismatch({ from: 'n4', member: 99 }, { id: 'n1', cluster: 'c' })).to.include({
      retry: false,
    });
  });

  it('a node that returns with another data directory is rejected, since it has lost its data', () => {
    const knownInstances: Record<string, string> = {};
    const recordInstance = (id: string, instance: string) => {
      knownInstances[id] = instance;
    };
    expect(
      directoryMismatch(
        { from: 'n2', instance: 'two', member: 1 },
        localNode({ storeInstance: recordInstance }),
      ),
    ).to.equal(undefined);
    expect(knownInstances).to.deep.equal({ n2: 'two' });
    const withInstances = localNode({ instances: knownInstances });
    expect(directoryMismatch({ from: 'n2', instance: 'two', member: 1 }, withInstances)).to.equal(undefined);
    const lost = directoryMismatch({ from: 'n2', instance: 'fresh', member: 1 }, withInstances);
    expect(lost).to.include({ code: 'CLUSTER_MISMATCH', retry: false });
    expect(lost?.message)
      .to.contain('remove-node')
      .and.to.contain('if the cluster has no leader, see raftline recover');
  });

  it('a peer with a new data directory is accepted if it has a newer configuration', () => {
    expect(directoryMismatch({ from: 'n3', instance: 'anew', member: 21 }, localNode())).to.equal(undefined);
  });

  for (const name of ['constructor', '__proto__']) {
    it(`${name} is a usable node id`, () => {
      const local = { ...localNode(), id: name };
      expect(targetMismatch({ ...hello, to: name, member: 3 }, local)).to.equal(undefined);
      const knownInstances = new Map<string, string>();
      const recordInstance = (id: string, instance: string) => knownInstances.set(id, instance);
      expect(
        directoryMismatch(
          { from: name, instance: 'two', member: 1 },
          localNode({ storeInstance: recordInstance }),
        ),
      ).to.equal(undefined);
      expect(knownInstances.get(name)).to.equal('two');
      const { membershipView } = localNode();
      const fixed = { ...hello, from: 'n1', to: name };
      const first = memberHandshake(
        fixed,
        () => membershipView,
        () => undefined,
      );
      expect(first.expects).to.equal(undefined);
    });
  }

  it('a handshake expects the data directory id that the peer last reported, or else the configured one', () => {
    const fixed = { ...hello, from: 'n1', to: 'n3' };
    const { membershipView } = localNode();
    expect(
      memberHandshake(
        fixed,
        () => membershipView,
        () => undefined,
      ),
    ).to.include({ expects: 'three', instance: 'own' });
    expect(
      memberHandshake(
        fixed,
        () => membershipView,
        () => 'anew',
      ).expects,
    ).to.equal('anew');
  });
});
