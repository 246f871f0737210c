import { expect } from 'chai';
import { describeUnprotected } from '../../../cli/review/lost-protection.ts';
import type { Policy } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe('the protection that a copy loses', () => {
  const flagsOf = async (source: Policy[], target: Policy[]) =>
    (
      await describeUnprotected({ prefix: '/a/', policies: source }, { prefix: '/b/', policies: target })
    )?.match(/--[\w-]+/g);

  it('each setting of a policy at, above or below the source is looked for in the target', async () => {
    const settings = { schema: '{}', sensitive: ['*password'], keepVersions: 2 };
    for (const prefix of ['/', '/a/', '/a/db/'])
      expect(await flagsOf([{ prefix, ...settings }], [])).to.deep.equal([
        '--schema',
        '--sensitive',
        '--keep-versions',
      ]);
    expect(await flagsOf([{ prefix: '/a/db/', ...settings }], [{ prefix: '/b/', ...settings }])).to.equal(
      undefined,
    );
    expect(await flagsOf([{ prefix: '/other/', ...settings }], [])).to.equal(undefined);
  });

  it('a pattern that names the old place does not protect the new one', async () => {
    const policies = [{ prefix: '/', sensitive: ['a/password'], keepVersions: 2 }];
    expect(await flagsOf(policies, policies)).to.deep.equal(['--sensitive']);
  });
});

describe(
  'a copy of a prefix with a policy',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    long.it('promote warns only if it copies a secret to a place without a mask', async () => {
      const client = cluster.client();
      await client.setPolicy('/a/', { sensitive: ['password'], keepVersions: 2 });
      await client.set('/a/size', '1');
      expect((await cluster.run('promote', '/a/', '/b/', '--dry-run')).err).not.to.include('warning');
      await client.set('/a/password', 'secret');
      expect((await cluster.run('promote', '/a/', '/b/', '--dry-run', '--include-encrypted')).err).to.include(
        'under /b/, sensitive values are not masked',
      );
    });

    it('policy set names the patterns that no longer mask anything', async () => {
      await cluster.client().setPolicy('/a/', { sensitive: ['db/password', 'key'] });
      const { err } = await cluster.run('policy', 'set', '/a/', '--sensitive', 'db.password,key');
      expect(err).to.include('the policy no longer masks "db/password"\n');
    });

    long.it('a mirror warns that the copy has none', async () => {
      const client = cluster.client();
      await client.setPolicy('/a/', { sensitive: ['password'] });
      await client.set('/a/password', 'secret');
      const mirror = cluster.launch('mirror', '/a/', '--to', cluster.address('n1'), '--as', '/b/');
      await eventually('the mirror warns', () =>
        mirror.errors.includes('under /b/, sensitive values are not masked'),
      );
      expect((await client.get('/b/password')).value).to.equal('secret');
      await mirror.terminate();
    });
  }),
);
