import { expect } from 'chai';
import type { Store } from '../../../src/state/store.ts';
import { set, storeAfter, write } from './stores.ts';

const ANN = 1;
const BOB = 3;

function attributionAfter(store: Store, fields: object): string {
  const { date, user } = write(store, set('/a', 'x', fields)).history.attributionOf(store.rev);
  return `${user} ${date}`;
}

describe('who wrote a revision, and when', () => {
  const withUsers = () =>
    storeAfter(...['ann', 'bob'].map(user => ({ op: 'set-user', user, hash: 'h', all: true })));

  it('each write has its own user and date, whatever the write before had', () => {
    const store = withUsers();
    const writes: [fields: object, expected: string][] = [
      [{ by: ANN }, 'ann undefined'],
      [{ by: ANN, at: 0, epoch: 1_000 }, 'ann 1000'],
      [{ by: BOB }, 'bob 1000'],
      [{ by: BOB, at: 199 }, 'bob 1100'],
      [{ by: BOB, at: 199, epoch: 2_000 }, 'bob 2100'],
      [{}, 'undefined 2100'],
      [{ who: 'certificate' }, 'certificate 2100'],
      [{}, 'undefined 2100'],
      [{ by: ANN, who: 'certificate' }, 'ann 2100'],
    ];
    expect(writes.map(([fields]) => attributionAfter(store, fields))).to.deep.equal(
      writes.map(([, expected]) => expected),
    );
  });

  it('a login has no name once its user is removed', () => {
    const store = write(withUsers(), { op: 'remove-user', user: 'ann', by: ANN });
    expect(attributionAfter(store, { by: ANN })).to.equal('undefined undefined');
  });
});
