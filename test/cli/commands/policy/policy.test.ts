import { expect } from 'chai';
import { type Client, connect } from '../../../../client/client.ts';
import { RECIPIENT } from '../../../../sim/generator/secrets.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

const OTHER_RECIPIENT = 'age18c37s9sq89v55vuffajkfcd3xj9m67sq3r2zcjktw0h2a4vuqzwsfh4ujx';

describe(
  'raftline policy',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let admin: Client;

    beforeEach(() => {
      admin = cluster.client();
    });

    async function run(name: string, ...args: string[]): Promise<string> {
      const { status, out, err } = await cluster.run(name, ...args);
      expect(status, err).to.equal(0);
      return out;
    }

    it('policy set --encrypt names the keys that are still plain, and other changes keep the encryption', async () => {
      await admin.set('/app/db/password', 'hunter2');
      const recipients = ['--recipient', RECIPIENT, '--recipient', OTHER_RECIPIENT];
      const set = await cluster.run('policy', 'set', '/app', '--encrypt', '*/password', ...recipients);
      expect(set).to.include({ status: 0, out: 'the policy of /app/ is set\n' });
      expect(set.err)
        .to.include('/app/db/password is still plain text')
        .and.include('backups')
        .and.not.include('hunter2');
      await run('policy', 'set', '/app', '--keep-versions', '5', '--pinned', 'url');
      expect(await admin.policies()).to.deep.equal([
        {
          prefix: '/app/',
          keepVersions: 5,
          encrypt: ['*/password'],
          recipients: [RECIPIENT, OTHER_RECIPIENT],
          pinned: ['url'],
        },
      ]);
      const list = await cluster.run('policy', 'list');
      expect(list.out).to.equal('/app/\t5\t\t\n');
      expect(list.err).to.include('has --encrypt */password');
      expect((await cluster.run('policy', 'remove', '/app')).err).to.include(
        'no longer encrypts "*/password"',
      );
    });

    it('policy set rejects a secret key as a recipient, and does not print it', async () => {
      const { status, err } = await cluster.run(
        'policy',
        'set',
        '/app',
        '--recipient',
        'AGE-SECRET-KEY-1QQQ',
      );
      expect(status).to.equal(2);
      expect(err).to.include('is a secret key').and.not.include('1QQQ');
    });

    it('policy set keeps the settings that it is not given, and none removes one', async () => {
      await run('policy', 'set', '/app', '--keep-versions', '50');
      await run('policy', 'set', '/app/', '--sensitive', 'db/password', '--sensitive', 'tls/*');
      expect(await run('policy', 'list')).to.equal('/app/\t50\tdb/password,tls/*\t\n');
      await run('policy', 'set', '/app/', '--sensitive', 'none');
      expect(await admin.policies()).to.deep.equal([{ prefix: '/app/', keepVersions: 50 }]);
      await run('policy', 'remove', '/app');
      expect(await run('policy', 'list')).to.equal('');
    });

    it('--keep-leased and --skip-leased are both stored, so that a longer prefix can decide', async () => {
      await run('policy', 'set', '/app/', '--keep-versions', '5', '--keep-leased');
      await run('policy', 'set', '/app/locks/', '--skip-leased');
      expect((await admin.policies()).map(({ keepLeased }) => keepLeased)).to.deep.equal([true, false]);
      expect(await run('policy', 'list')).to.equal('/app/\t5,leased\t\t\n/app/locks/\t\t\t\n');
    });

    it('a change of policy says on standard error if it discards versions', async () => {
      const noteOf = async (...args: string[]) => (await cluster.run('policy', ...args)).err;
      await admin.setPolicy('/app/', { keepVersions: 5 });
      await admin.setPolicy('/app/db/', { keepVersions: 3 });
      expect(await noteOf('remove', '/app/db/'), 'the outer policy keeps them').to.equal('');
      expect(await noteOf('set', '/app/', '--keep-versions', '2')).to.include('all but the last 2 versions');
      expect(await noteOf('remove', '/app/')).to.include('under /app/ are discarded (up to 2 of each key)');
    });

    slow.it(
      'policy purge says where the values remain, and its advice removes them from the history',
      async () => {
        await admin.setPolicy('/app/', { keepVersions: 5 });
        for (const value of ['leaked', 'new']) await admin.set('/app/token', value);
        const { out, err } = await cluster.run('policy', 'purge', '/app/token');
        expect(out).to.equal('2 kept versions discarded\n');
        expect(err).to.include('"compact" request').and.include('backups');
        expect(await run('history', '/app/token')).to.include('leaked');
        await admin.request('compact', { rev: (await admin.get('/app/token')).rev });
        expect((await cluster.run('history', '/app/token')).out).to.equal('');
      },
    );

    it('a wrong invocation is rejected with its cause', async () => {
      for (const [args, message] of [
        [['set', '/app/'], 'give at least one of'],
        [['set', '--keep-versions', '1'], 'missing argument PREFIX'],
        [['set', '/app/', '--keep-versions', '0'], 'from 1 to 1000, or none'],
        [['set', '/app/', '--sensitive', ''], 'sensitive'],
        [['set', '/app', '--sensitive', '/app/db/password'], 'write db/password instead'],
        [['remove', '/app/', '--keep-versions', '1'], 'applies only to policy set'],
        [['remove', '/app/'], 'there is no policy'],
      ] as const) {
        const { status, err } = await cluster.run('policy', ...args);
        expect(status, err).to.not.equal(0);
        expect(err).to.include(message);
      }
    });

    it('in a namespace, policies are relative to it, and an enclosing one has a base', async () => {
      const app = admin.namespace('/team/app/');
      await app.setPolicy('db/', { keepVersions: 2 });
      await admin.setPolicy('/team/', { sensitive: ['*/password'] });
      await admin.setPolicy('/team/other/', { keepVersions: 1 });
      expect(await app.policies()).to.deep.equal([
        { prefix: '/', base: 'app/', sensitive: ['*/password'] },
        { prefix: '/db/', keepVersions: 2 },
      ]);
      await app.removePolicy('/db/');
      expect(await admin.policies()).to.have.length(2);
    });

    slow.it('every writing command records its message, and a lone -m is a value', async () => {
      await run('set', '/m/a', '1', '-m', 'set it');
      await run('add', '/m/a', '--message', 'add to it');
      await run('txn', '{"then":[{"op":"set","key":"/m/a","value":"3"}]}', '-m', 'txn');
      await run('import', cluster.write('m.json', '{"a":4}'), '--prefix', '/m/', '-m', 'import');
      await run('move', '/m/a', '/m/b', '-m', 'move');
      await run('set', '/m/a', '-m');
      await run('remove', '-m', 'remove', '/m/a');
      const { events } = await admin.history('/m/a');
      const messages = events.map(({ message }) => message);
      expect(messages).to.deep.equal(['set it', 'add to it', 'txn', 'import', 'move', undefined, 'remove']);
      expect(events.at(-1)?.prev?.value).to.equal('-m');
      expect(await run('history', '/m/a', '--who')).to.include('\tset it\n');
      expect(await run('history', '/m/a')).to.not.include('set it');
      expect(await run('changes', '/m/')).to.include('\tadd to it\n');
    });
  }),
);

long.describe('policies with grpc-js', () => {
  const cluster = TestCluster.forEachTest({ nodes: 1, transport: 'grpc' });

  it('policies and messages work over gRPC', async () => {
    const client = connect(`grpc://${cluster.address('n1')}`);
    try {
      await client.setPolicy('', { keepVersions: 3, sensitive: ['x'] });
      await client.setPolicy('', { sensitive: [] });
      expect(await client.policies()).to.deep.equal([{ prefix: '', keepVersions: 3 }]);
      await client.set('/g', '1', { message: 'set', ttl: 600 });
      await client.transaction(tx => tx.remove('/g'), { message: 'transaction' });
      const { events } = await client.history('/g');
      expect(events.map(({ message }) => message)).to.deep.equal(['set', 'transaction']);
    } finally {
      await client.close();
    }
  });
});
