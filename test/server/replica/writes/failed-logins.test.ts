import { expect } from 'chai';
import { FailedLoginReports } from '../../../../server/replica/writes/failed-logins.ts';
import { FakeNode } from '../fake-node.ts';

describe('reports of failed logins', () => {
  it('failures are summed by user, and reported at most once a second', () => {
    const node = new FakeNode();
    const reports = new FailedLoginReports(node.context);
    const reportAt = (time: number) => {
      node.clock.time = time;
      return reports.takeDueCommand()?.logins;
    };
    reports.add('ann', 1, 'old');
    reports.receive([['ann', 2, 'new']]);
    expect(reportAt(1_000)).to.deep.equal([['ann', 3, 'new']]);
    reports.add('bob', 1, 'host');
    expect([1_999, 2_000, 9_000].map(reportAt)).to.deep.equal([undefined, [['bob', 1, 'host']], undefined]);
    expect(reports.annotate({})).to.deep.equal({});
  });

  it('a report names 64 users, and counts the others together', () => {
    const reports = new FailedLoginReports(new FakeNode().context);
    for (let user = 0; user < 70; user += 1) reports.add(`u${user}`, 1, 'host');
    reports.add('u0', 1, 'host');
    const logins = reports.takeDueCommand()?.logins ?? [];
    expect([logins.length, logins[0], logins[64]]).to.deep.equal([65, ['u0', 2, 'host'], ['', 6, 'host']]);
  });
});
