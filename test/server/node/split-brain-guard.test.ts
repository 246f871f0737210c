import { expect } from 'chai';
import { isNewerInstance, newInstanceId } from '../../../server/disk/instance-id.ts';
import { type LocalCluster, SplitBrainGuard } from '../../../server/node/split-brain-guard.ts';
import { systemClock } from '../../../src/ports/system-clock.ts';
import { failure } from '../../../src/wire/errors.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';

const [OLDER_INSTANCE, OWN_INSTANCE, NEWER_INSTANCE] = [1_000, 2_000, 3_000].map(time =>
  newInstanceId(time),
) as [string, string, string];
const CALLER = { id: 'n2', address: '127.0.0.1:7002' };

/** Overrides for the default case: n1 was wiped, and its original cluster still works and lists it as a member. */
interface GuardInputs {
  readonly local?: Partial<LocalCluster>;
  readonly handshake?: object;
  readonly status?: object;
}

function outcomeIn({ local, handshake, status }: GuardInputs): 'fenced' | 'reported' | 'ignored' {
  let isFenced = false;
  const members = [{ id: 'n1' }, CALLER];
  const reply = { ok: true, rev: 1, node: 'n2', cluster: 'c', leader: CALLER, members, ...status } as Outcome;
  const guard = new SplitBrainGuard({
    id: 'n1',
    instance: OWN_INSTANCE,
    clock: systemClock,
    queryStatus: (_node, _timeout, done) => done(reply),
    local: () => ({ cluster: 'c', origin: 'second', isSuccessor: false, isUnconfirmed: false, ...local }),
    fence: () => {
      isFenced = true;
    },
  });
  const hello = {
    cluster: 'c',
    origin: 'first',
    from: 'n2',
    to: 'n1',
    address: CALLER.address,
    expects: OLDER_INSTANCE,
  };
  guard.inspect({ ...hello, ...handshake });
  if (isFenced) return 'fenced';
  return guard.notices.length === 0 ? 'ignored' : 'reported';
}

describe('a node that another cluster claims as its member', () => {
  const otherId = { handshake: { cluster: 'd' }, status: { cluster: 'd' } };
  const unconfirmed = { isUnconfirmed: true };
  const cases: [string, GuardInputs, ReturnType<typeof outcomeIn>][] = [
    ['the first cluster has a leader', {}, 'fenced'],
    ['the first cluster has another id', otherId, 'fenced'],
    ['its previous directory is from 0.3.0', { handshake: { expects: 'ffffffffffffffff' } }, 'fenced'],
    [
      'it bootstrapped alone, and any member calls',
      { local: unconfirmed, status: { leader: null } },
      'fenced',
    ],
    ['it was restored again while the first copy works', { local: { isSuccessor: true } }, 'fenced'],
    [
      'it bootstrapped alone, and the caller requires a login',
      { local: unconfirmed, status: failed(failure('UNAUTHENTICATED', 'log in')) },
      'fenced',
    ],
    ['the caller is a stale minority', { status: { leader: null } }, 'reported'],
    ['the caller is from before a restore', { ...otherId, local: { isSuccessor: true } }, 'reported'],
    [
      'its own directory is the original one',
      { local: unconfirmed, handshake: { expects: NEWER_INSTANCE } },
      'reported',
    ],
    [
      'the caller knows its present directory',
      { local: unconfirmed, handshake: { expects: OWN_INSTANCE } },
      'reported',
    ],
    ['the caller has never met it', { handshake: { expects: undefined } }, 'reported'],
    ['the caller was removed', { local: unconfirmed, status: { removed: true } }, 'ignored'],
    ['the caller has removed it', { local: unconfirmed, status: { members: [CALLER] } }, 'ignored'],
    ['the caller is a stale node of the same cluster', { handshake: { origin: 'second' } }, 'ignored'],
    ['the caller does not know its origin yet', { handshake: { origin: undefined } }, 'ignored'],
    ['this node does not know its origin yet', { ...otherId, local: { origin: undefined } }, 'ignored'],
    ['the caller names no cluster', { handshake: { cluster: 7 }, status: { cluster: 7 } }, 'ignored'],
    ['the status of the caller names another cluster', { status: { cluster: 'd' } }, 'ignored'],
    ['the status of the caller lists no members', { status: { members: undefined } }, 'ignored'],
    [
      'only the id of the first cluster differs',
      { ...otherId, handshake: { cluster: 'd', origin: undefined } },
      'fenced',
    ],
    ['the caller expects a malformed directory id', { handshake: { expects: 7 } }, 'reported'],
    ['the caller requires a login', { status: failed(failure('UNAUTHENTICATED', 'log in')) }, 'reported'],
    ['the caller means another node', { handshake: { to: 'n9' } }, 'ignored'],
    ['the caller gives no valid address', { handshake: { address: ':' } }, 'ignored'],
    ['another node is at the address of the caller', { status: { node: 'n9' } }, 'ignored'],
    [
      'nothing is at the address of the caller',
      { local: unconfirmed, status: failed(failure('NODE_UNREACHABLE', 'no reply')) },
      'ignored',
    ],
  ];
  for (const [condition, inputs, outcome] of cases)
    it(`the claim is ${outcome === 'fenced' ? 'obeyed' : outcome} if ${condition}`, () => {
      expect(outcomeIn(inputs)).to.equal(outcome);
    });

  it('a data directory from 0.3.0 never counts as newer, so an upgrade fences no node', () => {
    expect(isNewerInstance('ffffffffffffffff', '0000000000000000')).to.equal(false);
  });
});

