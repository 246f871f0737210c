import { expect } from 'chai';
import type { Client } from '../../../../client/client.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { runInProcess } from '../../../shared/program.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'set in a document',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;
    beforeEach(() => {
      client = cluster.client();
    });

    async function store(texts: Readonly<Record<string, string>>): Promise<void> {
      for (const [key, value] of Object.entries(texts)) await client.set(key, value);
    }

    async function expectRefusal(key: string, value: string, advice: string): Promise<void> {
      const before = await client.get(key);
      const { status, err } = await cluster.run('set', key, value);
      expect({ status, rev: (await client.get(key)).rev }, `${key} ${value}`).to.deep.equal({
        status: 2,
        rev: before.rev,
      });
      expect(err).to.include(advice);
    }

    async function expectWrite(key: string, value: string): Promise<void> {
      expect(await cluster.run('set', key, value), `${key} ${value}`).to.include({ status: 0, err: '' });
      expect(await client.get(key)).to.include({ value });
    }

    it('refuses to make a text of what an outline lists as a boolean', async () => {
      await store({
        '/app/.raftline-outline': '{"debug":"boolean","a/b":"boolean","old":"yaml"}',
        '/app/debug': 'true',
        '/app/a/b': 'true',
        '/app/old': 'True',
      });
      for (const [name, value] of [
        ['debug', 'False'],
        ['debug', 'off'],
        ['a/b', 'NO'],
        ['old', 'no'],
      ] as const)
        await expectRefusal(`/app/${name}`, value, 'write true or false');
      await expectWrite('/app/debug', 'false');
      await expectWrite('/app/old', 'False');
    });

    it('writes such a word to a string, and where no outline has the type', async () => {
      await store({
        '/app/.raftline-outline': '{"country":"string"}',
        '/app/country': 'SE',
        '/plain/debug': 'true',
      });
      await expectWrite('/app/country', 'NO');
      await expectWrite('/plain/debug', 'False');
    });

    it('refuses to add a dotted spelling of a nested key, but changes one that exists', async () => {
      await store({ '/app/db/url': 'a' });
      await expectRefusal('/app/db.url', 'b', '"/app/db/url"; set that key');
      await expectWrite('/app/db.user', 'b');
      await store({ '/app/db.url': 'b' });
      const { status, err } = await cluster.run('set', '/app/db.url', 'c');
      expect(status).to.equal(0);
      expect(err).to.include('is another spelling');
    });

    it('refuses to add a nested spelling of a dotted name, with or without an outline', async () => {
      const file = cluster.write('app.yaml', 'spring.datasource.url: a\nlevel:\n  com.shop: INFO\n');
      await cluster.run('import', file, '--prefix', '/app/');
      await expectRefusal('/app/spring/datasource/url', 'b', '"/app/spring.datasource.url"; set that key');
      await expectRefusal('/app/level/com/shop', 'DEBUG', '"/app/level/com.shop"; set that key');
      await expectWrite('/app/level/com.shop', 'DEBUG');
      await store({ '/hosts/example.com': 'a' });
      await expectRefusal('/hosts/example/com', 'b', '"/hosts/example.com"; set that key');
    });

    it('refuses a new key below an imported value or a JSON object, beside an outline', async () => {
      await store({
        '/app/.raftline-outline': '{"log":"string"}',
        '/app/log': 'INFO',
        '/app/db': '{"host":"pg"}',
      });
      await expectRefusal('/app/log/db', 'DEBUG', 'hidden by the value of "/app/log"');
      await expectRefusal('/app/db/pool/max', '5', 'hidden by the value of "/app/db"');
    });

    it('refuses a new key below a JSON object only once the prefix has a policy', async () => {
      await store({ '/app/db': '{"host":"pg"}' });
      await client.setPolicy('/other/', { keepVersions: 1 });
      await expectWrite('/app/db/pool', '5');
      await client.setPolicy('/app/', { keepVersions: 1 });
      await expectRefusal('/app/db/user', 'app', 'raftline edit');
      await expectWrite('/app/db/pool', '6');
    });

    it('adds a key below a value that hides nothing: a logger, a null or a placeholder', async () => {
      await store({ '/app/.raftline-outline': '{"user":"null"}', '/app/log': 'INFO', '/plain/labels': '{}' });
      await client.setPolicy('/plain/', { keepVersions: 1 });
      for (const key of ['/app/log/db', '/app/user/name', '/plain/labels/team']) await expectWrite(key, 'x');
    });

    it('needs no permission for the keys around, and prints a failure to read them with --json', async () => {
      await store({ '/app/.raftline-outline': '{"name":"string"}' });
      await client.request('set-role', { role: 'db', write: ['/app/db/'] });
      await client.request('set-user', { user: 'db', hash: cheapHash('secret'), roles: ['db'] });
      await client.request('set-user', { user: 'root', hash: cheapHash('secret'), all: true });
      await cluster.client(undefined, { user: 'root', password: 'secret' }).request('access', { on: true });
      const env = {
        RAFTLINE_ADDRESS: cluster.address('n1'),
        RAFTLINE_USER: 'db',
        RAFTLINE_PASSWORD: 'secret',
      };
      expect(await runInProcess(['set', '/app/db/ssl', 'on'], env)).to.include({ status: 0, err: '' });
      const anonymous = await cluster.run('set', '/app/db/ssl', 'on', '--json');
      expect(JSON.parse(anonymous.out).error).to.include({ code: 'UNAUTHENTICATED' });
    });
  }),
);
