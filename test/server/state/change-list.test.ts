import { expect } from 'chai';
import { fieldsOfEvent, listChanges } from '../../../server/state/change-list.ts';
import type { Store } from '../../../server/state/store.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';
import { read, set, storeAfter, txn, write } from './stores.ts';

const KEEP = { op: 'set-policy', prefix: '/', keepVersions: 9 };
const at = (ms: number) => ({ at: ms, epoch: 0 });

/** The key changes of a page, as `key@rev`. */
function changesOf(store: Store, query: object): string {
  const { changes } = read(store, { op: 'changes', ...query });
  return (changes as { key?: string; rev: number }[])
    .flatMap(({ key, rev }) => (key === undefined ? [] : [`${key}@${rev}`]))
    .join(' ');
}

describe('a page of changes', () => {
  it('a page is filled exactly to its byte limit, but has at least one change', () => {
    const store = storeAfter(set('/a'), set('/b'), set('/c'));
    const bytes = JSON.stringify(read(store, { op: 'changes' }).changes[0]).length + 1;
    const pages = [1, 2 * bytes - 1, 2 * bytes].map(max =>
      listChanges(store, { op: 'changes' }, undefined, max),
    );
    expect(pages.map(page => page.ok && page.next)).to.deep.equal(['2.0', '2.0', '3.0']);
  });

  for (const compacted of [0, 2, 3, 4]) {
    it(`each change is listed once if the history is compacted through revision ${compacted}`, () => {
      const store = storeAfter(KEEP, txn(set('/a'), set('/b')), txn(set('/b'), set('/ab')), set('/a'));
      write(store, { op: 'compact', rev: compacted });
      expect(changesOf(store, {})).to.equal('/a@2 /b@2 /b@3 /ab@3 /a@4');
      expect(changesOf(store, { prefix: '/a' })).to.equal('/a@2 /ab@3 /a@4');
      expect(changesOf(store, { key: '/a' })).to.equal('/a@2 /a@4');
      expect(changesOf(store, { key: '/a', from: 4 })).to.equal('/a@4');
      expect(changesOf(store, { key: '/b', from: 2, after: '2.1' })).to.equal('/b@2 /b@3');
      expect(changesOf(store, { from: 2, after: '2.1' })).to.equal('/b@2 /b@3 /ab@3 /a@4');
      expect(changesOf(store, { from: 3, after: '2.1' })).to.equal('/b@3 /ab@3 /a@4');
    });
  }

  it('a change at exactly the requested time is listed, also from the kept versions', () => {
    const store = storeAfter(KEEP, ...[2, 3, 4].map(rev => set('/a', 'x', at(rev * 1_000))));
    for (const rev of [0, 3, 4]) {
      write(store, { op: 'compact', rev });
      expect(changesOf(store, { since: new Date(3_000).toISOString() })).to.equal('/a@3 /a@4');
    }
  });

  it('a page reports the revision before its start, and the oldest one that is known', () => {
    const store = storeAfter(...[1, 2, 3].map(rev => set('/a', 'x', at(rev * 1_000))), {
      op: 'compact',
      rev: 1,
    });
    expect(read(store, { op: 'changes', from: 3 })).to.deep.include({
      before: { rev: 2, time: '1970-01-01T00:00:02.000Z' },
      oldest: { rev: 1, time: '1970-01-01T00:00:01.000Z' },
    });
  });

  long.unless(IS_MUTATION_RUN)('a page examines at most 32,768 kept changes, even if none matches', () => {
    const store = storeAfter(KEEP, set('/a'), set('/b'), { op: 'compact', rev: 3 });
    const [, other] = store.versions.changesFrom({ rev: 0, item: 0 });
    const nextAfter = (count: number) => {
      store.versions.changesFrom = () => Array(count).fill(other);
      return read(store, { op: 'changes', prefix: '/a' }).next;
    };
    expect([32_768, 32_769].map(nextAfter)).to.deep.equal([null, '3.0']);
  });

  it('an event has the previous entry only on request', () => {
    const event = { key: '/a', entry: undefined, prev: { value: 'x', create: 1, mod: 1, version: 1 } };
    expect(fieldsOfEvent(event, false)).to.deep.equal({ type: 'remove', key: '/a' });
    expect(fieldsOfEvent(event, true)).to.deep.equal({ type: 'remove', key: '/a', prev: event.prev });
  });
});
