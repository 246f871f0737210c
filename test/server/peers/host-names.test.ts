import { expect } from 'chai';
import { parseAddress } from '../../../src/wire/address.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

slow.describe(
  'a cluster with host names',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    const IDS = ['n1', 'n2', 'n3'];
    const nameOf = (id: string) => `${id}.test:${parseAddress(cluster.address(id)).port}`;

    function impair(ids: string[], delayMs: number, fails = false): void {
      for (const id of ids) simulation().network.lookupFaults.set(`${id}.test`, { delayMs, fails });
    }

    beforeEach(async () => {
      simulation().network.lookupFaults.clear();
      for (const id of IDS) {
        simulation().network.names.set(`${id}.test`, ['127.0.0.1']);
        await cluster.start(id);
      }
      await cluster.request('n1', { op: 'init', nodes: Object.fromEntries(IDS.map(id => [id, nameOf(id)])) });
      await cluster.elect('n1');
    });

    it('a restarted node serves after one lookup, although that outlasts the connect timeout', async () => {
      impair(IDS, 5_000);
      cluster.node('n2').kill();
      await cluster.start('n2');
      await advance(5_500);
      expect(await cluster.request('n2', { op: 'get', key: '/k', timeout: 500 })).to.include({ ok: true });
    });

    it('the survivors reconnect at once while the name of a dead node times out', async () => {
      impair(['n3'], 10_000, true);
      cluster.node('n3').kill();
      await advance(8_000);
      cluster.resetConnections('n1', 'n2');
      await advance(500);
      expect(await cluster.request('n2', { op: 'get', key: '/k', timeout: 500 })).to.include({ ok: true });
    });

    for (const [title, timeout, status, message] of [
      ['a command waits for a slow lookup within its timeout', '7000', 0, ''],
      ['a command names a lookup that outlasts its timeout', '3000', 3, 'could not be resolved in time'],
    ] as const) {
      it(title, async () => {
        // All commands of a suite run in one simulated process, which remembers its answers.
        const id = status === 0 ? 'n1' : 'n2';
        impair([id], 5_000);
        const result = await cluster.run('set', '/k', 'v', '--address', nameOf(id), '--timeout', timeout);
        expect(result).to.include({ status });
        expect(result.err).to.include(message);
      });
    }

    it('status waits for the slow lookup of a member', async () => {
      impair(['n3'], 5_000);
      expect((await cluster.run('status', '--address', cluster.address('n1'))).out).to.include('All is well');
    });
  }),
);
