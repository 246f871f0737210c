import { expect } from 'chai';
import type { Entry, KeyReader } from '../../../src/kv/keyspace.ts';
import { list } from '../../../src/kv/list.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';
import { fill, read, set, storeAfter } from './stores.ts';

describe('listing keys', () => {
  it('a list by age includes `since`, excludes `before`, and omits directories that are not keys', () => {
    const store = storeAfter(...['/c', '/a', '/d/', '/b', '/e/x', '/d/x', '/c'].map(key => set(key)));
    const keysOf = (query: object) => read(store, { op: 'list', prefix: '/', depth: 1, ...query }).keys;
    expect(keysOf({ since: 2 })).to.deep.equal(['/a', '/d/', '/b']);
    expect(keysOf({ before: 4 })).to.deep.equal(['/d/', '/a', '/c']);
    expect(keysOf({ since: 2, before: 4, limit: 1 })).to.deep.equal(['/d/']);
  });

  long.unless(IS_MUTATION_RUN)('a list by age examines at most 65,536 keys', () => {
    const entry: Entry = { value: '', create: 1, mod: 1, version: 1 };
    const listOf = (count: number) => {
      const keys = { rev: 1, entries: () => Array(count).fill(['/a', entry]) };
      return list(keys as unknown as KeyReader, { since: 2 });
    };
    expect(listOf(65_536)).to.include({ ok: true });
    expect(listOf(65_537)).to.nested.include({ 'error.code': 'TOO_LARGE', 'error.limit': 65_536 });
  });

  for (const length of [0, 10, 2_048]) {
    it(`a listed value of ${length} characters is charged its JSON, its key and 128 bytes`, () => {
      const store = fill(storeAfter(), 3, 'x'.repeat(length));
      const entryBytes = 9 + 128 + length + 2;
      const pages = [2 * entryBytes - 1, 2 * entryBytes].map(
        bytes => read(store, { op: 'list', values: true }, undefined, bytes).next,
      );
      expect(pages).to.deep.equal(['/00000', '/00001']);
    });
  }

  it('the depth of a key is counted from the end of the prefix, without a separator that follows it', () => {
    const store = storeAfter(...['/app//x', '/app/db/host', '/app/port', '/apple/pie'].map(key => set(key)));
    const keysOf = (prefix: string, depth: number) => read(store, { op: 'list', prefix, depth }).keys;
    expect(keysOf('/app', 1)).to.deep.equal(['/app//', '/app/db/', '/app/port', '/apple/']);
    expect(keysOf('/app/', 1)).to.deep.equal(['/app//', '/app/db/', '/app/port']);
    expect(keysOf('/app/', 2)).to.deep.equal(['/app//x', '/app/db/host', '/app/port']);
  });

  it('a binary prefix may end inside a character of the keys that it lists', () => {
    const store = storeAfter(set('/п/a/b'), set('/x'));
    expect(read(store, { op: 'list', prefix: '/\udcd0', depth: 1 }).keys).to.deep.equal(['/п/']);
  });
});
