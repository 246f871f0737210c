import { expect } from 'chai';
import type { AccessRequest } from '../../../server/state/access.ts';
import { AccessLog } from '../../../server/state/access-log.ts';
import { UNATTRIBUTED } from '../../../server/state/history.ts';

describe('the audit log of policies and purges', () => {
  const cases: [request: object, about: string | undefined][] = [
    [{ op: 'set-policy', prefix: '' }, "''"],
    [
      { op: 'set-policy', prefix: '/a', schema: '{}', sensitive: ['x', 'y'] },
      '/a, sensitive x,y, schema set',
    ],
    [{ op: 'set-policy', prefix: '/a', unset: ['schema'] }, '/a, schema none'],
    [{ op: 'remove-policy', prefix: '/a' }, '/a'],
    [{ op: 'purge', key: '/a' }, 'key /a'],
    [{ op: 'purge', prefix: '/a' }, 'prefix /a'],
    [{ op: 'purge', prefix: '' }, "prefix ''"],
    [{ op: 'set-role', role: 'r', cluster: false, all: false }, undefined],
    [{ op: 'set-role', role: 'r', all: true }, 'all'],
  ];
  for (const [request, about] of cases) {
    it(`${JSON.stringify(request)} is recorded as ${about ?? 'granting nothing'}`, () => {
      const { rights } = new AccessLog().withAccessChange(request as AccessRequest, 1, UNATTRIBUTED);
      expect(rights[0]?.about).to.equal(about);
    });
  }

  it('a record that fills the size limit exactly is kept, and evicts all earlier ones', () => {
    const record = (length: number) =>
      ({ ...UNATTRIBUTED, rev: 1, op: 'access', name: 'n', about: 'x'.repeat(length) }) as const;
    const countAfter = (length: number) =>
      new AccessLog([record(0), record(length), record(0)]).withAccessChange(
        { op: 'remove-user', user: 'u' },
        2,
        UNATTRIBUTED,
      ).rights.length;
    const fitting = (480_000 - 3 * 256) / 6;
    expect([fitting, fitting + 1].map(countAfter)).to.deep.equal([3, 2]);
  });

  it('a failed login changes neither the permission records nor an earlier log', () => {
    const first = new AccessLog().withFailedLogins([['ann', 1, 'host']], 1, 0);
    const second = first.withFailedLogins([['ann', 1, 'host']], 1, 0);
    expect([first, second].map(({ logins }) => logins[0]?.count)).to.deep.equal([1, 2]);
    expect(second.rights).to.equal(first.rights);
  });
});
