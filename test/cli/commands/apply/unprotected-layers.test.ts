import { expect } from 'chai';
import { createBackend } from '../../../../cli/console/backend.ts';
import type { Client } from '../../../../client/client.ts';
import { logIn } from '../../../shared/features.ts';
import { long, slow } from '../../../shared/long.ts';
import { failureOf } from '../../../shared/scripted-server.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { callerOf } from '../../console/console-requests.ts';
import { Repository } from './repository.ts';

const REFUSAL = 'the manifest of "/common/" encrypts';
const PROVENANCE = '/.raftline-apply/common/record.from';

describe(
  'a layer whose manifest has patterns, but no recipients for it',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const repo = new Repository(cluster);
    let client: Client;

    beforeEach(async () => {
      repo.replace('raftline.yaml', "'*password'", "'*password', licence");
      await repo.apply();
      client = cluster.client();
    });

    async function expectRefusal(args: readonly string[], input = ''): Promise<void> {
      const { rev } = await client.ping();
      const { status, out, err } = await cluster.launch(...args).finish(input);
      expect(err).to.include(REFUSAL);
      expect(out + err).not.to.include('hunter2');
      expect({ status, rev: (await client.ping()).rev }).to.deep.equal({ status: 2, rev });
    }

    slow.it('has them in its record, and not in its policy', async () => {
      const patternsOf = async (key: string) => JSON.parse((await client.get(key)).value ?? '{}').encrypt;
      expect({
        record: await patternsOf(PROVENANCE),
        policy: (await client.policies()).find(({ prefix }) => prefix === '/common/')?.encrypt,
        withRecipients: await patternsOf('/.raftline-apply/prod/record.from'),
      }).to.deep.equal({ record: ['*password', 'licence'], policy: undefined, withRecipients: undefined });
    });

    slow.it('refuses plain text at such a path from set and txn', async () => {
      await expectRefusal(['set', '/common/db/password', 'hunter2']);
      await expectRefusal(['set', '/common/licence', 'hunter2']);
      await expectRefusal(['set', '/common/users', '[{"password":"hunter2"}]']);
      await expectRefusal(['txn', '{"then":[{"op":"set","key":"/common/licence","value":"hunter2"}]}']);
    });

    long.it('refuses it from import, even late in bulk data', async () => {
      await expectRefusal(['import', '--format=yaml', '--prefix=/common/'], 'db: { password: hunter2 }');
      // The check of a schema would read all batches first.
      for (const { prefix } of await client.policies()) await client.setPolicy(prefix, { schema: null });
      const line = (key: string) => `${JSON.stringify({ key, value: 'hunter2'.repeat(60_000) })}\n`;
      const bulk = Array.from({ length: 42 }, (_, index) => line(`/bulk/${index}`));
      await expectRefusal(['import'], bulk.join('') + line('/common/licence'));
    });

    long.it('refuses it from edit, promote and move', async () => {
      cluster.env.VISUAL = `sh ${cluster.write('editor.sh', 'echo "licence: hunter2" >> "$1"')}`;
      await expectRefusal(['edit', '/common/licence']);
      await expectRefusal(['edit', '/common/', '--format=yaml']);
      await client.set('/other/licence', 'hunter2');
      await expectRefusal(['promote', '/other/', '/common/', '--yes', '--include-encrypted']);
      await expectRefusal(['move', '/other/licence', '/common/licence']);
    });

    slow.it('refuses it from a rollback, until that excludes the key', async () => {
      const { rev } = await client.set('/common/licence', 'hunter2');
      await client.remove('/common/licence');
      await client.set('/common/size', '7');
      const rollback = ['rollback', '/common/', `--rev=${rev}`];
      await expectRefusal(rollback);
      expect((await cluster.run(...rollback)).err).to.include('--exclude');
      expect((await cluster.run(...rollback, '--exclude=licence')).out).to.include('/common/: 1 key');
    });

    slow.it('refuses it from the console', async () => {
      const call = callerOf(createBackend(() => client));
      const request = { key: '/common/licence', value: 'hunter2', mod: 0 };
      expect((await call('review', { ...request, reveal: false })).rejections.join()).to.include(REFUSAL);
      const { message } = await failureOf(call('save', { ...request, keepLease: false, message: '' }));
      expect(message).to.include(REFUSAL);
    });

    slow.it('accepts other paths, a blank, and a secret that is stored already', async () => {
      await client.set('/common/users', '[{"name":"ann","password":"stored"}]');
      for (const [key, value] of Object.entries({
        '/common/size': '5',
        '/common/licence': '',
        '/common/users': '[{"name":"bob","password":"stored"}]',
        '/prod/licence': 'hunter2',
        '/other/licence': 'hunter2',
      }))
        expect(await cluster.run('set', key, value), key).to.include({ status: 0 });
    });

    slow.it('follows the patterns of the last run', async () => {
      repo.write({
        'raftline.yaml': 'layers:\n  /common/: { file: common.yaml, partial: true, schema: schema.json }\n',
      });
      expect(await repo.apply()).to.include('which is recorded');
      expect(await cluster.run('set', '/common/licence', 'MIT')).to.include({ status: 0 });
    });

    long.it('does not stop a user who may not read its record', async () => {
      await logIn(cluster, { write: ['/common/'] });
      expect(await cluster.run('set', '/common/licence', 'MIT')).to.include({ status: 0 });
    });
  }),
);
