import { rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect } from 'chai';
import { generateKeyPair } from '../../../../client/age/age.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'a key that an encrypted pattern misses by case or by a dot',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let rev: number;

    beforeEach(async () => {
      const recipients = [(await generateKeyPair()).recipient];
      ({ rev } = await cluster
        .client()
        .setPolicy('/p/', { encrypt: ['*password', 'api.token'], recipients }));
    });

    const importText = (name: string, text: string) =>
      cluster.run('import', cluster.write(name, text), '--prefix=/p/');

    async function expectRefusal({ status, err }: { status: unknown; err: string }, key: string) {
      expect(err).to.include(`"${key}" would not be protected`).and.not.include('hunter2');
      expect({ status, rev: (await cluster.client().ping()).rev }).to.deep.equal({ status: 2, rev });
    }

    for (const [name, text, key] of [
      ['app.env', 'HOST=pg\nDB_PASSWORD=hunter2', '/p/DB_PASSWORD'],
      ['app.yaml', 'api: {token: hunter2}', '/p/api/token'],
      ['list.yaml', 'users: [{rootPassword: hunter2}]', '/p/users/0/rootPassword'],
      ['consul.json', `[{"key":"PASSWORD","flags":0,"value":"${btoa('hunter2')}"}]`, '/p/PASSWORD'],
    ] as const)
      slow.it(`is refused in an import of ${name}`, async () => {
        await expectRefusal(await importText(name, text), key);
      });

    long.it('is refused before the first batch of bulk data is written', async () => {
      const value = btoa('x'.repeat(900_000));
      const items = Array.from({ length: 20 }, (_, index) => ({ key: `${index}`, flags: 0, value }));
      items.push({ key: 'PASSWORD', flags: 0, value: btoa('hunter2') });
      await expectRefusal(await importText('consul.json', JSON.stringify(items)), '/p/PASSWORD');
    });

    slow.it('is refused by edit, as a key and in a document', async () => {
      for (const [text, ...args] of [
        ['hunter2', '/p/DB_PASSWORD'],
        ['DB_PASSWORD: hunter2', '/p/', '--format=yaml'],
      ] as const) {
        cluster.env.VISUAL = `cp ${cluster.write('saved', text)}`;
        const result = await cluster.run('edit', ...args);
        const [, file] = /saved in (\S+)/.exec(result.err) ?? [];
        if (file !== undefined) rmSync(dirname(file), { recursive: true });
        await expectRefusal(result, '/p/DB_PASSWORD');
      }
    });

    slow.it('can be created by set --yes, and then be imported', async () => {
      expect(await cluster.run('set', '/p/DB_PASSWORD', 'demo', '--yes')).to.include({ status: 0 });
      expect(await importText('app.env', 'DB_PASSWORD=example')).to.include({ status: 0 });
    });

    slow.it('can be imported if it is blank or a switch, or from the JSON lines of an export', async () => {
      expect(await importText('app.env', 'A_PASSWORD=\nUSE_PASSWORD=true')).to.include({ status: 0 });
      expect(await importText('keys.ndjson', '{"key":"B_PASSWORD","value":"x"}')).to.include({ status: 0 });
    });
  }),
);
