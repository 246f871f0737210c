import { expect } from 'chai';
import { DeletionSummary, type DeletionSummaryImage } from '../../../server/state/deletion-summary.ts';
import { runToCompletion } from '../../../server/state/work.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { setThresholds } from '../../../src/tuning/thresholds.ts';
import { slow } from '../../shared/long.ts';
import { withThresholds } from '../../shared/thresholds.ts';

describe('the summary of deletions', () => {
  withThresholds({ deletionSummaryEntries: 256 });

  let summary: DeletionSummary;
  let rev: number;

  beforeEach(() => {
    summary = new DeletionSummary();
    rev = 0;
  });

  const eventsOf = (keys: readonly string[]) => keys.map(key => ({ key, entry: undefined, prev: undefined }));
  function remove(...keys: string[]): void {
    rev += 1;
    runToCompletion(summary.record(eventsOf(keys), rev));
  }
  const lastUnder = (prefix: string, through = rev) => summary.lastDeletions(prefix, false, through).through;
  const randomName = (rng: Rng) => rng.below(2 ** 40).toString(16);

  it('a deleted key concerns itself and its prefixes, but no longer key', () => {
    remove('/app');
    const ofKey = (key: string) => summary.lastDeletions(key, true, rev).through;
    expect({ key: ofKey('/app'), shorterKey: ofKey('/ap'), longerKey: ofKey('/app2') }).to.deep.equal({
      key: 1,
      shorterKey: 0,
      longerKey: 0,
    });
    expect({ outer: lastUnder('/a'), inner: lastUnder('/app/') }).to.deep.equal({ outer: 1, inner: 0 });
  });

  it('the newest deletion of a key does not hide the one before it, but the two newest hide a third', () => {
    setThresholds({ deletionSummaryEntries: 2 });
    for (rev of [9, 19, 29]) remove('/a');
    expect([15, 25, 35].map(through => lastUnder('/a', through))).to.deep.equal([15, 20, 30]);
  });

  it('a copy and its source do not see each other’s later deletions', () => {
    remove('/shared');
    const copy = new DeletionSummary(summary);
    runToCompletion(copy.record(eventsOf(['/copy']), 2));
    for (let count = 0; count < 100; count += 1) remove('/source');
    expect(copy.toImage().entries.map(([key]) => key)).to.have.members(['/shared', '/copy']);
    expect(lastUnder('/copy')).to.equal(0);
  });

  slow.it('random lock names do not crowd out the directories beside them', () => {
    const rng = new Rng(1);
    for (let count = 0; count < 3_000; count += 1) {
      remove(`/app/locks/${randomName(rng)}`);
      if (count % 100 === 0) remove(`/app/config/service-${count / 100}/old`);
    }
    expect(lastUnder('/app/config/service-7/')).to.be.above(0);
    expect(lastUnder('/app/config/service-77/')).to.equal(0);
  });

  it('a revision with many deletions enters in steps, and stays apart from its neighbours', () => {
    const keys = ['/a/', '/z/'].flatMap(prefix => Array.from({ length: 600 }, (_, index) => prefix + index));
    expect([...summary.record(eventsOf(keys), 1)]).to.have.length.of.at.least(4);
    expect(['/a/5', '/m/', '/z/5'].map(prefix => lastUnder(prefix, 1))).to.deep.equal([1, 0, 1]);
  });

  slow.it(
    'it keeps its bounds and omits no deletion, whatever the bound and the keys, also in a snapshot',
    () => {
      const parts = ['/', 'a', 'b', '😀', '😁', '\udc80', 'long'.repeat(30)];
      for (const bound of [1, 2, 3, 7, 40, 256]) {
        setThresholds({ deletionSummaryEntries: bound });
        const rng = new Rng(bound);
        const randomKey = () => Array.from({ length: rng.between(1, 5) }, () => rng.pick(parts)).join('');
        const log: string[][] = [];
        [summary, rev] = [new DeletionSummary(), 0];
        while (rev < 200) {
          log.push(Array.from({ length: rng.pick([1, 1, 1, 20]) }, randomKey));
          remove(...(log.at(-1) as string[]));
          const image: DeletionSummaryImage = JSON.parse(JSON.stringify(summary.toImage()));
          expect(image.entries.length).to.be.at.most(bound);
          expect(image.entries.map(([prefix]) => prefix).join('').length).to.be.at.most(64 * bound);
          if (rng.chance(0.1)) {
            summary = new DeletionSummary();
            summary.restore(image);
          }
          const [text, isKey, through] = [randomKey(), rng.chance(0.5), rng.between(1, rev)];
          const isMatch = (keys: string[]) => keys.some(key => (isKey ? key === text : key.startsWith(text)));
          const last = summary.lastDeletions(text, isKey, through);
          expect(last.overall).to.be.at.least(log.findLastIndex(isMatch) + 1);
          expect(last.through).to.be.within(log.slice(0, through).findLastIndex(isMatch) + 1, through);
        }
      }
    },
  );

  it('a merge is spread over the following deletions, and a copy can finish it', () => {
    setThresholds({ deletionSummaryEntries: 256, visitsPerStep: 1_024 });
    const size = () => summary.toImage().entries.length;
    for (let count = 0; count < 128; count += 1) remove('/a');
    expect(size()).to.equal(128);
    const source = summary;
    for (summary of [new DeletionSummary(source), source]) {
      remove('/b');
      expect(size()).to.equal(2);
    }
  });

  it('a malformed image is rejected', () => {
    for (const image of [null, { entries: [] }, { after: 0 }, { after: 0, entries: [['/a', 1, 2]] }])
      expect(() => summary.restore(image as never)).to.throw('malformed summary of deletions');
  });
});
