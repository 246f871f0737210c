import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { NodeProcess } from '../../../lab/cluster/node-process.ts';
import { Security } from '../../../server/net/security.ts';
import { addEventsListener } from '../../../server/ports/events.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { simulated } from '../../shared/simulated.ts';
import { allowWarnings } from '../../shared/warnings.ts';
import { IDS, ServedCluster, type ServeOptions } from './served-cluster.ts';

/** A cluster that n1 has founded, and that n2 and n3 have joined. The key /lock says which cluster a node serves. */
class FoundedCluster extends ServedCluster {
  /** Further options for the nodes that start from now on. */
  optionsOf: (id: string) => ServeOptions = () => ({});

  /** Starts a node, by default with the flags of its first start. */
  startNode(
    id: string,
    flags: ServeOptions = id === 'n1' ? { nodes: this.members(['n1']) } : { join: 'n1' },
  ): Promise<void> {
    return this.serve(id, { ...flags, ...this.optionsOf(id) });
  }

  async form(optionsOf: FoundedCluster['optionsOf'] = () => ({})): Promise<void> {
    this.optionsOf = optionsOf;
    await this.reserveAddresses();
    for (const id of IDS) await this.startNode(id);
    await this.waitForVoters(...IDS);
    await this.set('n1', '/lock', 'A');
    await Promise.all(IDS.map(id => this.holderAt(id)));
  }

  async holderAt(id: string): Promise<unknown> {
    return (await this.client([id]).get('/lock')).value;
  }

  /** Lets n1 bootstrap a second cluster while no member of the first is running. */
  async splitBrain(): Promise<void> {
    await this.kill(...IDS);
    this.node('n1').wipe();
    await this.startNode('n1');
    expect(await this.set('n1', '/lock', 'B')).to.include({ ok: true });
  }
}

const FENCING_RULE = 'the members fence a node that lost its disk, and it rejoins as its status advises';

/** Starts n1, which is down, without its data. */
async function expectFencingAndRejoin(cluster: FoundedCluster): Promise<void> {
  cluster.node('n1').wipe();
  await cluster.startNode('n1');
  await cluster.waitUntilLost('n1');
  expect((await cluster.set('n1', '/lock', 'B')).error?.code).to.equal('NOT_INITIALISED');
  const { status, out } = await runInProcess(['status', '--address', cluster.address('n1')]);
  expect(status).to.equal(1);
  expect(out)
    .to.match(/remove-node n1/)
    .and.to.match(/--join/);

  await cluster.client(['n2']).request('remove-node', { node: 'n1' });
  await cluster.stop('n1');
  cluster.node('n1').wipe();
  await cluster.startNode('n1', { join: 'n2' });
  await cluster.waitForVoters(...IDS);
  expect(await cluster.holderAt('n1')).to.equal('A');
}

describe('an initial member on real time', () => {
  allowWarnings('refused', 'fenced');
  const cluster = new FoundedCluster();
  afterEach(() => cluster.close());

  it('an initial member has a cluster id as soon as it logs that it is listening', async () => {
    const address = await freeAddress();
    const node = new NodeProcess(
      { id: 'n1', address },
      { flags: ['--data', cluster.path('n1'), '--nodes', `n1=${address}`] },
    );
    await node.start();
    const status = await LineClient.request(address, 'status').finally(() => node.kill());
    expect(status.cluster).to.be.a('string');
  });

  long.it(`${FENCING_RULE} (gRPC)`, async () => {
    await cluster.form(() => ({ transport: 'grpc' }));
    await cluster.stop('n1');
    await expectFencingAndRejoin(cluster);
  });
});

describe(
  'an initial member that loses its disk',
  simulated(() => {
    allowWarnings('refused', 'fenced');
    const cluster = new FoundedCluster();
    afterEach(() => cluster.close());

    slow.it(FENCING_RULE, async () => {
      await cluster.form();
      await cluster.kill('n1');
      await expectFencingAndRejoin(cluster);
    });

    long.it(
      'a second cluster stops permanently at first contact with the original, and keeps its files',
      async () => {
        await cluster.form();
        await cluster.splitBrain();
        const messages: string[] = [];
        const stopListening = addEventsListener(({ message }) => messages.push(message));
        const watcher = await LineClient.connect(cluster.address('n1'));
        watcher.send({ op: 'watch', key: '/lock' });
        await watcher.readLine();
        const segments = readdirSync(join(cluster.node('n1').directory, 'log'));
        // With their usual flags, the members ask the second cluster whether they still belong to it.
        await Promise.all([cluster.startNode('n2'), cluster.startNode('n3')]);
        await cluster.waitUntilLost('n1');
        await eventually(
          'the watch is cancelled',
          async () => 'closed' in JSON.parse(await watcher.readLine()),
        );
        await watcher.close();
        await eventually('n1 logs what to do', () =>
          /n1 has stopped serving.*remove-node n1/.test(messages.join('\n')),
        ).finally(stopListening);
        expect(await cluster.holderAt('n2')).to.equal('A');

        await cluster.kill(...IDS);
        await cluster.startNode('n1');
        expect((await cluster.status('n1')).notice).to.match(/^n1 has stopped serving/);
        const init = { op: 'init', nodes: { n1: cluster.address('n1') }, force: true };
        for (const request of [{ op: 'get', key: '/lock', read: 'stale' }, init])
          expect(await cluster.request('n1', request)).to.include({ ok: false });
        expect(readdirSync(join(cluster.node('n1').directory, 'log'))).to.deep.equal(segments);

        // The operator keeps the second cluster with `recover`. After that, the first cluster cannot fence n1 again.
        await cluster.kill('n1');
        const recovered = await runInProcess([
          'recover',
          '--data',
          cluster.node('n1').directory,
          '--survivor',
          '--yes',
        ]);
        expect(recovered.status, recovered.err).to.equal(0);
        await cluster.startNode('n1');
        await Promise.all([cluster.startNode('n2', {}), cluster.startNode('n3', {})]);
        expect(await cluster.holderAt('n2')).to.equal('A');
        await eventually('n1 reports the first cluster', async () =>
          /n2 at \S+ runs another cluster/.test((await cluster.status('n1')).notice),
        );
        expect(await cluster.holderAt('n1')).to.equal('B');
      },
    );

    long.it('only a peer that knows the secret can fence a node', async () => {
      const withSecret =
        (letter: string) =>
        (id: string): ServeOptions => {
          const secretFile = cluster.path(`secret-${letter}`);
          writeFileSync(secretFile, letter.repeat(32), { mode: 0o600 });
          return { security: new Security(id, { secretFile }) };
        };
      await cluster.form(withSecret('a'));
      cluster.optionsOf = withSecret('b');
      await cluster.splitBrain();
      cluster.optionsOf = withSecret('a');
      await Promise.all([cluster.startNode('n2', {}), cluster.startNode('n3', {})]);
      expect(await cluster.holderAt('n2')).to.equal('A');
      await eventually('n1 rejects n2', async () =>
        /different secrets/.test((await cluster.status('n2')).notice),
      );
      expect(await cluster.holderAt('n1')).to.equal('B');

      await cluster.kill('n1');
      await cluster.startNode('n1');
      await cluster.waitUntilLost('n1');
    });
  }),
);
