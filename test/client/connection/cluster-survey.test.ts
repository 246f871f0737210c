import { expect } from 'chai';
import { AddressList, parseAddresses } from '../../../client/connection/addresses.ts';
import {
  describeClusters,
  type Sighting,
  sightingOf,
  unconfirmedAddresses,
  verdictOn,
} from '../../../client/connection/cluster-survey.ts';

describe('comparing the clusters behind several addresses', () => {
  const seen = (cluster: string, hasLeader = true): Sighting => ({
    cluster,
    origin: undefined,
    address: cluster,
    hasLeader,
  });

  it('a node stands for a cluster only if it is a member and knows its identity', () => {
    const status = { ok: true, rev: 1, cluster: 'c', origin: 'o', stage: 8, leader: null } as const;
    expect(sightingOf('a', status)).to.deep.equal({
      cluster: 'c',
      origin: 'o',
      address: 'a',
      hasLeader: false,
    });
    expect(sightingOf('a', { ...status, origin: undefined, stage: 7, leader: {} })).to.include({
      hasLeader: true,
    });
    for (const difference of [{ removed: true }, { cluster: null }, { origin: undefined }, { ok: false }])
      expect(sightingOf('a', { ...status, ...difference } as never)).to.equal(undefined);
  });

  it('a leader vouches for its active members, and a follower for all unless it has a notice', () => {
    const addresses = new AddressList(parseAddresses('a:1,b:1,c:1,d:1'));
    const members = [
      { address: 'b:1', active: false },
      { address: 'c:1', active: true },
      { address: 'd:1' },
      null,
    ];
    const unconfirmed = (status: object) =>
      unconfirmedAddresses(addresses, 'a:1', { ok: true, rev: 1, ...status })
        .map(({ host }) => host)
        .join('');
    expect(
      [{ members }, { members, notice: 'n' }, {}, { members, ok: false }].map(unconfirmed),
    ).to.deep.equal(['b', 'bd', 'bcd', 'bcd']);
  });

  it('the client returns to its known cluster, rejects two with leaders, and only warns of a leaderless one', () => {
    const cases: [Sighting, Sighting[], Sighting | undefined, string][] = [
      [seen('a'), [seen('a')], undefined, 'proceed'],
      [seen('a'), [seen('b'), seen('c')], seen('c'), 'return c'],
      [seen('a'), [seen('b'), seen('c', false)], seen('c'), 'reject b'],
      [seen('a', false), [seen('a'), seen('b')], undefined, 'reject b'],
      [seen('a', false), [seen('b')], undefined, 'warn b'],
      [seen('a'), [seen('b', false)], undefined, 'warn b'],
    ];
    for (const [own, others, known, expected] of cases) {
      const verdict = verdictOn(own, others, known);
      expect('other' in verdict ? `${verdict.kind} ${verdict.other.address}` : verdict.kind).to.equal(
        expected,
      );
    }
    expect(describeClusters({ ...seen('a'), origin: 'o' }, seen('b', false))).to.include(
      'a (origin o, has a leader), and b belongs to cluster b (no leader)',
    );
  });
});
