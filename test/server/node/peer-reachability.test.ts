import { expect } from 'chai';
import { addEventsListener, type NodeEvent } from '../../../server/ports/events.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const IDS = ['n1', 'n2', 'n3'];

long.describe(
  'the names and addresses of peers',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    let events: NodeEvent[];
    let removeListener: () => void;

    beforeEach(() => {
      events = [];
      removeListener = addEventsListener(event => events.push(event));
    });
    afterEach(() => removeListener());

    const logged = (node: string, code: string) =>
      events
        .filter(event => event.event === 'attention' && event.node === node && event.code === code)
        .map(({ message }) => message);
    const statusAt = (id: string) => cluster.run('status', '--address', cluster.address(id));

    function publishNames(ids: readonly string[]): void {
      const { names } = simulation().network;
      for (const id of IDS) names.delete(`${id}.test`);
      for (const id of ids) names.set(`${id}.test`, [parseAddress(cluster.address(id)).host]);
    }

    async function startNodes(published: readonly string[]): Promise<void> {
      for (const id of IDS) cluster.node(id).address = await freeAddress();
      publishNames(published);
      const nodes = IDS.map(id => ({ id, address: `${id}.test:${parseAddress(cluster.address(id)).port}` }));
      for (const id of IDS) await cluster.start(id, { nodes });
    }

    it('a node that waits to bootstrap reports a name that does not resolve', async () => {
      await startNodes(['n1']);
      await advance(15_000);
      expect((await statusAt('n1')).out).to.include('n1 cannot resolve n2.test');
      expect(logged('n1', 'peer-unresolved')).to.have.length(2);
    });

    describe('in a running cluster', () => {
      beforeEach(async () => {
        await startNodes(IDS);
        await advance(2_000);
        await cluster.elect('n1');
      });

      it('a node that restarts without DNS names that cause, and status does not advise recover', async () => {
        publishNames([]);
        await cluster.node('n3').restart();
        await advance(15_000);
        expect(await cluster.set('n1', '/a', '1')).to.include({ ok: true });
        const { status, out } = await statusAt('n3');
        expect(out)
          .to.include('n3 cannot resolve n1.test')
          .and.not.match(/recover|blocked/);
        expect(status).to.equal(1);
        expect(logged('n3', 'peer-unresolved')).to.have.length(2);
        expect(logged('n1', 'member-silent').join()).to.include('n3').and.not.include('remove-node');
        publishNames(IDS);
        await advance(5_000);
        expect((await statusAt('n3')).out).to.include('All is well');
      });

      it('status advises recover if the names of a silent majority do resolve', async () => {
        for (const id of ['n1', 'n2']) cluster.node(id).pause();
        expect((await statusAt('n3')).out).to.include('raftline recover');
      });

      it('status advises recover if the names of a lost majority were withdrawn with it', async () => {
        for (const id of ['n1', 'n2']) cluster.node(id).kill();
        publishNames(['n3']);
        await advance(2_000);
        expect((await statusAt('n3')).out)
          .to.include('is not a known host')
          .and.include('raftline recover');
      });

      it('a peer that runs elsewhere than at its advertised address is reported once', async () => {
        await cluster.stop('n3');
        cluster.node('n3').address = '';
        await cluster.start('n3');
        await advance(20_000);
        const { status, out } = await statusAt('n1');
        expect(out).to.include('n1 cannot reach it at its advertised address n3.test');
        expect(status).to.equal(0);
        expect(logged('n1', 'peer-unreachable')).to.have.length(1);
        await cluster.stop('n3');
        await advance(2_000);
        expect(await cluster.status('n1')).not.to.have.property('notices');
        expect(logged('n1', 'member-silent'), 'although its advice has changed').to.have.length(1);
      });

      it('a peer that is down and returns is only reported as silent', async () => {
        cluster.node('n3').kill();
        await advance(10_000);
        cluster.delay('n3', 200);
        await cluster.node('n3').start();
        await advance(10_000);
        expect(logged('n1', 'member-silent')).to.have.length(1);
        expect(logged('n1', 'peer-unreachable')).to.deep.equal([]);
      });

      it('the open connection of a frozen peer does not count until the peer is heard', async () => {
        cluster.node('n3').pause();
        await advance(100);
        simulation().network.refuse('n1', 'n3');
        await advance(10_000);
        expect(logged('n1', 'peer-unreachable')).to.deep.equal([]);
        cluster.node('n3').resume();
        await advance(10_000);
        expect(logged('n1', 'peer-unreachable')).to.have.length(1);
      });
    });
  }),
);
