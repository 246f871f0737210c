import { cpSync } from 'node:fs';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import { backUpAndRestore, clientAs, logIn } from '../../shared/features.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'reviewing a change before it is applied',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const PROMOTE = ['promote', '/s/', '/p/'];
    let client: Client;

    beforeEach(() => {
      client = cluster.client();
    });

    const read = async (key: string) => (await client.get(key)).value;
    async function idOf(...args: string[]): Promise<string> {
      const { status, out, err } = await cluster.run(...args, '--dry-run');
      const [, id = ''] = /--diff-id ([\da-f]{32})\n$/.exec(err) ?? [];
      expect([status, id.length, out.includes(id)], err).to.deep.equal([0, 32, false]);
      return id;
    }

    long.it('a malformed --diff-id is a usage error, and nothing is written', async () => {
      const { rev } = await client.set('/s/a', '1');
      for (const command of [PROMOTE, ['rollback', '/s/', '--rev', '0'], ['import', 'values.yaml']])
        for (const id of ['', 'abc', 'g'.repeat(32)]) {
          const { status, err } = await cluster.run(...command, `--diff-id=${id}`);
          expect([status, err.includes('--diff-id must be')], err).to.deep.equal([2, true]);
        }
      expect(await client.ping()).to.include({ rev });
    });

    slow.it('move warns when a document that is stored as one value leaves its schema', async () => {
      await client.setPolicy('/app/', { schema: { properties: { port: { type: 'integer' } } } });
      await client.set('/app', '{"port":1}');
      expect((await cluster.run('move', '/app', '/shop')).err).to.include('no schema checks the values');
      expect(await cluster.run('move', '/shop', '/app')).to.include({ status: 0, err: '' });
    });

    slow.it(
      '--diff-id applies the reviewed diff, and none that an edit on either side has altered',
      async () => {
        const logo = encodeBinaryValue(Buffer.of(0xff));
        await client.set('/s/лого', logo);
        await client.set('/p/лого', 'old');
        const id = await idOf(...PROMOTE);
        for (const [key, original] of [
          ['/s/лого', logo],
          ['/p/лого', 'old'],
          ['/s/new', null],
        ] as const) {
          const { rev } = await client.set(key, 'edited');
          expect(await cluster.run(...PROMOTE, '--diff-id', id), key).to.include({ status: 1 });
          expect(await client.get(key)).to.include({ rev });
          await (original === null ? client.remove(key) : client.set(key, original));
        }
        expect(await cluster.run('promote', '/s/', '/q/', '--diff-id', id)).to.include({ status: 1 });
        await client.set('/s/lock', 'me', { ttl: 600 });
        expect(await cluster.run(...PROMOTE, '--diff-id', id)).to.include({ status: 0 });
        expect(await read('/p/лого')).to.equal(logo);
      },
    );

    it('the id of a rollback holds until the prefix changes', async () => {
      const rollback = ['rollback', '/p/', '--rev', String((await client.set('/p/a', '1')).rev)];
      await client.set('/p/a', '2');
      const stale = await idOf(...rollback);
      await client.set('/p/b', '2');
      expect(await cluster.run(...rollback, '--diff-id', stale)).to.include({ status: 1 });
      expect(await cluster.run(...rollback, '--diff-id', await idOf(...rollback))).to.include({ status: 0 });
      expect([await read('/p/a'), await read('/p/b')]).to.deep.equal(['1', null]);
    });

    long.it('the id does not depend on a sensitive value, but notices that it was written', async () => {
      await client.setPolicy('/p/', { sensitive: ['*/password'] });
      const node = cluster.node('n1');
      const before = cluster.path('before');
      const promote = [...PROMOTE, '--include-encrypted'];
      const ids = [];
      await node.stop();
      cpSync(node.directory, before, { recursive: true });
      for (const password of ['hunter2', 'guess']) {
        await node.stop();
        node.wipe();
        cpSync(before, node.directory, { recursive: true });
        await node.start();
        client = cluster.client();
        await client.set('/s/db', JSON.stringify({ password }));
        ids.push(await idOf(...promote), await idOf(...promote, '--reveal'));
      }
      expect(new Set(ids).size).to.equal(1);
      await client.set('/s/db', '{"password":"other"}');
      expect(await idOf(...promote)).not.to.equal(ids[0]);
    });

    slow.it(
      'an id with a sensitive value that is not stored cannot be reproduced in another cluster',
      async () => {
        await client.setPolicy('/p/', { sensitive: ['password'] });
        const idFor = async (path: string, value: string) =>
          (await client.planUpdate('/p/', new Map([[path, value]]))).diffId();
        const [secret, plain] = [await idFor('password', 'a'), await idFor('size', 'a')];
        expect(await idFor('password', 'a'))
          .to.equal(secret)
          .and.not.equal(await idFor('password', 'b'));
        client = await backUpAndRestore(cluster);
        expect(await idFor('password', 'a')).not.to.equal(secret);
        expect(await idFor('size', 'a')).to.equal(plain);
      },
    );

    slow.it('a user who may only read gets the id that a writer applies', async () => {
      await client.set('/s/a', '1');
      client = await logIn(cluster, { read: ['/s/', '/p/'] });
      const id = await idOf('promote', '/s', '/p');
      expect((await cluster.run(...PROMOTE, '--dry-run')).err).not.to.include('warning');
      cluster.env.RAFTLINE_USER = 'root';
      expect(await cluster.run(...PROMOTE, '--diff-id', id)).to.include({ status: 0 });
    });

    slow.it(
      'a dry run fails on the quota that would stop a rollback, and names the way forward',
      async () => {
        await client.setPolicy('/p/', { keepVersions: 5 });
        const root = await logIn(cluster, { write: ['/p/'], limits: { bytes: 230 } });
        client = clientAs(cluster, 'app');
        await client.set('/p/big', 'a'.repeat(100));
        const rollback = ['rollback', '/p', '--rev', String((await client.set('/p/a', '1')).rev)];
        await client.set('/p/big', 'b'.repeat(100));
        await client.set('/p/a', '2');
        for (const flag of ['--dry-run', '--yes']) {
          const { status, err } = await cluster.run(...rollback, flag);
          expect(status, flag).to.equal(4);
          expect(err).to.include('exclude keys such as /p/big').and.not.include('purge');
        }
        await idOf(...rollback, '--exclude', 'big');
        expect(await read('/p/a')).to.equal('2');
        await root.request('set-role', { role: 'app', limits: { bytes: 400 } });
        expect(await cluster.run(...rollback)).to.include({ status: 0 });
      },
    );
  }),
);
