import { expect } from 'chai';
import { coverageOf, describeCoverage } from '../../sim/runner/coverage.ts';

describe('the coverage of seeds', () => {
  it('the innermost range decides whether code was reached, and comments and brackets do not count', () => {
    const text = ['// a comment', 'if (a) {', '  missed();', '}', 'b ?? c;'].join('\n');
    const range = (from: string, to: string, count: number) => ({
      startOffset: text.indexOf(from),
      endOffset: text.indexOf(to) + to.length,
      count,
    });
    const ranges = [range('missed', '}', 0), range('//', 'c;', 1), range('?? c', '?? c', 0)];
    expect(coverageOf(text, ranges)).to.deep.equal({ characters: 24, reached: 11, missedLines: [3, 5] });
  });

  it('the report lists the missed lines of each file, and the share of each directory', () => {
    const report = describeCoverage([
      { file: 'server/state/a.ts', characters: 100, reached: 50, missedLines: [3, 4, 5, 9] },
      { file: 'server/state/b.ts', characters: 300, reached: 300, missedLines: [] },
    ]);
    expect(report).to.include('50.0%  server/state/a.ts: 3-5 9\n').and.to.include('87.5%  server/state\n');
    expect(report).not.to.include('b.ts');
  });
});
