import { expect } from 'chai';
import { Store } from '../../../server/state/store.ts';
import { set, storeAfter, write } from './stores.ts';

const ANN_ID = 1;
const BOB_ID = 3;

function attributionAfter(store: Store, fields: object): string {
  const { date, user } = write(store, set('/a', 'x', fields)).history.attributionOf(store.rev);
  return `${user} ${date}`;
}

describe('the author and timestamp of a revision', () => {
  const withUsers = () =>
    storeAfter(...['ann', 'bob'].map(user => ({ op: 'set-user', user, hash: 'h', all: true })));

  it('each write records its own user and timestamp, independently of the previous write', () => {
    const store = withUsers();
    const writes: [fields: object, expected: string][] = [
      [{ by: ANN_ID }, 'ann undefined'],
      [{ by: ANN_ID, at: 0, epoch: 1_000 }, 'ann 1000'],
      [{ by: BOB_ID }, 'bob 1000'],
      [{ by: BOB_ID, at: 199 }, 'bob 1100'],
      [{ by: BOB_ID, at: 199, epoch: 2_000 }, 'bob 2100'],
      [{}, 'undefined 2100'],
      [{ who: 'certificate' }, 'certificate 2100'],
      [{}, 'undefined 2100'],
      [{ by: ANN_ID, who: 'certificate' }, 'ann 2100'],
    ];
    expect(writes.map(([fields]) => attributionAfter(store, fields))).to.deep.equal(
      writes.map(([, expected]) => expected),
    );
  });

  it('the login of a removed user resolves to no user name', () => {
    const store = write(withUsers(), { op: 'remove-user', user: 'ann', by: ANN_ID });
    expect(attributionAfter(store, { by: ANN_ID })).to.equal('undefined undefined');
  });

  it('a copy of a store attributes its first write like the original', () => {
    const store = write(withUsers(), set('/a', 'x', { by: ANN_ID, at: 0, epoch: 1_000 }));
    expect(attributionAfter(new Store(store), { by: ANN_ID })).to.equal('ann 1000');
    expect(attributionAfter(new Store(store), {})).to.equal('undefined 1000');
  });
});
