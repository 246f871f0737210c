import { once } from 'node:events';
import type { AddressInfo, Server } from 'node:net';
import { expect } from 'chai';
import { connect } from '../../client/client.ts';
import { createKvServer } from '../../stages/0-kv/server.ts';
import { slow } from '../shared/long.ts';
import { runInProcess } from '../shared/program.ts';
import { TestCluster } from '../shared/test-cluster.ts';

describe('the command line at stage 0, which has neither transactions nor a feature level', () => {
  const cluster = TestCluster.forEachTest();
  let server: Server;

  beforeEach(async () => {
    await cluster.start('n1', { stage: 0 });
    server = createKvServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
  });
  afterEach(() => new Promise(resolve => server.close(resolve)));

  for (const [name, addressOf] of Object.entries({
    'the production node': () => cluster.address('n1'),
    'the server of the lesson': () => `127.0.0.1:${(server.address() as AddressInfo).port}`,
  })) {
    slow.it(`${name} takes an import of 200 keys, and its dry run writes nothing`, async () => {
      const lines = Array.from({ length: 200 }, (_, index) => `k${index}: v${index}\n`);
      const file = cluster.write('keys.yaml', lines.join(''));
      const importing = ['import', file, '--prefix', '/app/', '--address', addressOf()];
      await using client = connect(addressOf());

      const dryRun = await runInProcess([...importing, '--dry-run']);
      expect(dryRun.out, dryRun.err).to.include('/app/k199');
      expect(await client.get('/app/k199')).to.include({ rev: 0, value: null });

      const imported = await runInProcess(importing);
      expect(imported.status, imported.err).to.equal(0);
      expect(await client.get('/app/k199')).to.include({ value: 'v199' });
    });

    slow.it(`${name} takes a second import of a file, which replaces its outline`, async () => {
      const importing = async (text: string, ...options: readonly string[]) => {
        const file = cluster.write('app.yaml', text);
        const target = ['--prefix', '/app/', '--address', addressOf()];
        const { status, err } = await runInProcess(['import', file, ...target, ...options]);
        expect(status, err).to.equal(0);
      };
      await using client = connect(addressOf());

      await importing('port: 80\nhost: a\n');
      await importing('port: 81\nhost: a\ndebug: true\n');
      expect(await client.get('/app/port')).to.include({ value: '81' });
      await importing('port: 82\n', '--prune', '--yes');
      expect(await client.get('/app/port')).to.include({ value: '82' });
      expect(await client.get('/app/host')).to.include({ value: null });
    });
  }
});
