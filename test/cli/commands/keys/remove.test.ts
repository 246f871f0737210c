import { expect } from 'chai';
import { logIn } from '../../../shared/features.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'remove --prefix',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    async function store(...keys: string[]): Promise<void> {
      const client = cluster.client();
      for (const key of keys) await client.set(key, '{}');
    }

    const storedKeys = async () => (await cluster.run('list')).out.split('\n').slice(0, -1);

    for (const [key, name] of [
      ['/tenants/10/plan', '/tenants/10/'],
      ['/tenants/1-old', '/tenants/1-old'],
      ['/tenants/11/.raftline-outline', '/tenants/11/'],
    ] as const)
      it(`refuses a name that also matches ${key}, even with --yes`, async () => {
        await store('/tenants/1', '/tenants/1/a', '/tenants/1/b', '/tenants/1/c', key);
        const { status, err } = await cluster.run('remove', '/tenants/1', '--prefix', '--yes');
        expect(err).to.include(`/tenants/1 also matches ${name},`);
        expect(status).to.equal(2);
        expect(await storedKeys()).to.have.length(5);
      });

    it('names a prefix for one name, and a transaction for every match', async () => {
      await store('/tenants/1/plan', '/tenants/10/plan', '/tenants/2/plan');
      const { err } = await cluster.run('remove', '/tenants/1', '--prefix');
      const [, prefix = '', txn = ''] = /as in (\S+), or .* txn '(.*)'/.exec(err) ?? [];
      await cluster.run('remove', prefix, '--prefix');
      expect(await storedKeys()).to.deep.equal(['/tenants/10/plan', '/tenants/2/plan']);
      await cluster.run('txn', txn);
      expect(await storedKeys()).to.deep.equal(['/tenants/2/plan']);
    });

    slow.it('reports a missing permission as that of the removal', async () => {
      await logIn(cluster, { write: ['/app/'] });
      const { status, out } = await cluster.run('remove', '/tenants/1', '--prefix', '--json');
      expect(out).to.include('"right":"write"');
      expect(status).to.equal(4);
    });

    slow.it('prints a failure of its check with --json, as set and txn do', async () => {
      await logIn(cluster, { write: ['/app/'] });
      Object.assign(cluster.env, { RAFTLINE_USER: '', RAFTLINE_PASSWORD: '' });
      for (const args of [
        ['remove', '/app/1', '--prefix'],
        ['set', '/app/1', '-'],
        ['txn', '{"then":[{"op":"set","key":"/app/1","value":""}]}'],
      ]) {
        const { out } = await cluster.launch(...args, '--json').finish('line\n');
        expect(out, args[0]).to.include('"code":"UNAUTHENTICATED"');
      }
    });

    it('removes a name that matches no longer one, and all that follows a separator', async () => {
      await store('/log/2026-01', '/log/2026-02/a', '/tenants/1', '/tenants/1/plan', '/tenants/2');
      for (const prefix of ['/tenants/1', '/log/2026-'])
        expect(await cluster.run('remove', prefix, '--prefix')).to.include({ out: '2 keys removed\n' });
    });
  }),
);
