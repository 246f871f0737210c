import { expect } from 'chai';
import { DataDirectory } from '../../../server/disk/data-directory.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

describe(
  'init distributes the data directory ids of the initial members',
  simulated(() => {
    allowWarnings('refused');
    const cluster = TestCluster.forEachTest();
    let nodes: Record<string, string>;

    beforeEach(async () => {
      nodes = { n1: await freeAddress(), n2: await freeAddress(), n3: await freeAddress() };
    });

    const start = (id: string, options: object = {}): Promise<void> =>
      cluster.start(id, { listen: parseAddress(nodes[id] ?? ''), ...options });
    const handshakeOfN3 = (id: string, to: string, fields: object): object => ({
      op: 'peer',
      protocol: 1,
      cluster: id,
      from: 'n3',
      to,
      address: nodes.n3,
      member: 1,
      incarnation: 'first',
      level: MAX_FEATURE_LEVEL,
      ...fields,
    });

    slow.it(
      'initial members know each other’s data directory ids before they connect, so none can vote twice',
      async () => {
        // Nothing listens at this proxy, so n2 and n3 cannot start a handshake. n1, which sends `init`, has no proxy.
        const peerProxy = `http://x@${await freeAddress()}`;
        await Promise.all([start('n1'), start('n2', { peerProxy }), start('n3', { peerProxy })]);
        const { cluster: id } = await cluster.request('n1', { op: 'init', nodes, timeout: 60_000 });
        const { instance } = await cluster.status('n3');
        await Promise.all(['n2', 'n3'].map(node => cluster.stop(node)));
        expect(
          new DataDirectory(REAL_FILE_SYSTEM, cluster.node('n2').directory).readIdentity()?.peers,
        ).to.include({
          n3: instance,
        });

        await start('n2');
        const reply = await cluster.request('n2', handshakeOfN3(id, 'n2', { instance: 'wiped' }));
        expect(reply.error?.message).to.match(/^n3 has lost its data/);
      },
    );

    it('a node rejects an init that was prepared for its previous data directory', async () => {
      await start('n2');
      const reply = await cluster.request('n2', {
        op: 'init',
        nodes,
        instances: { n2: 'previous' },
        forward: false,
      });
      expect(reply.error).to.include({ code: 'CLUSTER_MISMATCH' });
      expect(await cluster.status('n2')).to.include({ role: 'uninitialised' });
    });

    it('init rejects malformed instance ids', async () => {
      await start('n1');
      for (const instances of [[], { n1: 1 }, { n1: '' }, { 'not an id': 'a' }])
        expect((await cluster.request('n1', { op: 'init', nodes, instances })).error?.code).to.equal(
          'BAD_REQUEST',
        );
    });

    long.it(
      'after init --force with one node missing, the cluster has the highest feature level and rejects older versions',
      async () => {
        await Promise.all([start('n1'), start('n2')]);
        const { cluster: id } = await cluster.request('n1', { op: 'init', nodes, force: true });
        // Restart both, so that the next leader knows only from its disk that n3 was missing.
        for (const node of ['n1', 'n2']) await cluster.stop(node);
        await Promise.all([start('n1'), start('n2')]);
        await eventually('both nodes are at the highest feature level', async () =>
          (await Promise.all(['n1', 'n2'].map(node => cluster.status(node)))).every(
            ({ level }) => level === MAX_FEATURE_LEVEL,
          ),
        );
        const user = { op: 'set-user', user: 'app', password: 'a long enough password' };
        expect(await cluster.request('n1', user)).to.include({
          ok: true,
        });

        const older = await cluster.request(
          'n1',
          handshakeOfN3(id, 'n1', { instance: 'late', level: MAX_FEATURE_LEVEL - 1 }),
        );
        expect(older.error?.message).to.match(/n3" runs an earlier version/);
        await start('n3', { nodes: Object.entries(nodes).map(([node, address]) => ({ id: node, address })) });
        await cluster.waitForEqualState('n1', 'n2', 'n3');
      },
    );
  }),
);
