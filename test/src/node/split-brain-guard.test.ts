import { expect } from 'chai';
import { isNewerInstance, newInstanceId } from '../../../src/disk/instance-id.ts';
import { type LocalCluster, SplitBrainGuard } from '../../../src/node/split-brain-guard.ts';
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
  return guard.notice === undefined ? 'ignored' : 'reported';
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
