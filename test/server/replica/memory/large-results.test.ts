import { expect } from 'chai';
import { LargeResults, withoutResults } from '../../../../server/replica/memory/large-results.ts';
import type { Command } from '../../../../server/state/command-levels.ts';
import { apply } from '../../../../server/state/commands.ts';
import { Store } from '../../../../server/state/store.ts';
import { MAX_LARGE_RESULT_CHARACTERS } from '../../../../src/wire/limits.ts';
import { long, slow } from '../../../shared/long.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { set, storeAfter } from '../../state/stores.ts';

describe('the results of a transaction that reads the keys that it creates', () => {
  const sets = Array.from({ length: 100 }, (_, index) => set(`/${index}`));
  const then = [...sets, ...Array(100).fill({ op: 'range', key: '/', to: '0' })];
  const command = { op: 'txn', then, ticket: 'n2 1' } as Command;
  afterEach(resetRoom);

  function replyAndHash() {
    const store = storeAfter();
    const results = new LargeResults(command);
    return { reply: results.replyFor(apply(store, results.command)), hash: store.hash };
  }

  slow.it('are in the reply while the heap has room', () => {
    expect(replyAndHash().reply).to.have.nested.property('results[199].entries.length', 100);
  });

  it('give way to an error if the heap runs out, and the state is the same', () => {
    const { hash } = replyAndHash();
    fakeRoom(() => false);
    expect(replyAndHash()).to.nested.include({ 'reply.error.definite': false, hash });
  });

  it('are not kept by a node that does not reply, and the state is the same', () => {
    const store = storeAfter();
    expect(apply(store, withoutResults(command))).to.deep.nested.include({ 'results[199].entries': [] });
    expect(store.hash).to.equal(replyAndHash().hash);
  });

  it('are always kept without a ticket, since a session may retain them', () => {
    const ordinary = { op: 'txn', then } as Command;
    expect(withoutResults(ordinary)).to.equal(ordinary);
  });
});

describe('a filtered range in a write', () => {
  slow.it('offers its first entries before it has visited all keys, so that a node can drop them', () => {
    const store = storeAfter();
    for (let index = 0; index < 5_000; index += 1) store.put(`/${index}`, '');
    store.commit();
    let visitedCount = 0;
    const entriesInRange = store.entriesInRange.bind(store);
    store.entriesInRange = function* (...args) {
      for (const pair of entriesInRange(...args)) {
        visitedCount += 1;
        yield pair;
      }
    };
    const visitedAtOffers: number[] = [];
    const keepsEntries = () => visitedAtOffers.push(visitedCount) < 0;
    const then = [{ op: 'range', key: '/', to: '0', minMod: 1 }];
    apply(store, { op: 'txn', then, ticket: 'n2 1', keepsEntries } as Command);
    expect(visitedAtOffers).to.eql([4_096, 5_000]);
  });
});

describe('the verdict on a write whose entries a node drops', () => {
  const keyCount = 5_000;
  /** The size limit has room for the keys of two ranges, but not of three. */
  const value = 'x'.repeat(Math.floor(MAX_LARGE_RESULT_CHARACTERS / keyCount / 2.5));
  const range = { op: 'range', key: '/', to: '0' };
  const removal = { ...range, op: 'remove', prev: true };
  let store: Store;

  before(() => {
    store = storeAfter();
    for (let index = 0; index < keyCount; index += 1) store.put(`/${index}`, value);
    store.commit();
  });

  for (const [name, write, isAccepted] of [
    ['a removal', removal, true],
    ['a transaction within the limit', { op: 'txn', then: [{ ...range, limit: 4_097 }, removal] }, true],
    ['a transaction beyond the limit', { op: 'txn', then: [range, range, removal] }, false],
  ] as const) {
    long.it(`is the same as at the node that replies, for ${name}`, () => {
      const command = { ...write, ticket: '' } as Command;
      const [replying, other] = [new Store(store), new Store(store)];
      const [full, dropped] = [apply(replying, command), apply(other, withoutResults(command))];
      const withoutEntries = (name: string, field: unknown) => (name === 'entries' ? undefined : field);
      expect(full.ok).to.equal(isAccepted);
      expect(JSON.stringify(dropped, withoutEntries)).to.equal(JSON.stringify(full, withoutEntries));
      expect(JSON.stringify(dropped)).to.not.include('xxx');
      expect(other.hash).to.equal(replying.hash);
    });
  }
});
