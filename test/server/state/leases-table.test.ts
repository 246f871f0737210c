import { expect } from 'chai';
import { Leases } from '../../../server/state/leases.ts';
import { QuotaUsage } from '../../../server/state/quota-usage.ts';
import { KeyOrder } from '../../../src/kv/key-order.ts';

const newTable = (source?: Leases) => new Leases(new KeyOrder(), new QuotaUsage(), source);
const idsOf = (leases: Leases) => [...leases.entries()].map(({ id }) => id);

describe('the table of leases', () => {
  it('the digest covers the id, TTL, deadline, owner and kind of each lease', () => {
    const lease = { id: 1, ttl: 5, deadline: 9, user: undefined, isImplicit: false };
    const kinds = [{}, { isImplicit: true }, { id: '9007199254740992' }, { id: '9007199254740993' }];
    const digests = kinds.flatMap(kind =>
      [{}, { ttl: 6 }, { deadline: 10 }, { user: 1 }, { user: 2 }].map(fields => {
        const leases = newTable();
        leases.restore({ ...lease, ...kind, ...fields });
        return String(leases.digest);
      }),
    );
    expect(new Set(digests).size).to.equal(digests.length);
  });

  it('only an implicit lease that ends a write without keys is deleted, up to a limit at a time', () => {
    const leases = newTable();
    leases.grant(5, 0);
    for (let count = 0; count < 3; count += 1) leases.grantImplicit(5, 0);
    for (const id of [1, 2, 3, 4]) {
      leases.attach(id, '/a');
      leases.detach(id, '/a');
    }
    leases.attach(2, '/b');
    expect([leases.deleteVacated(1), idsOf(leases)]).to.deep.equal([false, [1, 2, 3]]);
    expect([leases.deleteVacated(3), idsOf(leases)]).to.deep.equal([true, [1, 2]]);
  });

  it('a rollback leaves no lease to be deleted later', () => {
    const leases = newTable();
    leases.grantImplicit(5, 0);
    leases.attach(1, '/a');
    leases.detach(1, '/a');
    leases.rollBackTo(1);
    expect([leases.deleteVacated(1), leases.size]).to.deep.equal([true, 1]);
  });

  it('the first key of a lease from a position on is never that of the next lease', () => {
    const leases = newTable();
    for (const key of ['/b', '/c']) leases.attach(leases.grant(5, 0).id, key);
    expect(['', '/b', '/c'].map(from => leases.firstKeyOf(1, from))).to.deep.equal(['/b', '/b', undefined]);
    expect(() => leases.attach(3, '/d')).to.throw('missing lease 3');
  });
});
