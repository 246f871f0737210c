import { expect } from 'chai';
import type { Security } from '../../../server/net/security.ts';
import type { Bootstrap } from '../../../server/node/bootstrap.ts';
import { bootstrapStatus, type JoinedCluster, memberStatus } from '../../../server/node/node-status.ts';
import { removedNodeMessage } from '../../../server/peers/handshake.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';

const SELF = { id: 'n1', address: '10.0.0.1:7001', stage: 8, instance: 'i', etcd: 'http://n1:2379' };

const HEALTHY = {
  ...{ listening: SELF.address, advertised: SELF.address, leader: 'n2' as string | null, isRemoved: false },
  ...{
    isAccessOn: false,
    authenticatesPeers: false,
    isInsecure: false,
    isDiskFull: false,
    ancestors: [] as string[],
    replica: {},
  },
};

function statusOf(changes: Partial<typeof HEALTHY> = {}) {
  const { listening, advertised, leader, isRemoved, isAccessOn, authenticatesPeers, isDiskFull, ancestors } =
    {
      ...HEALTHY,
      ...changes,
    };
  const configuration = { nodes: advertised === '' ? {} : { n1: advertised }, voters: ['n1'], origin: 'o' };
  const state = { id: 'n1', role: 'follower', leader, configuration, committedConfiguration: configuration };
  const replica = {
    core: { state, membership: { isRemoved } },
    store: { ancestors, level: MAX_FEATURE_LEVEL, access: { isOn: isAccessOn } },
    health: { isStuck: (id: string) => id === 'n3' },
    report: { notices: [], members: [{ id: 'n1' }, { id: 'n2' }, { id: 'n3' }], ...changes.replica },
  };
  const peers = { notices: [], etcdUrlOf: (id: string) => (id === 'n2' ? 'http://n2:2379' : undefined) };
  const joined = { cluster: 'c', replica, peers, reachability: { notices: [] } } as unknown as JoinedCluster;
  const security = { authenticatesPeers, isInsecure: changes.isInsecure } as Security;
  return memberStatus({ ...SELF, address: listening }, joined, isDiskFull, security);
}

const codesOf = (changes: Partial<typeof HEALTHY>) => statusOf(changes).notices.map(({ code }) => code);

describe('the status of a node', () => {
  it('a healthy member has no notice, and lists the etcd URLs and the stuck members', () => {
    expect(statusOf()).to.deep.include({
      ...{ notices: [], removed: undefined, ancestors: undefined, hold: undefined },
      members: [
        { id: 'n1', etcd: SELF.etcd },
        { id: 'n2', etcd: 'http://n2:2379' },
        { id: 'n3', stuck: true },
      ],
    });
  });

  it('a member shows the clusters that it was restored from, and a held feature level', () => {
    expect(statusOf({ ancestors: ['old'], replica: { hold: { level: 1, since: 5 } } })).to.deep.include({
      ancestors: ['old'],
      hold: { since: 5, refused: [] },
    });
  });

  it('a removed node reports only its removal', () => {
    expect(statusOf({ isRemoved: true, isDiskFull: true })).to.deep.include({
      removed: true,
      notices: [{ code: 'removed', severity: 'error', message: removedNodeMessage('n1') }],
    });
  });

  it('a node without a cluster is marked as lost only if it has lost its data', () => {
    const bootstraps = [{ isLost: true }, { isLost: false }, undefined] as (Bootstrap | undefined)[];
    expect(bootstraps.map(bootstrap => bootstrapStatus(SELF, bootstrap).lost)).to.deep.equal([
      true,
      undefined,
      undefined,
    ]);
  });

  it('a full disk and full memory are reported, and exhausted memory replaces full memory', () => {
    const replica = { fullMemoryCause: 'keys use it' };
    expect(codesOf({ isDiskFull: true, replica })).to.deep.equal(['disk-full', 'memory-full']);
    expect(statusOf({ replica }).notices[0]?.message).to.match(
      /^n1 accepts only writes that remove keys, .* keys use it$/,
    );
    expect(codesOf({ replica: { ...replica, isFallingBehind: true } })).to.deep.equal(['out-of-memory']);
  });

  it('access control comes with a warning unless peers are authenticated', () => {
    expect(statusOf({ isAccessOn: true }).notices[0]?.message).to.match(
      /can impersonate a node.*--secret-file/,
    );
    expect(codesOf({ isAccessOn: true, authenticatesPeers: true })).to.deep.equal([]);
  });

  it('the warning mentions --insecure only to a node that has the flag', () => {
    expect(statusOf({ isAccessOn: true }).notices[0]?.message).not.to.include('--insecure');
    expect(statusOf({ isAccessOn: true, isInsecure: true }).notices[0]?.message).to.include(
      'without --insecure',
    );
  });

  for (const [listening, advertised, advised] of [
    ['0.0.0.0:7101', '10.0.0.1:7001', 'HOST:7101'],
    ['[::]:7101', '10.0.0.1:7001', 'HOST:7101'],
    ['127.0.0.1:7101', '10.0.0.1:7001', 'HOST:7101'],
    ['127.0.0.1:7101', '127.0.0.1:7001', '127.0.0.1:7101'],
    ['10.0.0.2:7001', '10.0.0.1:7001', '10.0.0.2:7001'],
  ] as const)
    it(`a node on ${listening} that is known as ${advertised} advises the address ${advised}`, () => {
      expect(statusOf({ leader: null, listening, advertised }).notices[0]?.message)
        .to.include(`add-learner --node n1=${advised}`)
        .and.not.include('0.0.0.0');
    });

  it('a node without a leader warns if its cluster certainly knows it at another address', () => {
    const warns = (advertised: string, listening: string) =>
      codesOf({ leader: null, advertised, listening }).includes('address-mismatch');
    expect(warns('host:7001', 'host:7002'), 'another port').to.equal(true);
    expect(warns('10.0.0.1:7001', '10.0.0.2:7001'), 'another IP address').to.equal(true);
    expect(warns('10.0.0.1:7001', '10.0.0.1:7001'), 'the same address').to.equal(false);
    expect(warns('10.0.0.1:7001', '0.0.0.0:7001'), 'a wildcard').to.equal(false);
    expect(warns('host:7001', '10.0.0.1:7001'), 'an advertised name').to.equal(false);
    expect(warns('10.0.0.1:7001', 'host:7001'), 'a name to listen on').to.equal(false);
    expect(warns('', 'host:7001'), 'not yet a member').to.equal(false);
    expect(codesOf({ advertised: 'host:7002' }), 'with a leader').to.deep.equal([]);
  });
});
