import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { logIn } from '../../shared/features.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'editing a key with a lease',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let admin: Client;

    beforeEach(async () => {
      admin = await logIn(cluster, { write: ['/app/'] });
      cluster.env.VISUAL = `sh ${cluster.write('editor.sh', 'echo edited > "$1"')}`;
    });

    it('edit detaches a key from the lease of another user, and warns that it will not expire', async () => {
      const { lease } = await admin.grant(3_600);
      await admin.set('/app/a', 'original', { lease });
      const { status, err } = await cluster.run('edit', '/app/a');
      expect(status, err).to.equal(0);
      expect(err).to.include(`detached from lease ${lease}`);
      const entry = await admin.get('/app/a');
      expect([entry.value, entry.lease]).to.deep.equal(['edited', undefined]);
    });

    it('edit --keep-lease keeps a lease of the same user', async () => {
      await cluster.run('set', '/app/b', 'original', '--ttl', '3600');
      const { lease } = await admin.get('/app/b');
      expect(lease).to.be.a('number');
      expect(await cluster.run('edit', '/app/b', '--keep-lease')).to.include({ status: 0, err: '' });
      expect(await admin.get('/app/b')).to.include({ value: 'edited', lease });
    });
  }),
);