describe('the claims that a node reports', () => {
  function createGuard(local: Partial<LocalCluster> | null = {}) {
    const world = { now: 1_000, pending: [] as (() => void)[] };
    const guard = new SplitBrainGuard({
      id: 'n1',
      instance: OWN_INSTANCE,
      clock: { ...systemClock, now: () => world.now },
      queryStatus: ({ id }, _timeout, done) =>
        world.pending.push(() => done({ ok: true, rev: 1, node: id, cluster: 'c', members: [{ id: 'n1' }] })),
      local: () =>
        local === null
          ? undefined
          : { cluster: 'c', origin: 'second', isSuccessor: false, isUnconfirmed: false, ...local },
      fence: () => expect.fail('fenced'),
    });
    const call = (...callers: string[]) => {
      for (const from of callers)
        guard.inspect({ cluster: 'c', origin: 'first', from, to: 'n1', address: `${from}:7001` });
    };
    const claim = (...callers: string[]) => {
      call(...callers);
      for (const respond of world.pending.splice(0)) respond();
    };
    const claimants = () => guard.notices.map(({ message }) => message[0]).join('') || undefined;
    return { world, call, claim, claimants };
  }

  it('a claim is dropped five seconds after its last handshake', () => {
    const { world, claim, claimants } = createGuard();
    claim('a', 'b');
    world.now += 4_999;
    claim('b');
    expect(claimants()).to.equal('ab');
    world.now += 1;
    expect(claimants()).to.equal('b');
    world.now += 5_000;
    expect(claimants()).to.equal(undefined);
  });

  it('at most eight callers are queried at a time, and each only once', () => {
    const { world, call } = createGuard();
    call('a', 'a');
    expect(world.pending).to.have.length(1);
    call(...'bcdefghij');
    expect(world.pending).to.have.length(8);
  });

  it('at most eight claims are kept, which can be renewed, and expired ones make room', () => {
    const { world, claim, claimants } = createGuard();
    claim(...'abcdefgh');
    world.now += 1_000;
    claim('i', 'a');
    expect(claimants()).to.equal('abcdefgh');
    world.now += 4_000;
    claim('j');
    expect(claimants()).to.equal('aj');
  });

  it('a node without a cluster, or without an origin to compare, queries no caller', () => {
    for (const { world, call } of [createGuard(null), createGuard({ origin: undefined })]) {
      call('a');
      expect(world.pending).to.deep.equal([]);
    }
  });
});
