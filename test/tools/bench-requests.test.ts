import { expect } from 'chai';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import { deletionLines } from '../../tools/bench/requests.ts';

describe('the requests of the benchmark for deletions', () => {
  const lines = deletionLines(100);

  it('have one length, since a caller sends slices of one buffer', () => {
    expect(new Set(lines.map(line => line.length)).size).to.equal(1);
  });

  it('delete each key after creating it, and have more keys than the summary of deletions holds', () => {
    const present = new Set();
    const deleted = new Set();
    for (const line of lines) {
      const { op, key } = JSON.parse(line);
      if (op === 'set') present.add(key);
      else if (op === 'remove' && present.delete(key)) deleted.add(key);
    }
    expect(deleted.size).to.equal(lines.length / 2);
    expect(deleted.size).to.be.above(THRESHOLDS.deletionSummaryEntries);
  });
});
