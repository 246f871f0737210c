import { expect } from 'chai';
import { generateKeyPair } from '../../../../client/age/age.ts';
import type { Client } from '../../../../client/client.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

slow.describe(
  'a secret in export --as',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;
    let identities: Record<'staging' | 'live', string>;

    async function run(...args: string[]): Promise<string> {
      const { status, out, err } = await cluster.run(...args);
      expect(status, err).to.equal(0);
      return out;
    }

    const copy = async (from: string, to: string, ...flags: string[]) =>
      run('import', cluster.write('copy.ndjson', await run('export', from, '--as', to, ...flags)));
    const passwordOf = (prefix: string, identity: string) =>
      run('get', `${prefix}password`, '--identity', identity);

    async function refusalOf(from: string, to: string, ...flags: string[]): Promise<string> {
      const { status, out, err } = await cluster.run('export', from, '--as', to, ...flags);
      expect({ status, out }, err).to.deep.equal({ status: 2, out: '' });
      return err;
    }

    beforeEach(async () => {
      client = cluster.client();
      const [staging, live] = [await generateKeyPair(), await generateKeyPair()];
      identities = {
        staging: cluster.write('staging.key', staging.secretKey),
        live: cluster.write('live.key', live.secretKey),
      };
      for (const [name, { recipient }] of Object.entries({ staging, trial: staging, live })) {
        await client.setPolicy(`/${name}/`, { encrypt: ['*password'], recipients: [recipient] });
        await client.set(`/${name}/host`, name);
        await client.set(`/${name}/password`, `of ${name}`);
      }
    });

    it('is refused for other recipients before any key is printed, and --identity copies it', async () => {
      expect(await refusalOf('/staging/', '/live/'))
        .to.include('"/staging/password" does not have the recipients of "/live/password"')
        .and.include('add --identity');
      await copy('/staging/', '/live/', '--identity', identities.staging);
      expect(await passwordOf('/live/', identities.live)).to.equal('of staging\n');
    });

    it('is refused as a member of a JSON value, and from the past or a backup', async () => {
      const { rev } = await client.set('/staging/db/main', '{"user":"app","password":"hunter2"}');
      const backup = cluster.path('backup.ndjson');
      await run('backup', backup);
      for (const flags of [[], [`--rev=${rev}`], [`--from=${backup}`]])
        expect(await refusalOf('/staging/db/', '/live/db/', ...flags)).to.include('"/live/db/main/password"');
    });

    it('passes within the same recipients, and so do plain keys for others', async () => {
      await copy('/staging/', '/trial/');
      await client.set('/staging/db/pool', '5');
      await copy('/staging/db/', '/live/db/');
      expect({
        password: await passwordOf('/trial/', identities.staging),
        pool: await run('get', '/live/db/pool'),
      }).to.deep.equal({ password: 'of staging\n', pool: '5\n' });
    });

    it('passes for a prefix without recipients, unless it would replace another secret', async () => {
      await copy('/live/', '/copy/');
      await copy('/live/', '/copy/');
      await copy('/copy/', '/live/');
      await client.setPolicy('/dev/', { sensitive: ['password'] });
      await client.set('/dev/password', 'plain');
      for (const to of ['/copy/', '/dev/'])
        expect(await refusalOf('/staging/', to)).to.include(`would replace the secret in "${to}password"`);
    });
  }),
);
