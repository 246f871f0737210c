import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { NodeProcess } from '../../../lab/cluster/node-process.ts';
import { eventually, leaderOf, requesterFor, retryUntilFinal, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { connectWithLongTimeout } from '../../shared/patient-client.ts';
import { raftline } from '../../shared/program.ts';

describe('raftline recover --survivor', function () {
  this.timeout(60_000);
  let data: string;
  let cluster: Cluster;
  let survivor: NodeProcess | undefined;
  let newNode: NodeProcess | undefined;
  const request = requesterFor(() => cluster);

  beforeEach(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    cluster = await startCluster({ nodes: 3, hasFailover: true, data });
  });
  afterEach(async () => {
    await Promise.all([survivor?.stop(), newNode?.stop()]);
    survivor = undefined;
    newNode = undefined;
    await cluster.stop();
    rmSync(data, { recursive: true, force: true });
  });

  const recover = (...flags: string[]) => raftline(['recover', '--data', join(data, 'n2'), ...flags]);

  /** Writes something, waits until n2 has it, and kills every node. */
  async function writeThenKillAll(): Promise<void> {
    await leaderOf(cluster.ids, request);
    const client = connectWithLongTimeout(cluster.addresses);
    for (let number = 0; number < 20; number += 1) await client.set(`/kept/${number}`, `${number}`);
    await client.close();
    await eventually('n2 has all keys', async () => (await request('n2', { op: 'status' })).keys === 20);
    await Promise.all(cluster.nodes.map(node => node.kill()));
  }

  long.it('without --yes, recover lists what may be lost, and changes nothing', async () => {
    await writeThenKillAll();
    const { status, out } = await recover('--survivor');
    expect(status).to.equal(0);
    expect(out)
      .to.match(/voters are n1, n2, n3/)
      .and.match(/are lost/)
      .and.match(/Nothing was changed/);
    await Promise.all(cluster.nodes.map(node => node.start()));
    await leaderOf(cluster.ids, request);
    expect((await retryUntilFinal(request, 'n1', { op: 'get', key: '/kept/7' })).value).to.equal('7');
  });

  long.it(
    'recover rejects the data directory of a running node, and a path that is not a data directory',
    async () => {
      const running = await recover('--survivor', '--yes');
      expect(running.status).to.equal(2);
      expect(running.err).to.match(/a node is running on .*: .*stop every node first/);
      const missingDirectory = await raftline(['recover', '--data', join(data, 'no such'), '--survivor']);
      expect(missingDirectory.status).to.equal(2);
      expect(missingDirectory.err).to.match(/^raftline: recover: .* is not a data directory/);
      const withoutSurvivor = await recover('--yes');
      expect(withoutSurvivor.status).to.equal(2);
      expect(withoutSurvivor.err).to.match(/--survivor/);
    },
  );

  long.it(
    'recover --yes makes the node the only member of a new cluster, which ignores the old members',
    async () => {
      await writeThenKillAll();
      const before = readFileSync(join(data, 'n2', 'node.json'), 'utf8');
      const { status, out } = await recover('--survivor', '--yes');
      expect(status).to.equal(0);
      expect(out).to.match(/n2 is the only member of cluster/);

      // The recovered node starts with or without the original --nodes.
      await cluster.node('n2').start();
      await leaderOf(['n2'], request);
      await cluster.node('n2').stop();
      const { address } = cluster.node('n2');
      survivor = new NodeProcess({ id: 'n2', address }, { flags: ['--data', join(data, 'n2')] });
      await survivor.start();
      await Promise.all(['n1', 'n3'].map(id => cluster.node(id).start()));
      await leaderOf(['n2'], request);
      const client = connectWithLongTimeout(address);
      for (let number = 0; number < 20; number += 1) {
        expect((await client.get(`/kept/${number}`)).value).to.equal(`${number}`);
      }
      const { mod } = await client.set('/kept/on', 'yes');
      expect(mod, 'beyond what the lost members may have given out').to.equal(1_000_000_000_021);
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
      await leaderOf(['n1', 'n3'], request);
      expect((await retryUntilFinal(request, 'n1', { op: 'get', key: '/kept/on' })).value).to.equal(null);
      expect(after.ancestors).to.deep.equal([(await request('n1', { op: 'status' })).origin]);

      // An old id can join the new cluster with an empty data directory.
      await cluster.node('n1').kill();
      const self = { id: 'n1', address: cluster.node('n1').address };
      newNode = new NodeProcess(self, { flags: ['--data', join(data, 'n1 anew'), '--join', address] });
      await newNode.start();
      await eventually('the node is a voter', async () => {
        const { members } = await request('n2', { op: 'status' });
        return members.some(({ id, role }: { id: string; role: string }) => id === 'n1' && role === 'voter');
      });
      expect((await retryUntilFinal(request, 'n1', { op: 'get', key: '/kept/on' })).value).to.equal('yes');
      expect((await request('n1', { op: 'status' })).ancestors).to.deep.equal(after.ancestors);
    },
  );
});
