import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { runInProcess } from '../../../shared/program.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { allowWarnings } from '../../../shared/warnings.ts';

describe(
  'raftline recover --survivor',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });
    allowWarnings('refused');
    const request = (id: string, fields: object) => cluster.request(id, fields);
    const recover = (...flags: string[]) =>
      runInProcess(['recover', '--data', cluster.node('n2').directory, ...flags]);

    /** Writes something, waits until n2 has it, and kills every node. */
    async function writeThenKillAll(): Promise<void> {
      const client = cluster.client();
      for (let number = 0; number < 20; number += 1) await client.set(`/kept/${number}`, `${number}`);
      await client.close();
      await eventually('n2 has all keys', async () => (await request('n2', { op: 'status' })).keys === 20);
      for (const id of cluster.ids) cluster.node(id).kill();
    }

    slow.it('without --yes, recover lists what may be lost, and changes nothing', async () => {
      await writeThenKillAll();
      const { status, out } = await recover('--survivor');
      expect(status).to.equal(0);
      expect(out)
        .to.match(/voters are n1, n2, n3/)
        .and.match(/are lost/)
        .and.match(/Nothing was changed/);
      await Promise.all(cluster.ids.map(id => cluster.node(id).start()));
      await cluster.leader();
      expect((await cluster.client(['n1']).get('/kept/7')).value).to.equal('7');
    });

    long.it(
      'recover --yes makes the node the only member of a new cluster, which ignores the old members',
      async () => {
        await writeThenKillAll();
        const before = readFileSync(join(cluster.node('n2').directory, 'node.json'), 'utf8');
        const { status, out } = await recover('--survivor', '--yes');
        expect(status).to.equal(0);
        expect(out).to.match(/n2 is the only member of cluster/);

        // The recovered node starts with or without the original --nodes.
        await cluster.node('n2').start();
        await cluster.leader('n2');
        await cluster.node('n2').stop();
        await cluster.start('n2', {});
        await Promise.all(['n1', 'n3'].map(id => cluster.node(id).start()));
        await cluster.leader('n2');
        const client = cluster.client(['n2']);
        for (let number = 0; number < 20; number += 1) {
          expect((await client.get(`/kept/${number}`)).value).to.equal(`${number}`);
        }
        const { mod } = await client.set('/kept/on', 'yes');
        expect(mod, 'beyond what the lost members may have given out').to.be.above(1_000_000_000_021);
        expect(await request('n2', { op: 'watch', prefix: '/', from: 21 })).to.have.nested.property(
          'error.code',
          'COMPACTED',
        );
        expect((await client.grant(60)).lease).to.be.above(1_000_000_000_000);
        await client.close();
        const after = await request('n2', { op: 'status' });
        expect(after.members.map(({ id }: { id: string }) => id)).to.deep.equal(['n2']);
        expect(before).not.to.include(after.cluster);
        // n1 and n3 are a majority of the old cluster, which continues without n2. The two clusters ignore each other.
        await cluster.leader('n1', 'n3');
        expect((await cluster.client(['n1']).get('/kept/on')).value).to.equal(null);
        expect(after.ancestors).to.deep.equal([(await request('n1', { op: 'status' })).origin]);
      },
    );
  }),
);

describe('raftline recover beside a node that locks its data directory', () => {
  const cluster = TestCluster.forEachTest({ nodes: 1 });
  const recover = (...flags: string[]) =>
    runInProcess(['recover', '--data', cluster.node('n1').directory, ...flags]);

  it('recover rejects the data directory of a running node, and a path that is not a data directory', async () => {
    const running = await recover('--survivor', '--yes');
    expect(running.status).to.equal(2);
    expect(running.err).to.match(/a node is running on .*: .*stop every node first/);
    const missingDirectory = await runInProcess(['recover', '--data', cluster.path('no such'), '--survivor']);
    expect(missingDirectory.status).to.equal(2);
    expect(missingDirectory.err).to.match(/^raftline: recover: .* is not a data directory/);
    const withoutSurvivor = await recover('--yes');
    expect(withoutSurvivor.status).to.equal(2);
    expect(withoutSurvivor.err).to.match(/--survivor/);
  });
});
