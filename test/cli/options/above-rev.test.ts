import { existsSync, renameSync } from 'node:fs';
import { expect } from 'chai';
import { rebaseForNewCluster } from '../../../server/state/new-cluster.ts';
import { Store } from '../../../server/state/store.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { long } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe('the revision of a new cluster', () => {
  it('is above every revision of the cluster that issued aboveRev, and keeps its last twelve digits', () => {
    for (const [jumps, aboveRev, expectedJumps] of [
      [0, 0, 1],
      [0, NEW_CLUSTER_OFFSET - 1, 1],
      [0, NEW_CLUSTER_OFFSET, 2],
      [1, 3 * NEW_CLUSTER_OFFSET + 1, 4],
      [2, 13, 3],
    ] as const) {
      const store = new Store();
      store.put('/a', '1');
      store.commit();
      for (let count = 0; count < jumps; count += 1) rebaseForNewCluster(store);
      rebaseForNewCluster(store, undefined, aboveRev);
      const offset = expectedJumps * NEW_CLUSTER_OFFSET;
      expect([store.rev, store.leases.lastId, store.sessions.lastId]).to.deep.equal([
        offset + 1,
        offset,
        offset,
      ]);
    }
  });
});

describe(
  'the option --above-rev',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let backup = '';

    beforeEach(async () => {
      backup = cluster.path('backup.ndjson');
      await cluster.set('n1', '/a', 'kept');
      expect(await cluster.run('backup', backup)).to.include({ status: 0 });
    });

    const restoreInto = (data: string, ...flags: string[]) =>
      runInProcess(['restore', backup, '--data', data, '--nodes', `n1=${cluster.address('n1')}`, ...flags]);
    const recover = (...flags: string[]) =>
      runInProcess(['recover', '--data', cluster.node('n1').directory, '--survivor', ...flags]);

    /** Replaces the cluster, and returns a fencing token of the new one. */
    async function fenceAfter(replace: () => Promise<{ status: unknown }>): Promise<number> {
      await cluster.node('n1').stop();
      expect(await replace()).to.include({ status: 0 });
      await cluster.node('n1').start();
      const client = cluster.client();
      const lock = await client.lock('/lock');
      await lock.release();
      expect(await client.get('/a')).to.include({ value: 'kept' });
      await client.close();
      return lock.fence;
    }

    const restore = (...flags: string[]) => {
      cluster.node('n1').wipe();
      return restoreInto(cluster.node('n1').directory, ...flags);
    };

    long.it('keeps fencing tokens increasing after a return to data with fewer restores', async () => {
      await fenceAfter(restore);
      const older = cluster.path('older.ndjson');
      renameSync(backup, older);
      await cluster.run('backup', backup);
      const running = await fenceAfter(restore);
      backup = older;
      expect(await fenceAfter(restore), 'without the option').to.be.below(running);
      const recovered = await fenceAfter(() => recover(`--above-rev=${running}`, '--yes'));
      expect(recovered).to.be.above(running);
      expect(await fenceAfter(() => restore(`--above-rev=${recovered}`))).to.be.above(recovered);
    });

    it('shows the new revision in a dry run, and leaves a sole voter alone that is above it', async () => {
      await cluster.node('n1').stop();
      const { out } = await recover(`--above-rev=${NEW_CLUSTER_OFFSET + 13}`);
      expect(out)
        .to.include(`starts above revision ${2 * NEW_CLUSTER_OFFSET + 1}.`)
        .and.include('Nothing was changed');
      expect((await recover('--above-rev=1', '--yes')).out).to.include('start it as usual');
    });

    long.it('gives members that were restored to different revisions different cluster ids', async () => {
      const clusterIdWith = async (aboveRev: number) => {
        const { out } = await restoreInto(cluster.path(`data-${aboveRev}`), `--above-rev=${aboveRev}`);
        return /of cluster (\w+)/.exec(out)?.[1];
      };
      const id = await clusterIdWith(NEW_CLUSTER_OFFSET + 1);
      expect(await clusterIdWith(NEW_CLUSTER_OFFSET + 2)).to.equal(id);
      expect(await clusterIdWith(1)).not.to.equal(id);
    });

    it('must be a revision that leaves room for more', async () => {
      const data = cluster.path('new');
      for (const value of ['-1', '1.5', 'latest', `${Number.MAX_SAFE_INTEGER}`]) {
        const flag = `--above-rev=${value}`;
        for (const { status, err } of [await restoreInto(data, flag), await recover(flag, '--yes')])
          expect([status, err.includes('--above-rev must be')], err).to.deep.equal([2, true]);
      }
      expect(existsSync(data)).to.equal(false);
    });
  }),
);
