import { expect } from 'chai';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

slow.describe(
  'a node whose log has a former address of the leader',
  simulated(() => {
    allowWarnings('attention');
    const cluster = TestCluster.forEachTest();
    const read = (id: string) => cluster.request(id, { op: 'get', key: '/k' });

    it('catches up if the leader has moved while it was down', async () => {
      await cluster.bootstrap({ nodes: 5 });
      await cluster.stop('n5');
      await cluster.stop('n1');
      const [address = ''] = await freeAddresses(1);
      cluster.node('n1').address = address;
      await cluster.start('n1');
      expect(await cluster.addLearner('n1')).to.include({ ok: true });
      await advance(1_000);
      await cluster.elect('n1');
      await cluster.set('n1', '/k', 'v');
      await cluster.start('n5');
      expect(await read('n5')).to.include({ value: 'v' });
    });

    it('is named by a leader on loopback that it cannot reach', async () => {
      await cluster.bootstrap({ nodes: 1 });
      await cluster.start('n2');
      simulation().network.names.set('remote.test', ['127.0.0.1']);
      simulation().network.refuse('n2', 'n1');
      const node = { id: 'n2', address: `remote.test:${parseAddress(cluster.address('n2')).port}` };
      await cluster.request('n1', { op: 'add-learner', node });
      await advance(1_000);
      expect((await cluster.status('n1')).notice).to.include('add-learner --node n1=HOST:');
      cluster.heal();
      await advance(1_000);
      expect(await cluster.status('n1')).not.to.have.property('notice');
    });

    it('catches up as soon as the address of a sole voter is corrected', async () => {
      // Like a loopback address, this name is of no use to the second node.
      simulation().network.names.delete('local.test');
      await cluster.start('n1');
      const { port } = parseAddress(cluster.address('n1'));
      await cluster.request('n1', { op: 'init', nodes: { n1: `local.test:${port}` } });
      await cluster.set('n1', '/k', 'v');
      await cluster.start('n2');
      expect(await cluster.addLearner('n2', 'n1')).to.include({ ok: true });
      expect(await read('n2')).to.include({ ok: false });

      expect(await cluster.addLearner('n1', 'n1')).to.include({ ok: true });
      expect(await cluster.setVoters(['n1', 'n2'], 'n1')).to.include({ ok: true });
      expect(await read('n2')).to.include({ value: 'v' });
    });
  }),
);
