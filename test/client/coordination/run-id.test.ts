import { expect } from 'chai';
import { hasTime } from '../../../client/coordination/run-id.ts';

describe('the id of a run', () => {
  it('has a time if it has a year, in any common format of a date', () => {
    const ids = [
      '2027',
      '2027-01-05',
      '2027-01-05T02:00:00.000Z',
      'report:2027-01-05T02:00:00.000Z',
      '05.01.2027',
      'Tue Jan 05 2027',
      '05Dec2027',
      '2027W53',
      '202753',
      '2027365',
      '20270105',
      '20270105T020000Z',
      '20270105020000',
      'update20270105',
      '2027-01-05_9fceb02',
    ];
    expect(ids.filter(id => !hasTime(id))).to.deep.equal([]);
  });

  it('has a time on every day of a year', () => {
    const ids = Array.from({ length: 365 }, (_, index) => new Date(Date.UTC(2027, 0, index + 1))).flatMap(
      date => {
        const [year, month, day] = date.toISOString().split(/[-T]/);
        const name = date.toUTCString().slice(8, 11);
        const named = [name, name.toLowerCase(), name.toUpperCase()].flatMap(text => [
          [day, text, year],
          [year, text, day],
          [text, year],
        ]);
        return [[year, month, day], [day, month, year], [month, day, year], ...named].map(parts =>
          parts.join(''),
        );
      },
    );
    expect(ids.filter(id => !hasTime(id))).to.deep.equal([]);
  });

  it('has a time if it has a Unix time, in seconds or a smaller unit', () => {
    const ids = ['1799177329', '1799177329000', '1799177329000000000', 'at-1799177329.5', '2199177329'];
    expect(ids.filter(id => !hasTime(id))).to.deep.equal([]);
  });

  it('has no time in a name, a version or another number', () => {
    const ids = ['', 'today', 'v42', '1.20.3', '01-05', '02:00', '1999', '20481', '12027', '17991773290'];
    expect(ids.filter(hasTime)).to.deep.equal([]);
  });

  it('has no time in the digits of a hash or a UUID', () => {
    const ids = [
      'ab2027f',
      'AB2027F',
      '2027e45',
      'deploy_c1799177329d',
      'v1.2-3-gab2027f',
      'sha256:9fceb02d0ae2027e95dc970b74767f19372d61af',
      '123e4567-2027-42d3-a456-426614174000',
      'job-20270105-E89B-42D3-A456-426614174000',
    ];
    expect(ids.filter(hasTime)).to.deep.equal([]);
  });
});
