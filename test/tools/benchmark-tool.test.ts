import { expect } from 'chai';
import { parseSummaries } from '../../tools/bench/benchmark-tool.ts';

const summary = (seconds: string, rate: string, percentiles: string) =>
  `\nSummary:\n  Total:\t${seconds} secs.\n  Requests/sec:\t${rate}\n\nLatency distribution:\n${percentiles}`;

describe("the output of etcd's benchmark tool", () => {
  it('has one result for each summary', () => {
    const creation = summary('0.5', '10000', '  99% in 2.5e-03 secs.\n  99.9% in 0.1 secs.\n');
    const events = summary('2', '1.5e+06', '');
    const output = `Watch creation summary:\n${creation}Watch events received summary:\n${events}`;
    expect(parseSummaries(output)).to.eql([
      { operations: 5_000, seconds: 0.5, p99: 2.5 },
      { operations: 3_000_000, seconds: 2, p99: 0 },
    ]);
  });

  it('is rejected if any request failed', () => {
    const output = `${summary('1', '11', '')}\nError distribution:\n  [89]\tkey is not UTF-8\n`;
    expect(() => parseSummaries(output)).to.throw(/requests failed: \[89\]\tkey is not UTF-8/);
  });
});
