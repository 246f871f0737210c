import { checkConditions } from '../../../src/kv/conditions.ts';
import type { Entry, KeyReader } from '../../../src/kv/keyspace.ts';
import { get } from '../../../src/kv/replies.ts';
import { itReacts } from '../../shared/reactions.ts';

const REVISION = 50;
const ENTRY = { value: 'pg', create: 7, mod: 42, version: 3 };

/** A store that has this entry under /k. The rules under test only look up single keys. */
function storeWith(entry: Entry | undefined): KeyReader {
  return { rev: REVISION, get: (key: string) => (key === '/k' ? entry : undefined) } as KeyReader;
}

function describeStore(entry: Entry | undefined): string {
  return `the store is at revision ${REVISION}, and /k ${entry ? `is ${JSON.stringify(entry)}` : 'does not exist'}`;
}

function sortedJson(reply: object): string {
  return JSON.stringify(reply, Object.keys(reply).sort());
}

describe('stage 0: the reply to get (exercise 0/get)', () => {
  for (const [title, entry] of [
    ['get returns the entry of a key, and the revision of the store', ENTRY],
    ['an empty string is a value', { ...ENTRY, value: '' }],
    ['get returns the lease of a key that has one', { ...ENTRY, lease: 9 }],
    ['an absent key has the value null, and its numbers are 0', undefined],
  ] as const) {
    const fields = entry ?? { value: null, create: 0, mod: 0, version: 0 };
    const expected = `replies ${sortedJson({ ok: true, rev: REVISION, key: '/k', ...fields })}`;
    itReacts(
      title,
      { state: describeStore(entry), message: '{"op":"get","key":"/k"}', expected },
      () => `replies ${sortedJson(get(storeWith(entry), '/k'))}`,
    );
  }
});

describe('stage 0: conditional writes (exercise 0/compare-and-set)', () => {
  const describeOutcome = (isApplied: boolean) => (isApplied ? 'applies the write' : 'rejects the write');
  for (const [title, entry, condition, isApplied] of [
    ['a write succeeds if the key is unchanged', ENTRY, { mod: 42 }, true],
    ['a write fails if the key was written since', ENTRY, { mod: 41 }, false],
    ['a write fails if it names a revision that the key has not reached', ENTRY, { mod: 43 }, false],
    ['a write fails if the key was deleted since', undefined, { mod: 41 }, false],
    ['revision 0 matches an absent key', undefined, { mod: 0 }, true],
    ['revision 0 does not match an existing key', ENTRY, { mod: 0 }, false],
    ['a condition without a revision does not compare revisions', ENTRY, { value: 'pg' }, true],
    ['a matching revision does not excuse another test', ENTRY, { mod: 42, value: 'oracle' }, false],
  ] as const) {
    const message = JSON.stringify({ op: 'set', key: '/k', value: 'new', if: condition });
    itReacts(title, { state: describeStore(entry), message, expected: describeOutcome(isApplied) }, () =>
      describeOutcome(checkConditions(storeWith(entry), [condition], '/k') === undefined),
    );
  }
});
