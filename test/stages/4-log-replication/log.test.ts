import { expect } from 'chai';
import { diskWith } from '../../../sim/core/model-disk.ts';
import { Quorum } from '../../../src/raft/configuration.ts';
import { type Entry, Log } from '../../../src/raft/log.ts';
import { withThresholds } from '../../shared/thresholds.ts';

function entry(index: number, term: number, size = 10): Entry {
  return { index, term, command: `${index}:${term}`, size };
}

describe('stage 4: the log', () => {
  withThresholds({ minEvictionBytes: 256 * 1_024, logCacheBytes: 8 * 1_024 * 1_024 });

  const terms = [1, 1, 1, 2, 4, 4, 7, 7, 7];

  it('the log returns the term of each entry that it holds, and of no other index', () => {
    const log = new Log({ index: 0, term: 0 }, diskWith(terms).entries);
    expect(terms.map((_, index) => log.termAt(index + 1))).to.deep.equal(terms);
    expect([log.termAt(0), log.termAt(-1), log.termAt(10)]).to.deep.equal([0, undefined, undefined]);
  });

  it('the position of the last entry does not keep its command in memory', () => {
    expect(new Log({ index: 5, term: 3 }, [entry(6, 3)]).last).to.deep.equal({ index: 6, term: 3 });
  });

  it('a log that starts after a snapshot knows the terms from the snapshot index on', () => {
    const log = new Log({ index: 5, term: 3 }, [entry(6, 3), entry(7, 4)]);
    expect([4, 5, 6, 7, 8].map(index => log.termAt(index))).to.deep.equal([undefined, 3, 3, 4, undefined]);
    expect(() => log.truncate(5)).to.throw('broken invariant');
    log.truncate(6);
    expect(log.last).to.deep.equal({ index: 5, term: 3 });
  });

  for (let index = 1; index <= terms.length; index += 1) {
    it(`truncating the log at entry ${index} leaves the log as it was before that entry`, () => {
      const { entries } = diskWith(terms);
      const log = new Log({ index: 0, term: 0 }, entries);
      log.truncate(index);
      const rebuiltLog = new Log({ index: 0, term: 0 }, entries.slice(0, index - 1));
      expect(log.last).to.deep.equal(rebuiltLog.last);
      expect(log.cachedBytes).to.equal(rebuiltLog.cachedBytes);
      log.append([entry(index, 8)]);
      expect(log.termAt(index)).to.equal(8);
      expect(log.termAt(index - 1)).to.equal(terms[index - 2] ?? 0);
    });
  }

  it('findConflictByTerm agrees with a linear search for every index and term', () => {
    const log = new Log({ index: 0, term: 0 }, diskWith(terms).entries);
    for (let index = 0; index <= 12; index += 1) {
      for (let term = 0; term <= 8; term += 1) {
        const expected =
          terms.findLastIndex((entryTerm, position) => position < index && entryTerm <= term) + 1;
        expect(log.findConflictByTerm(index, term), `${index} ${term}`).to.equal(expected);
      }
    }
  });

  it('a batch of entries stays below its byte limit, but has at least one entry', () => {
    const log = new Log({ index: 0, term: 0 }, diskWith(terms, { size: 10 }).entries);
    const indexes = (from: number, to: number, bytes: number) =>
      log.cachedEntries(from, to, bytes).map(({ index }) => index);
    expect(indexes(2, 9, 35)).to.deep.equal([2, 3, 4]);
    expect(indexes(2, 9, 1)).to.deep.equal([2]);
    expect(indexes(8, 9, 1_000)).to.deep.equal([8, 9]);
    expect(indexes(2, 3, 1_000)).to.deep.equal([2, 3]);
    expect(indexes(4, 3, 1_000)).to.deep.equal([]);
    expect(indexes(10, 12, 1_000)).to.deep.equal([]);
  });

  it('the cache evicts old entries beyond its byte limit, but keeps entries that are not applied yet', () => {
    const log = new Log({ index: 0, term: 0 }, diskWith(terms, { size: 10 }).entries);
    log.shrinkCache(4, 20);
    expect(log.firstCachedIndex).to.equal(5);
    expect(log.cachedEntries(4, 9, 100)).to.deep.equal([]);
    expect(log.termAt(2)).to.equal(1);
    log.shrinkCache(9, 30);
    expect(log.firstCachedIndex).to.equal(7);
    expect(log.cachedBytes).to.equal(30);
    log.truncate(3);
    expect(log.firstCachedIndex).to.equal(3);
    log.append([entry(3, 8)]);
    expect(log.cachedEntries(3, 3, 100).map(({ term }) => term)).to.deep.equal([8]);
  });

  it('the cache evicts fully replicated entries once they make up a large part of it', () => {
    const log = new Log({ index: 0, term: 0 }, diskWith(terms, { size: 100_000 }).entries);
    log.evictThrough(3);
    expect(log.firstCachedIndex).to.equal(1);
    log.evictThrough(5);
    expect(log.firstCachedIndex).to.equal(6);
    expect(log.cachedBytes).to.equal(400_000);
    log.evictThrough(7);
    expect(log.firstCachedIndex).to.equal(8);
    log.evictThrough(99);
    expect(log.firstCachedIndex).to.equal(8);
    expect(log.last.index).to.equal(9);
  });
});

describe('stage 4: a quorum', () => {
  const ids = ['n1', 'n2', 'n3', 'n4', 'n5'];

  it('a quorum is more than half of the voters, for even and odd numbers', () => {
    for (let voters = 1; voters <= 5; voters += 1) {
      const quorum = new Quorum(ids.slice(0, voters));
      for (let grantedCount = 0; grantedCount <= voters; grantedCount += 1) {
        const agreeingIds = ids.slice(0, grantedCount);
        expect(
          quorum.hasMajority(id => agreeingIds.includes(id)),
          `${grantedCount} of ${voters}`,
        ).to.equal(grantedCount * 2 > voters);
      }
    }
  });

  it('the quorum index is the highest index that a majority of voters have', () => {
    const matchIndexes: Readonly<Record<string, number>> = { n1: 9, n2: 3, n3: 7, n4: 5, n5: 1 };
    const quorumIndexes = [1, 2, 3, 4, 5].map(count =>
      new Quorum(ids.slice(0, count)).majorityValue(id => matchIndexes[id] ?? 0),
    );
    expect(quorumIndexes).to.deep.equal([9, 3, 7, 5, 5]);
  });

  it('a vote is lost when a majority can no longer agree', () => {
    const quorum = new Quorum(['n1', 'n2', 'n3', 'n4']);
    expect(quorum.isMajorityImpossible(id => id === 'n1')).to.equal(false);
    expect(quorum.isMajorityImpossible(id => id === 'n1' || id === 'n2')).to.equal(true);
  });

  it('a quorum without voters is never reached', () => {
    expect(new Quorum([]).hasMajority(() => true)).to.equal(false);
    expect(new Quorum([]).majorityValue(() => 5)).to.equal(0);
  });

  it('a joint configuration needs a majority of both the old and the new voters (§6)', () => {
    const quorum = new Quorum(['n1', 'n2', 'n3'], ['n3', 'n4', 'n5']);
    expect(quorum.hasMajority(id => ['n1', 'n2', 'n4'].includes(id))).to.equal(false);
    expect(quorum.hasMajority(id => ['n1', 'n3', 'n4'].includes(id))).to.equal(true);
    expect(quorum.majorityValue(id => ({ n1: 8, n2: 8, n3: 2, n4: 4, n5: 1 })[id] ?? 0)).to.equal(2);
    expect(quorum.voters).to.deep.equal(ids);
  });
});
