import { expect } from 'chai';
import { type ClientError, type ClientOptions, connect } from '../../../client/client.ts';
import { freePort } from '../../../tools/shared/free-ports.ts';
import { startNode } from '../../shared/nodes.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { closeAfterEach } from '../closing.ts';

/** One host name for several nodes, as with a Kubernetes headless service. */
describe(
  'a host name with several addresses',
  simulated(() => {
    const closeLater = closeAfterEach();
    const [FIRST_HOST, SECOND_HOST, THIRD_HOST] = ['127.0.0.2', '127.0.0.3', '127.0.0.4'] as const;
    const cluster = TestCluster.forEachTest();
    let port: number;

    beforeEach(async () => {
      port = await freePort();
    });

    /** Starts a stage 1 node on this host. All nodes share one port. */
    const nodeAt = async (host: string) => closeLater(await startNode(1, { listen: { host, port } }));
    const publish = (...hosts: string[]) => simulation().network.names.set('nodes.test', hosts);
    const connectByName = (options: ClientOptions = {}) => closeLater(connect(`nodes.test:${port}`, options));

    it('the client tries the next address if one refuses connections or does not respond', async () => {
      const hungNode = cluster.node('n1');
      hungNode.address = `${SECOND_HOST}:${port}`;
      await hungNode.start({ stage: 1 });
      hungNode.pause();
      await nodeAt(THIRD_HOST);
      publish(FIRST_HOST, SECOND_HOST, THIRD_HOST);
      const client = connectByName({ failFast: true, shuffle: false });
      expect(await client.set('/a', '1')).to.include({ rev: 1 });
      expect(client.address).to.equal(`${THIRD_HOST}:${port}`);
    });

    it('the client tries the next address if one belongs to a node without a cluster', async () => {
      await cluster.start('n1', { listen: { host: FIRST_HOST, port } });
      await nodeAt(SECOND_HOST);
      const client = connectByName({
        lookup: async () => [FIRST_HOST, SECOND_HOST],
        failFast: true,
        shuffle: false,
      });
      expect((await client.get('/a')).value).to.equal(null);
    });

    for (const [earlierMs, delayMs] of [
      [0, 800],
      [0, 1_500],
      [0, 4_000],
      [1_500, 1_500],
    ] as const)
      it(`a new client waits ${delayMs} ms for a fresh answer, although its process got one in ${earlierMs} ms`, async () => {
        await nodeAt(FIRST_HOST);
        await nodeAt(SECOND_HOST);
        const { names, lookupFaults } = simulation().network;
        const name = `moved-${earlierMs}-${delayMs}.test`;
        names.set(name, [FIRST_HOST]);
        lookupFaults.set(name, { delayMs: earlierMs, fails: false });
        await closeLater(connect(`${name}:${port}`)).set('/a', 'at the old node');
        names.set(name, [SECOND_HOST]);
        lookupFaults.set(name, { delayMs, fails: false });
        expect(await closeLater(connect(`${name}:${port}`)).get('/a')).to.include({ value: null });
      });

    it('a new client uses the last good answer of its process if the lookup fails', async () => {
      await nodeAt(FIRST_HOST);
      const { names, lookupFaults } = simulation().network;
      names.set('failing.test', [FIRST_HOST]);
      await closeLater(connect(`failing.test:${port}`)).set('/a', '1');
      lookupFaults.set('failing.test', { delayMs: 1_500, fails: true });
      expect(await closeLater(connect(`failing.test:${port}`)).get('/a')).to.include({ value: '1' });
    });

    it('a name whose lookup hangs holds up the other addresses only once, and is used after it has an answer', async () => {
      const [first, second] = [await nodeAt(FIRST_HOST), await nodeAt(SECOND_HOST)];
      await nodeAt(THIRD_HOST);
      const { names, lookupFaults } = simulation().network;
      names.set('hanging.test', [FIRST_HOST, THIRD_HOST]);
      lookupFaults.set('hanging.test', { delayMs: 10_000, fails: true });
      const addresses = [FIRST_HOST, SECOND_HOST, 'hanging.test'].map(host => `${host}:${port}`);
      const client = closeLater(connect(addresses, { shuffle: false }));
      await client.get('/a');
      await first.close();
      const startedAt = now();
      await client.get('/a');
      expect(now() - startedAt, 'the failover').to.be.below(500);

      lookupFaults.delete('hanging.test');
      await advance(10_000);
      await second.close();
      await client.get('/a');
      expect(client.address).to.equal(`${THIRD_HOST}:${port}`);
    });

    it('the host name is resolved again on each retry round, and the error lists all its addresses', async () => {
      publish(FIRST_HOST, SECOND_HOST);
      const client = connectByName();
      const error = await failureOf<ClientError>(client.get('/a', { timeout: 200 }));
      expect(error.message)
        .to.include(`${FIRST_HOST}:${port} (nodes.test:${port}) refused the connection`)
        .and.include(`${SECOND_HOST}:${port} (nodes.test:${port}) refused the connection`);
      await nodeAt(THIRD_HOST);
      const pendingGet = client.get('/a');
      publish(THIRD_HOST);
      expect((await pendingGet).value).to.equal(null);
    });
  }),
);
