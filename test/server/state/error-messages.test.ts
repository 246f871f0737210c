import { expect } from 'chai';
import { limitReached } from '../../../server/state/access.ts';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import { read, set, storeAfter, write } from './stores.ts';

/** The id of the user ann, who has no permissions. */
const ANN_ID = 3;
const securedStore = () =>
  storeAfter(
    { op: 'set-user', user: 'root', hash: 'h', all: true },
    { op: 'set-role', role: 'r', limits: { watches: 2 } },
    { op: 'set-user', user: 'ann', hash: 'h', roles: ['r'] },
    { op: 'access', on: true },
  );

describe('the error messages of the store', () => {
  const denials: [request: object, action: string, flag: string][] = [
    [{ op: 'get', key: '/a' }, 'read /a', '--read PREFIX'],
    [set('/a'), 'write /a', '--write PREFIX'],
    [{ op: 'range', key: '/a', to: '/b' }, 'read all keys from /a to /b', '--read PREFIX'],
    [{ op: 'range', key: '/a', to: '' }, 'read all keys from /a', '--read PREFIX'],
    [{ op: 'list', prefix: '/a' }, 'read all of /a', '--read PREFIX'],
    [{ op: 'list' }, 'read all keys', '--read PREFIX'],
    [{ op: 'users' }, 'use users', '--all'],
  ];
  for (const [request, action, flag] of denials) {
    it(`the error for a user who may not ${action} names ${flag}`, () => {
      expect(read(securedStore(), request, ANN_ID).error.message).to.equal(
        `ann may not ${action}; a role can allow it (raftline role set … ${flag})`,
      );
    });
  }

  it('the error says whether a connection never logged in or its login was revoked', () => {
    const message = (login?: number) => read(securedStore(), { op: 'get', key: '/a' }, login).error.message;
    expect(message()).to.include('has not logged in');
    expect(message(99)).to.include('no longer valid');
  });

  it('a quota error names the user, the role and the limit', () => {
    expect(limitReached(securedStore().access, ANN_ID, 'watches', { retry: true })).to.include({
      user: 'ann',
      role: 'r',
      limit: 2,
      retry: true,
    });
  });

  it('a failed condition says whether the key is absent, present, or different', () => {
    const conditions = [
      { key: '/b', exists: true },
      { key: '/b', value: 'y' },
      { value: 'y' },
      { absent: true },
      { mod: 7 },
    ];
    const messages = conditions.map(condition => {
      const outcome = apply(storeAfter(set('/a')), set('/a', 'x', { if: [condition] }) as Command);
      return outcome.ok ? '' : outcome.error.message;
    });
    expect(messages).to.deep.equal([
      'condition failed: /b does not exist',
      'condition failed: /b does not exist',
      'condition failed: the value of /a differs from the given value',
      'condition failed: /a already exists (mod revision 1)',
      'condition failed: /a has mod revision 1, expected 7',
    ]);
  });

  it('below feature level 7, a write in a session fails with the wording of release 0.3.0', () => {
    const key = (length: number) => '/'.padEnd(length, 'k');
    const cases: [command: object, start: string][] = [
      [set('/a', 'x', { if: [{ value: 'y' }] }), '/a has another value;'],
      [set('/a', 'x', { if: [{ value: 'y', is: '>' }] }), '/a has a value not greater than the given one;'],
      [set(key(60), '', { keep: 'lease' }), `${key(60)} does not exist, so there is no lease to keep;`],
      [set(key(61), '', { keep: 'value' }), `${key(60)}… does not exist, so there is no value to keep;`],
    ];
    for (const [command, start] of cases) {
      const store = write(
        new Store(),
        { op: 'upgrade', level: 6, version: '0.3.0' },
        { op: 'session', at: 0 },
        set('/a'),
      );
      const outcome = apply(store, { ...command, session: 1, seq: 1 } as Command);
      expect(outcome.ok ? '' : outcome.error.message.slice(0, start.length)).to.equal(start);
    }
  });
});
