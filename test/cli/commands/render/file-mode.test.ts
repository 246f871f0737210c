import { rmSync, statSync } from 'node:fs';
import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'the mode of a new file of render',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let previousUmask: number;
    before(() => {
      previousUmask = process.umask(0o022);
    });
    after(() => process.umask(previousUmask));
    beforeEach(async function () {
      if (process.platform === 'win32') skip(this, 'Windows has no file modes');
      const client = cluster.client();
      await client.setPolicy('/common/', { sensitive: ['*password'] });
      for (const key of ['/common/host', '/prod/password', '/db/host']) await client.set(key, 'x');
      await client.set('/common/password', '');
      await client.set('/common/db', '{"password":"x"}');
    });

    async function modeOf(...args: string[]): Promise<string> {
      const out = cluster.path('out.json');
      rmSync(out, { force: true });
      const { status, err } = await cluster.run('render', ...args, '--out', out);
      expect(status, err).to.equal(0);
      return (statSync(out).mode & 0o777).toString(8);
    }

    const templateOf = (key: string) => cluster.write('template', `{{ "${key}" | key }}`);

    slow.it(
      'is 600 with a sensitive value, member or override, and otherwise follows the umask',
      async () => {
        const member = await modeOf('/common/');
        await cluster.client().remove('/common/db');
        const modes = {
          member,
          override: await modeOf('/common/', '/prod/'),
          empty: await modeOf('/common/'),
        };
        expect(modes).to.deep.equal({ member: '600', override: '600', empty: '644' });
      },
    );

    slow.it('is the same from a cache file, for layers and for a template', async () => {
      const cache = (name: string) => ['--cache-file', cluster.path(name), '--timeout', '200'];
      const readModes = async () => ({
        layers: await modeOf('/common/', ...cache('a')),
        plainLayers: await modeOf('/db/', ...cache('b')),
        template: await modeOf(templateOf('/common/db'), ...cache('c')),
        plainTemplate: await modeOf(templateOf('/common/host'), ...cache('d')),
      });
      const expected = { layers: '600', plainLayers: '644', template: '600', plainTemplate: '644' };
      expect(await readModes(), 'from the cluster').to.deep.equal(expected);
      await cluster.run('env', '/prod/', ...cache('e'));
      cluster.node('n1').kill();
      expect(await readModes(), 'from the files').to.deep.equal(expected);
      expect(await modeOf('/prod/', ...cache('e')), 'from a file without the patterns').to.equal('600');
    });
  }),
);
