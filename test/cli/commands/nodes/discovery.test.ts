import { expect } from 'chai';
import { formCluster, parseDiscoveryTarget } from '../../../../cli/commands/nodes/discovery.ts';
import { freeAddresses } from '../../../../tools/shared/free-ports.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { Program, runInProcess } from '../../../shared/program.ts';
import { failureOf } from '../../../shared/scripted-server.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { VirtualProcess } from '../../../shared/virtual-process.ts';

describe(
  'discovery through another cluster',
  simulated(() => {
    const registry = TestCluster.forEachTest({ nodes: 1 });
    const cluster = TestCluster.forEachTest();
    const token = () => `${registry.address('n1')}/orders`;
    const discoveries = new Map<string, VirtualProcess>();

    afterEach(() => {
      for (const id of discoveries.keys()) kill(id);
    });

    /** Starts a node, and does beside it what `serve --discovery` does. */
    async function discover(id: string, size = 3) {
      await cluster.start(id);
      const { address, directory: data } = cluster.node(id);
      const lines: string[] = [];
      const discovery = new VirtualProcess(async () => {
        const log = (line: string) => lines.push(line);
        const { signal } = new AbortController();
        await formCluster({
          discoveryTarget: parseDiscoveryTarget(token()),
          size,
          self: { id, address },
          data,
          log,
          signal,
        });
        return 0;
      }, {});
      discoveries.set(id, discovery);
      const logs = (text: string) =>
        eventually(
          () => `${id} logs ${text} in ${lines}`,
          () => lines.join().includes(text),
        );
      return { exit: discovery.exit, logs };
    }

    function kill(id: string): void {
      discoveries.get(id)?.kill('SIGKILL');
      discoveries.delete(id);
      cluster.node(id).kill();
    }

    async function roles(id: string): Promise<Record<string, string>> {
      const { members } = await cluster.client([id]).status();
      return Object.fromEntries(members.map(({ id, role }) => [id, role]));
    }

    slow.it('a node that has lost its data is not accepted again under its id', async () => {
      const founders = [await discover('a'), await discover('b'), await discover('c')];
      for (const founder of founders) await founder.logs('bootstraps a cluster of');
      kill('a');
      cluster.node('a').wipe();
      const error = await failureOf((await discover('a')).exit);
      expect(error.message).to.contain('lost its data').and.contain('new --id');
    });

    it('nodes that expect different numbers of initial members do not bootstrap a cluster', async () => {
      await (await discover('a')).logs('1 of 3');
      const error = await failureOf((await discover('b', 5)).exit);
      expect(error.message).to.contain('a cluster of 3 nodes, not 5');
    });

    slow.it('raftline discover lists the registered nodes, and shows which are up', async () => {
      const a = await discover('a');
      await a.logs('1 of 3');
      for (const node of [a, await discover('b')]) await node.logs('2 of 3');
      const list = async () => (await runInProcess(['discover', token()])).out;
      const row = (id: string, state: string) => `${id}\t${cluster.address(id)}\tfounder\t${state}\n`;
      expect(await list()).to.equal(row('a', 'up') + row('b', 'up'));
      kill('b');
      await advance(6_000);
      expect(await list()).to.equal(row('a', 'up') + row('b', 'down'));
      expect(await runInProcess(['discover', `${registry.address('n1')}/nobody`])).to.include({
        status: 1,
        out: '',
      });
    });

    long.it(
      'the first three nodes bootstrap the cluster, a fourth becomes a learner, and a restarted node is recognised',
      async () => {
        const [a, b] = [await discover('a'), await discover('b')];
        await a.logs('2 of 3 have registered');
        for (const node of [a, b, await discover('c')]) await node.logs('bootstraps a cluster of');
        await cluster.client(['a']).set('/order', '66');
        await (await discover('d')).logs('is a learner now');
        await advance(1_000);
        expect(await roles('a')).to.deep.equal({ a: 'voter', b: 'voter', c: 'voter', d: 'learner' });
        expect(await cluster.client(['d']).get('/order')).to.include({ value: '66' });

        kill('a');
        registry.node('n1').kill();
        await discover('a');
        expect(await cluster.client(['a']).get('/order')).to.include({ value: '66' });
        expect((await roles('a')).a).to.equal('voter');
      },
    );
  }),
);

long.describe('raftline serve --discovery', () => {
  const programs: Program[] = [];
  afterEach(() => Promise.all(programs.splice(0).map(program => program.end())));
  const registry = TestCluster.forEachTest({ nodes: 1 });

  it('a node bootstraps a cluster through the registry, and one that the registry rejects exits with 2', async () => {
    const [first = '', second = ''] = await freeAddresses(2);
    function serve(id: string, address: string, size: string): Program {
      const discovery = ['--discovery', `${registry.address('n1')}/orders`, '--size', size];
      const program = new Program([
        'serve',
        '--id',
        id,
        '--listen',
        address,
        '--data',
        registry.path(id),
        ...discovery,
      ]);
      programs.push(program);
      return program;
    }
    await serve('a', first, '1').waitForOutput(/bootstraps a cluster of a/);
    expect(await runInProcess(['set', '/a', '1', '--address', first, '--timeout', '60s'])).to.include({
      status: 0,
    });
    const other = serve('b', second, '5');
    expect((await other.exit).status).to.equal(2);
    expect(other.errors).to.contain('not 5');
  });
});
