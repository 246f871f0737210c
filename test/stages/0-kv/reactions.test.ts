import { Keyspace } from '../../../src/kv/keyspace.ts';
import { validate } from '../../../stages/0-kv/request.ts';
import { execute } from '../../../stages/0-kv/server.ts';
import { itReacts } from '../../shared/reactions.ts';

const REVISION = 50;
const WRITES_OF_KEY = [7, 20, 42];

/** A store in which /k has this value, or does not exist. All other revisions have written /other. */
function storeWith(value: string | null): Keyspace {
  const keys = new Keyspace();
  while (keys.rev < REVISION) {
    if (value !== null && WRITES_OF_KEY.includes(keys.nextRev)) keys.put('/k', value);
    else keys.put('/other', '');
    keys.commit();
  }
  return keys;
}

function entryOf(value: string | null): object {
  return value === null
    ? { value, create: 0, mod: 0, version: 0 }
    : { value, create: 7, mod: 42, version: 3 };
}

function describeStore(value: string | null): string {
  const key = value === null ? 'does not exist' : `is ${JSON.stringify(entryOf(value))}`;
  return `the store is at revision ${REVISION}, and /k ${key}`;
}

function sortedJson(reply: object): string {
  return JSON.stringify(reply, Object.keys(reply).sort());
}

describe('stage 0: the reply to get (exercise 0/get)', () => {
  const request = { op: 'get', key: '/k' };
  for (const [title, value] of [
    ['get returns the entry of a key, and the revision of the store', 'pg'],
    ['an empty string is a value', ''],
    ['an absent key has the value null, and its numbers are 0', null],
  ] as const) {
    const expected = `replies ${sortedJson({ ok: true, rev: REVISION, key: '/k', ...entryOf(value) })}`;
    itReacts(
      title,
      { state: describeStore(value), message: JSON.stringify(request), expected },
      () => `replies ${sortedJson(execute(storeWith(value), validate(request)))}`,
    );
  }
});

describe('stage 0: conditional writes (exercise 0/compare-and-set)', () => {
  const describeOutcome = (reply: string, value: string | null, revision: number) =>
    `replies ${reply}; then /k is ${JSON.stringify(value)}, and the store is at revision ${revision}`;
  for (const [title, value, condition, isApplied] of [
    ['a write without a condition succeeds', 'pg', undefined, true],
    ['a write succeeds if the key is unchanged', 'pg', { mod: 42 }, true],
    ['a write fails if the key was written since', 'pg', { mod: 41 }, false],
    ['a write fails if it names a revision that the key has not reached', 'pg', { mod: 43 }, false],
    ['a write fails if the key was deleted since', null, { mod: 41 }, false],
    ['revision 0 matches an absent key', null, { mod: 0 }, true],
    ['revision 0 does not match an existing key', 'pg', { mod: 0 }, false],
    ['a condition without a revision does not compare revisions', 'pg', { value: 'pg' }, true],
    ['a matching revision does not excuse another test', 'pg', { mod: 42, value: 'oracle' }, false],
    ['every condition of a list must hold', 'pg', [{ mod: 42 }, { value: 'oracle' }], false],
  ] as const) {
    const request = { op: 'set', key: '/k', value: 'new', ...(condition && { if: condition }) };
    const expected = isApplied
      ? describeOutcome('ok', 'new', REVISION + 1)
      : describeOutcome('CONFLICT', value, REVISION);
    itReacts(title, { state: describeStore(value), message: JSON.stringify(request), expected }, () => {
      const keys = storeWith(value);
      const reply = execute(keys, validate(request));
      return describeOutcome(reply.ok ? 'ok' : reply.error.code, keys.get('/k')?.value ?? null, keys.rev);
    });
  }
});
