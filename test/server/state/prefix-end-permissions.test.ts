import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { readStore } from '../../../server/state/queries.ts';
import { Store } from '../../../server/state/store.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { set, txn, write } from './stores.ts';

const codeOf = (outcome: Outcome) => (outcome.ok ? 'ok' : outcome.error.code);

/** A user who may write one prefix, which has a key. */
function setUp(prefix: string, level: number = FEATURE_LEVEL.binaryKeys) {
  const store = write(
    new Store(),
    { op: 'upgrade', level, version: 'test' },
    { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true },
    { op: 'set-role', role: 'app', write: [prefix] },
    { op: 'set-user', user: 'app', roles: ['app'] },
    set(prefix, 'x'),
    { op: 'access', on: true },
  );
  const by = store.access.user('app')?.id;
  const readAt = (to: string, rev?: number) =>
    codeOf(readStore(store, { op: 'range', key: prefix, to, ...(rev !== undefined && { rev }) }, by));
  /** The distinct outcomes of all requests that take a range. */
  const outcomesOf = (to: string) => {
    const range = { key: prefix, to };
    const writes = [
      { op: 'remove', ...range },
      txn(txn({ op: 'range', ...range })),
      { ...txn(), if: [{ ...range, exists: true }] },
    ].map(command => codeOf(apply(new Store(store), { ...command, by } as Command)));
    return [...new Set([...writes, readAt(to), readAt(to, store.rev)])];
  };
  return { store, readAt, outcomesOf, asAdmin: (command: object) => write(store, { ...command, by: 0 }) };
}

describe('a range from a permitted prefix to the next character', () => {
  for (const [prefix, next, between] of [
    ['п', 'р', '\udcd0\udcc0'],
    ['a\x7f', 'a\x80', 'a\udc80'],
    ['\u{10ffff}', '', '\udcff'],
  ] as const) {
    it(`is allowed for the bytes ${Buffer.from(prefix).toString('hex')} until a binary key lies between them`, () => {
      expect(setUp(prefix, FEATURE_LEVEL.binaryKeys - 1).outcomesOf(next)).to.deep.equal(['ok']);
      const { outcomesOf, asAdmin } = setUp(prefix);
      asAdmin(set('\0\udcff', 'elsewhere'));
      expect(outcomesOf(next)).to.deep.equal(['ok']);
      asAdmin(set(between, 'secret'));
      expect(outcomesOf(next)).to.deep.equal(['DENIED']);
    });
  }

  it('may not go further, even where no key exists', () => {
    const { outcomesOf } = setUp('п');
    expect(outcomesOf('р\0')).to.deep.equal(['DENIED']);
    expect(outcomesOf('')).to.deep.equal(['DENIED']);
  });

  it('is denied at the past revisions at which a binary key lay between them', () => {
    const { store, readAt, asAdmin } = setUp('п');
    asAdmin(set('\udcd0\udcc0', 'secret'));
    asAdmin({ op: 'remove', key: '\udcd0\udcc0' });
    const outcomes = [-2, -1, 0, 1].map(offset => readAt('р', store.rev + offset));
    expect(outcomes).to.deep.equal(['ok', 'DENIED', 'ok', 'FUTURE_REV']);
  });
});
