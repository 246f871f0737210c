import { expect } from 'chai';
import { configurationWithVoters, diskWith } from '../../../sim/core/model-disk.ts';
import { type Entry, isNonNegativeInteger, Log, type Position } from '../../../src/raft/log.ts';
import { Progress } from '../../../src/raft/progress.ts';
import { State } from '../../../src/raft/state.ts';
import { Random } from '../../../tools/shared/random.ts';

const KIB = 1_024;
const START = { index: 0, term: 0 };

function logOf(count: number, size: number): Log {
  return new Log(START, diskWith(Array(count).fill(1), { size }).entries);
}

describe('stage 4: the log in memory', () => {
  it('a log behaves like an array under appends, truncations, compactions and restarts', () => {
    const random = new Random(1);
    const log = new Log();
    let base: Position = START;
    let entries: Entry[] = [];
    for (let step = 0; step < 400; step += 1) {
      const last = entries.at(-1) ?? base;
      const index = base.index + random.below(entries.length + 2);
      const action = random.below(20);
      if (action < 13) {
        const entry = { index: last.index + 1, term: last.term + random.below(2), command: step, size: step };
        log.append([entry]);
        entries.push(entry);
      } else if (action < 16) {
        log.truncate(index + 1);
        entries = entries.filter(entry => entry.index <= index);
      } else if (action < 19) {
        log.compact(index - 1);
        base = entries.find(entry => entry.index === index - 1) ?? base;
        entries = entries.filter(entry => entry.index >= index);
      } else {
        [base, entries] = [{ index, term: random.below(last.term + 2) }, []];
        log.resetTo(base);
      }
      const positions = [base, ...entries];
      const actual = {
        last: log.last.index,
        terms: positions.map(position => log.termAt(position.index)),
        cached: log.range(log.firstCachedIndex, log.last.index).map(({ command }) => command),
        bytes: log.cachedBytes,
      };
      expect(actual, `step ${step}`).to.deep.equal({
        last: base.index + entries.length,
        terms: positions.map(({ term }) => term),
        cached: entries.map(({ command }) => command),
        bytes: entries.reduce((sum, { size }) => sum + size, 0),
      });
    }
  });

  it('a log cannot be compacted beyond its last entry', () => {
    expect(() => logOf(3, 10).compact(4)).to.throw('index 4 is past the end of the log');
  });

  it('the search for a matching entry stops at the log base, even if the base has a later term', () => {
    const log = new Log({ index: 5, term: 3 }, [{ index: 6, term: 4, command: null, size: 32 }]);
    expect(log.findConflictByTerm(6, 1)).to.equal(5);
  });

  it('reading a range that was evicted from memory throws an invariant error', () => {
    const log = logOf(10, 10);
    log.shrinkCache(5, 10);
    expect(() => log.range(5, 10)).to.throw('entry 5 is not in memory');
  });

  it('the cache shrinks only when it exceeds its limit by 25%', () => {
    const [belowLimit, overLimit] = [logOf(124, 1), logOf(125, 1)];
    for (const log of [belowLimit, overLimit]) log.shrinkCache(125, 100);
    expect([belowLimit.cachedBytes, overLimit.cachedBytes]).to.deep.equal([124, 100]);
  });

  it('replicated entries are evicted only once the cache holds 256 KiB', () => {
    const [belowLimit, atLimit] = [logOf(255, KIB), logOf(256, KIB)];
    for (const log of [belowLimit, atLimit]) log.evictThrough(200);
    expect([belowLimit.firstCachedIndex, atLimit.firstCachedIndex]).to.deep.equal([1, 201]);
  });

  it('an index or a term must be a non-negative safe integer', () => {
    expect([0, 1, -1, 1.5, 2 ** 53, '1', null].filter(isNonNegativeInteger)).to.deep.equal([0, 1]);
  });
});

describe('stage 4: the entries that a node keeps in memory', () => {
  /** Returns the first cached index after a node has applied the committed part of 16 entries. */
  function firstCached(size: number, commit: number, matches: readonly number[] = []): number {
    const disk = diskWith(Array(16).fill(1), { size, commit });
    const state = new State({
      id: 'n1',
      configuration: configurationWithVoters(['n1', 'n2', 'n3']),
      base: START,
      ...disk,
    });
    if (matches.length > 0) state.role = 'leader';
    for (const [index, match] of matches.entries())
      state.progress.set(`n${index + 2}`, Object.assign(new Progress(match + 1), { matchIndex: match }));
    state.ready();
    state.lastApplied = commit;
    state.ready();
    return state.log.firstCachedIndex;
  }

  it('a follower evicts applied entries from memory', () => {
    expect(firstCached(64 * KIB, 12)).to.equal(13);
  });

  it('a leader keeps the applied entries that its slowest follower lacks', () => {
    expect(firstCached(64 * KIB, 16, [10, 16])).to.equal(11);
  });

  it('a leader keeps no more than 8 MiB for a follower that is far behind', () => {
    expect(firstCached(1_024 * KIB, 16, [0, 16])).to.equal(9);
  });
});
