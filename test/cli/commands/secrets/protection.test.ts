import { expect } from 'chai';
import { createBackend } from '../../../../cli/console/backend.ts';
import { generateKeyPair } from '../../../../client/age/age.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'the protection of a stored secret',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let policy: { encrypt: string[]; sensitive: string[]; recipients: string[] };

    beforeEach(async () => {
      const { recipient } = await generateKeyPair();
      policy = { encrypt: ['*password', '*pin'], sensitive: ['*key'], recipients: [recipient] };
      await cluster.client().setPolicy('/p/', policy);
      await cluster.client().set('/p/db/password', 'hunter2');
      await cluster.client().set('/p/db/users', '[{"key":"s3cret"}]');
    });

    async function expectRefusal(secret: string, wayOn: string, ...args: string[]) {
      const { rev } = await cluster.client().ping();
      const { status, err } = await cluster.run(...args);
      expect(err).to.include(`the secret "${secret}"`).and.include(wayOn);
      expect({ status, rev: (await cluster.client().ping()).rev }).to.deep.equal({ status: 2, rev });
    }

    for (const [loss, secret, differences] of [
      ['is not masked', '/p/db/users/0/key', async () => ({ sensitive: ['other'] })],
      ['is only masked', '/p/db/password', async () => ({ encrypt: ['other'], sensitive: ['*'] })],
      [
        'has other recipients',
        '/p/db/password',
        async () => ({ recipients: [(await generateKeyPair()).recipient] }),
      ],
    ] as const)
      slow.it(`move refuses a place where the secret ${loss}, until that has the same policy`, async () => {
        await cluster.client().setPolicy('/q/', { ...policy, ...(await differences()) });
        await expectRefusal(secret, 'the same policy', 'move', '/p/db/', '/q/db/');
        await cluster.client().setPolicy('/q/', policy);
        expect(await cluster.run('move', '/p/db/', '/q/db/')).to.include({ status: 0, err: '' });
      });

    slow.it('move renames a secret only to a name that a pattern matches', async () => {
      await expectRefusal('/p/db/password', 'the same policy', 'move', '/p/db/password', '/p/db/pass');
      expect(await cluster.run('move', '/p/db/password', '/p/db/pin')).to.include({ status: 0, err: '' });
    });

    for (const [flag, secret] of [
      ['--encrypt', '/p/db/password'],
      ['--sensitive', '/p/db/users/0/key'],
    ] as const) {
      slow.it(`policy set needs --yes for a list of ${flag} that misses a stored secret`, async () => {
        const args = ['policy', 'set', '/p/', flag, '*_TOKEN'];
        await expectRefusal(secret, '--yes', ...args);
        expect(await cluster.run(...args, '--yes')).to.include({ status: 0 });
      });

      slow.it(`policy set accepts other patterns of ${flag} that cover the secrets, and none`, async () => {
        for (const list of ['db/password,db/users', 'none'])
          expect(await cluster.run('policy', 'set', '/p/', flag, list), list).to.include({ status: 0 });
      });
    }

    slow.it('policy set finds a secret in a JSON object above its prefix', async () => {
      await cluster.client().setPolicy('/app/', { sensitive: ['key'] });
      await cluster.client().set('/app', '{"key":"s3cret"}');
      await expectRefusal('/app/key', '--yes', 'policy', 'set', '/app/', '--sensitive', 'other');
    });

    slow.it('the console rejects a list that misses a stored secret, even an emptied one', async () => {
      const backend = createBackend(() => cluster.client());
      const [{ etag = '' } = {}] = (await backend.session({})).policies;
      const edit = { prefix: '/p/', etag, keepVersions: '', sensitive: '*_TOKEN', schema: '' };
      expect((await backend.reviewPolicy(edit)).rejections.join()).to.include('"/p/db/users/0/key"');
      expect(await backend.savePolicy(edit).catch(String)).to.include('"/p/db/users/0/key"');
      expect(await backend.savePolicy({ ...edit, sensitive: '' }).catch(String)).to.include('--yes');
      expect((await cluster.client().policies())[0]).to.deep.include({ sensitive: ['*key'] });
    });
  }),
);
