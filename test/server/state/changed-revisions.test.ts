import { expect } from 'chai';
import { revisionsChanging } from '../../../server/state/changed-revisions.ts';
import { rebaseForNewCluster, startNewCluster } from '../../../server/state/new-cluster.ts';
import { isBeforeEnd, rangeOf } from '../../../src/kv/key-range.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { slow } from '../../shared/long.ts';
import { withThresholds } from '../../shared/thresholds.ts';
import { reload } from './reload.ts';
import { read, set, storeAfter, txn, write } from './stores.ts';

describe('the revisions that changed a range', () => {
  withThresholds({ visitsPerStep: 16 });

  const otherWrites = Array<object>(50).fill(set('/other'));
  const pastReads = [
    { op: 'range', key: '/app/', to: '/app0', rev: 1 },
    { op: 'changes', prefix: '/app/' },
    { op: 'changes', key: '/app/a' },
  ];
  for (const query of pastReads) {
    it(`${JSON.stringify(query)} does not visit the revisions of other keys`, () => {
      const store = storeAfter(set('/app/a'), ...otherWrites, set('/app/a'), ...otherWrites);
      const at = store.history.at.bind(store.history);
      const visited = new Set<number>();
      store.history.at = rev => {
        visited.add(rev);
        return at(rev);
      };
      expect(read(store, query)).to.include({ ok: true });
      expect([...visited].filter(rev => rev !== 1)).to.deep.equal([52]);
    });
  }

  slow.it('are all that a scan finds, in order, also after deletions, snapshots, backups and restores', () =>
    withSeed(random => {
      const keys = ['/a', '/a/x', '/a/y', '/b/x', '/п'];
      const targets = [
        ...keys.map(key => ({ key })),
        ...['/a/', '/b', '/\udcd0', ''].map(prefix => ({ prefix })),
      ];
      const change = () =>
        random.chance(0.1) ? { op: 'remove', key: random.pick(keys) } : set(random.pick(keys));
      let store = storeAfter();
      const revisions = [0];
      for (let step = 0; step < 400; step += 1) {
        write(store, random.chance(0.7) ? set('/other') : random.pick([change(), txn(change(), change())]));
        if (revisions.at(-1) !== store.rev) revisions.push(store.rev);
        if (random.chance(0.02)) store = reload(store);
        if (step === 150) store.prepareBackup();
        if (step === 300) {
          rebaseForNewCluster(store);
          revisions.splice(0, revisions.length, store.rev - 30, store.rev);
          startNewCluster(store, 0);
        }
        const range = rangeOf(random.pick<object>([...targets, { key: '/a/y', to: '/b/y' }]));
        const afterRev = Math.max(store.history.compacted, random.pick(revisions.slice(-60)));
        const isChanging = (rev: number) =>
          store.history
            .at(rev)
            ?.some(({ key }) => !isBeforeEnd(key, { from: '', to: range.from }) && isBeforeEnd(key, range));
        const scanned: number[] = [];
        const { skipped } = store.history;
        for (let rev = skipped.next(afterRev); rev <= store.rev; rev = skipped.next(rev)) scanned.push(rev);
        const found = [...revisionsChanging(store, range, afterRev)];
        expect(found.filter(isChanging)).to.deep.equal(scanned.filter(isChanging));
      }
    }),
  );
});
