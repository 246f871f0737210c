import type { Command } from '../../../server/state/command-levels.ts';

const set = (key: string, value: string, extraFields: object = {}) => ({
  op: 'set',
  key,
  value,
  ...extraFields,
});
const txn = (then: readonly object[]) => ({ op: 'txn', then });
const times = <Item>(count: number, item: (index: number) => Item) =>
  Array.from({ length: count }, (_, index) => item(index));

const LONG_KEY = `/${'k'.repeat(58)}😀 and more`;
const LARGE = 'x'.repeat(600_000);
const SMALL_KEYS_RANGE = { op: 'range', key: '/small/', to: '/small0' };

/**
 * Builds a log for feature level 6 or higher, in which sessions cache every error that level 6 could produce.
 * Hashes recorded from releases depend on this log, so record them again with those releases if you extend it.
 */
export function failingWrites(level: number): Command[] {
  const comparisons = ['=', '!=', '<', '>'].flatMap(comparison => {
    const offset = comparison === '=' ? 1 : 0;
    const tests = [{ mod: 1 + offset }, { create: 1 + offset }, { version: 1 + offset }, { lease: offset }];
    return [...tests, { value: `text${offset || ''}` }].map(test =>
      set('/a', '', { if: [{ ...test, is: comparison }] }),
    );
  });
  const setup = [
    { op: 'upgrade', level, version: '' },
    { op: 'session' },
    set('/a', 'text'),
    set('/max', String(Number.MAX_SAFE_INTEGER)),
    set('/large/1', LARGE),
    set('/large/2', LARGE),
    { op: 'grant', ttl: 60, lease: 7 },
    ...times(513, batch => txn(times(128, index => set(`/small/${batch}/${index}`, '')))),
    { op: 'set-role', role: 'app', write: [''], limits: { keys: 1, bytes: 20, leases: 1, sessions: 1 } },
  ];
  const failingCommands = [
    ...comparisons,
    set('/a', '', { if: [{ absent: true }] }),
    set(LONG_KEY, '', { if: [{ exists: true }] }),
    set('/none', '', { if: [{ value: '' }] }),
    ...['value', 'lease', 'both'].map(keep => set('/none', '', { keep })),
    { op: 'add', key: '/a', by: 1 },
    { op: 'add', key: '/max', by: 1 },
    { op: 'remove', prefix: '/large/', prev: true },
    txn([set('/b', ''), txn([{ op: 'range', key: '/large/', to: '/large0' }])]),
    txn([set('/b', ''), txn(times(2, () => ({ op: 'get', key: '/large/1' })))]),
    txn(times(17, () => SMALL_KEYS_RANGE)),
    txn([{ ...SMALL_KEYS_RANGE, by: 'mod' }]),
    { op: 'grant', ttl: 60, lease: 7 },
    { op: 'renew', lease: '9007199254740993' },
    { op: 'compact', rev: 1_000 },
    { op: 'set-role', role: 'app', seen: 1 },
    { op: 'remove-user', user: 'nobody' },
    { op: 'remove-role', role: 'none' },
    { op: 'access', on: true },
    // The last of these results evicts the first.
    ...times(14, () => txn([{ op: 'get', key: '/large/1' }])),
  ];
  const appLogin = 3;
  const users = [
    { op: 'set-user', user: 'root', hash: 'hash', all: true },
    { op: 'set-user', user: 'app', roles: ['app'] },
    { op: 'access', on: true },
    { op: 'session', by: appLogin },
    { op: 'grant', ttl: 60, by: appLogin },
    set('/app', '', { by: appLogin }),
  ];
  const overQuota = [
    set('/more', ''),
    set('/app', 'x'.repeat(20)),
    { op: 'grant', ttl: 60 },
    { op: 'session' },
  ];
  return [
    ...setup,
    ...failingCommands.map((command, index) => ({ ...command, session: 1, seq: index + 1 })),
    ...users,
    ...overQuota.map((command, index) => ({ ...command, by: appLogin, session: 2, seq: index + 1 })),
  ] as Command[];
}
