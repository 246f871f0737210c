import { expect } from 'chai';
import type { Client } from '../../../../client/client.ts';
import { long, slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'raftline move',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;

    beforeEach(() => {
      client = cluster.client();
    });

    const move = (...args: string[]) => cluster.run('move', ...args);
    async function entries(): Promise<Record<string, string | null>> {
      const found: Record<string, string | null> = {};
      // All pages are of one revision, since the last write of a killed move may still be on its way.
      const { rev } = await client.get('/');
      for await (const { key, value } of client.listAt('', rev)) found[key] = value;
      return found;
    }

    it('a few keys are renamed in one revision, and keep their leases', async () => {
      await client.set('/a/x', '1');
      const { rev } = await client.set('/a/y', '2', { ttl: 600 });
      await client.set('/ab', 'other');
      const { lease } = await client.get('/a/y');
      const { status, out, err } = await move('/a/', '/b/');
      expect({ status, err }).to.deep.equal({ status: 0, err: '' });
      expect(out).to.equal(`2 keys renamed from /a/ to /b/ in revision ${rev + 2}\n`);
      expect(await entries()).to.deep.equal({ '/ab': 'other', '/b/x': '1', '/b/y': '2' });
      expect((await client.get('/b/y')).lease).to.equal(lease);
      expect(await move('/a/', '/b/')).to.include({ status: 1, out: '' });
    });

    long.it(
      'a warning names a key that the move hides, whether the key or the value above it moves',
      async () => {
        for (const key of ['/app/db', '/app/pool', '/app/cache/size', '/app/name'])
          await client.set(key, 'x');
        expect((await move('/app/pool', '/app/db/pool')).err).to.include('"/app/db" hides "/app/db/pool"');
        expect((await move('/app/name', '/app/cache')).err).to.include(
          '"/app/cache" hides "/app/cache/size"',
        );
        expect(await move('/app/', '/shop/')).to.include({ status: 0, err: '' });
      },
    );

    it('moving a path without a trailing slash moves the key and its child keys', async () => {
      for (const key of ['/a', '/a/x', '/ab']) await client.set(key, key);
      expect((await move('/a', '/c')).status).to.equal(0);
      expect(await entries()).to.deep.equal({ '/ab': '/ab', '/c': '/a', '/c/x': '/a/x' });
      for (const args of [
        ['/c', '/d/'],
        ['/c', '/c/x'],
        ['/c/', '/'],
        ['/c', `/${'d'.repeat(1_024)}`],
      ])
        expect((await move(...args)).status, args.join(' ')).to.equal(2);
      expect(Object.keys(await entries())).to.deep.equal(['/ab', '/c', '/c/x']);
    });

    it('a key that exists at the destination is replaced only with --overwrite', async () => {
      for (const key of ['/a/x', '/a/y', '/b/x', '/b/z']) await client.set(key, key);
      const before = await entries();
      const rejected = await move('/a/', '/b/');
      expect(rejected).to.include({ status: 1, out: '' });
      expect(rejected.err).to.include('1 key would be replaced, such as /b/x; nothing was renamed');
      expect(await entries()).to.deep.equal(before);
      expect(await move('/a/', '/b/', '--overwrite', '--json')).to.include({ status: 0 });
      expect(await entries()).to.deep.equal({ '/b/x': '/a/x', '/b/y': '/a/y', '/b/z': '/b/z' });
    });

    long.it(
      'nothing is renamed if one value violates the schema of the destination, and otherwise all at once',
      async () => {
        await client.setPolicy('/b/', { schema: { additionalProperties: { type: 'integer' } } });
        const values = new Map(Array.from({ length: 100 }, (_, index) => [String(index), '1']));
        await (await client.planUpdate('/a/', values.set('z', 'text'))).apply();
        const rejected = await move('/a/', '/b/');
        expect(rejected).to.include({ status: 2, out: '' });
        expect(rejected.err).to.include('/b/z must be integer');
        expect(Object.keys(await entries()).filter(key => key.startsWith('/b/'))).to.deep.equal([]);
        await client.set('/a/z', '1');
        expect(JSON.parse((await move('/a/', '/b/', '--json')).out)).to.include({ moved: 101, revisions: 1 });
      },
    );

    slow.it('a move warns if the keys lose their kept versions', async () => {
      await client.setPolicy('/a/', { keepVersions: 2 });
      await client.set('/a/size', '1');
      expect((await move('/a/size', '/a/length')).err).to.equal('');
      expect((await move('/a/', '/b/')).err).to.include('under /b/, no versions are kept');
    });

    long.it('a move that is killed and rerun loses neither keys nor concurrent writes', async () => {
      const names = Array.from({ length: 600 }, (_, index) => String(index));
      // More than fits in one revision. The padding leaves a number intact.
      await Promise.all(
        names.map(name => client.set(`/a/${name}`, '0'.padEnd(Number(name) < 50 ? 0 : 8_000))),
      );
      let added = 0;
      let isDone = false;
      /** Keeps incrementing the old keys, like an application that does not know the new names yet. */
      const counterLoop = (async () => {
        for (; !isDone; added += 1) await client.add(`/a/${(added * 7) % 50}`, 1);
      })();
      const killed = cluster.launch('move', '/a/', '/b/');
      while ((await client.get('/b/10')).value === null) await advance(1);
      await killed.end();
      expect(await killed.exit).to.include({ signal: 'SIGKILL' });
      isDone = true;
      await counterLoop;
      const sum = async () => Object.values(await entries()).reduce((sum, value) => sum + Number(value), 0);
      expect(await sum()).to.equal(added);
      // The rerun must discard neither the rewritten source keys nor the keys that were already moved.
      const retried = await move('/a/', '/b/');
      if (retried.status !== 0) expect(retried.err).to.include('would be replaced');
      expect(await sum()).to.equal(added);
      const found = new Set(Object.keys(await entries()).map(key => key.slice('/a/'.length)));
      expect(found.size).to.equal(names.length);
    });
  }),
);
