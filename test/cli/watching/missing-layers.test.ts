import { existsSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'a missing layer',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    beforeEach(() => cluster.client().set('/common/host', 'dev'));

    for (const [command, ...flags] of [
      ['env', '--json'],
      ['render', '--format=json'],
    ] as const) {
      it(`stops ${command} with 1, unless it is optional or has an outline`, async () => {
        const run = (layer: string) => cluster.run(command, '/common/', layer, '--quiet', ...flags);
        const missing = await run('/prod');
        expect(missing).to.include({ status: 1, out: '' });
        expect(missing.err).to.match(/the layer "\/prod\/" is missing.*raftline apply.*"optional:\/prod\/"/);
        const optional = await run('optional:/prod');
        expect(optional).to.include({ status: 0, err: '' });
        expect(optional.out).to.include('"dev"');
        await cluster.client().set('/prod/.raftline-outline', '{}');
        expect(await run('/prod')).to.deep.equal(optional);
      });

      it(`is no layer with keys for ${command}, if it has only the outline of an empty one`, async () => {
        await cluster.client().set('/prod/.raftline-outline', '{}');
        const { status, err } = await cluster.run(command, '/prod/', ...flags);
        expect(status).to.equal(1);
        expect(err).to.include('no key has this prefix');
      });
    }

    slow.it('makes render --watch wait, and later keep its file', async () => {
      const [client, out] = [cluster.client(), cluster.path('app.yaml')];
      const program = cluster.launch('render', '/common/', '/prod/', '--out', out, '--watch');
      const hasContent = (text: string) =>
        eventually(text, () => existsSync(out) && readFileSync(out, 'utf8') === text);
      await eventually('it names the layer', () => program.errors.includes('"/prod/" is missing'));
      await cluster.stop('n1');
      await advance(20_000);
      await cluster.node('n1').start();
      expect(existsSync(out), 'the file exists').to.equal(false);
      await client.set('/prod/host', 'prod');
      await hasContent('host: prod\n');

      const earlierErrors = program.errors.length;
      await client.remove('/prod/host');
      await advance(5_000);
      expect(readFileSync(out, 'utf8')).to.equal('host: prod\n');
      expect(program.errors.slice(earlierErrors))
        .to.include('keeps its values')
        .and.not.include('unreachable');
      await client.set('/prod/host', 'new');
      await hasContent('host: new\n');
    });
  }),
);
