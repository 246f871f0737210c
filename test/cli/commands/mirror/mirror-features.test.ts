import { once } from 'node:events';
import { request } from 'node:http';
import { json } from 'node:stream/consumers';
import { expect } from 'chai';
import { type Client, connect } from '../../../../client/client.ts';
import { currentPlatform } from '../../../../client/connection/platform.ts';
import { baseKeyOf, formatBase, parseBase } from '../../../../config/document/base.ts';
import { parseAddress } from '../../../../src/wire/address.ts';
import { LIMITS } from '../../../../src/wire/limits.ts';
import { eventually } from '../../../shared/cluster.ts';
import { full, long, slow } from '../../../shared/long.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { runInProcess } from '../../../shared/program.ts';
import { simulated } from '../../../shared/simulated.ts';
import {
  backUp,
  contentOf,
  downgradePosition,
  type RunningMirrorOptions,
  restore,
  type Store,
  setsOf,
  startStore,
  useMirrors,
  writeAtomically,
} from './mirror-helpers.ts';

const HISTORY = { revisions: 300, characters: 67_108_864 };

describe(
  'raftline mirror with other features',
  simulated(() => {
    let source: Store;
    let target: Store;
    const startMirror = useMirrors();

    before(async () => {
      const etcd = { host: '127.0.0.1', port: 0 };
      [source, target] = await Promise.all([startStore({ history: HISTORY, etcd }), startStore({ etcd })]);
    });
    after(() => Promise.all([source.cluster.close(), target.cluster.close()]));
    beforeEach(() => Promise.all([source, target].map(({ client }) => client.remove({ prefix: '' }))));

    /** Runs a mirror until it has the given revision, and resolves with its events. */
    async function mirrorUntil(rev: number, options: RunningMirrorOptions = {}): Promise<readonly string[]> {
      const mirror = startMirror(source, target, options);
      await mirror.reach(rev);
      await mirror.stop();
      return mirror.events;
    }
    const set = async (key: string, value = '1') => (await source.client.set(key, value)).rev;

    slow.it('copies the base of a layer, which then names the copy of that base', async () => {
      const rev = await set(baseKeyOf('/app/prod/'), formatBase('/app/prod/', '/app/common/'));
      await mirrorUntil(rev, { to: '/copy/' });
      const { value } = await target.client.get(baseKeyOf('/copy/prod/'));
      expect(parseBase('/copy/prod/', value)).to.equal('/copy/common/');
    });
    /** Compacts the history of the source, which forces the next mirror to resync. */
    async function compactSource(): Promise<number> {
      const rev = await set('/unrelated');
      await source.client.request('compact', { rev });
      return rev;
    }
    const run = (...args: string[]) =>
      runInProcess(['mirror', '/app/', '--address', source.address, '--to', target.address, ...args]);

    /** The number of changes under `/app/` in each revision of the target after `rev`. */
    async function revisionSizes(client: Client, rev: number): Promise<number[]> {
      const sizes = new Map<number, number>();
      for await (const change of client.changes('/app/', { from: rev + 1 }))
        sizes.set(change.rev, (sizes.get(change.rev) ?? 0) + 1);
      return [...sizes.values()];
    }

    describe('transactions', () => {
      long.it('a value of the size that etcd accepts is copied', async () => {
        const setLarge = async (key: string) =>
          (await source.client.request('set', { key, value: key.padEnd(2_000_000), large: true })).rev;
        const mirror = startMirror(source, target, {});
        for (const key of ['/app/first', '/app/second']) {
          await mirror.reach(await setLarge(key));
          expect((await target.client.get(key)).value?.length).to.equal(2_000_000);
        }
        await mirror.stop();
      });

      slow.it(
        'a maximum-size transaction on the source is applied to the target in one revision',
        async () => {
          await mirrorUntil(await set('/app/first'));
          const { rev } = await target.client.status();
          await mirrorUntil(await writeAtomically(source.client, setsOf('/app/', LIMITS.operations, '1')));
          expect(await revisionSizes(target.client, rev)).to.deep.equal([LIMITS.operations]);
        },
      );

      it('a resync reads the source revision before it opens the watch', async () => {
        const rev = await set('/app/a');
        await eventually('no watch is open', async () => (await source.client.status()).watches === 0);
        const mirror = startMirror(source, target);
        const send = mirror.source.requestLine.bind(mirror.source);
        const openWatches: number[] = [];
        mirror.source.requestLine = async (op, fields, options) => {
          if (op === 'list' && fields?.limit === 1) {
            await set('/unrelated');
            openWatches.push(Number((await mirror.source.status()).watches));
          }
          return send(op, fields, options);
        };
        await mirror.reach(rev);
        expect(openWatches).to.deep.equal([0]);
      });

      long.it('a mirror that catches up ends each batch at a revision boundary', async () => {
        await mirrorUntil(await set('/app/first'));
        const { rev } = await target.client.status();
        const revisions = await Promise.all(
          Array.from({ length: 200 }, (_, index) =>
            writeAtomically(source.client, setsOf(`/app/${index}/`, 2, '1')),
          ),
        );
        await mirrorUntil(Math.max(...revisions));
        const sizes = await revisionSizes(target.client, rev);
        expect(sizes.reduce((sum, size) => sum + size)).to.equal(400);
        expect(sizes.filter(size => size % 2 === 1)).to.deep.equal([]);
      });

      full.it('a revision that removes 140,000 keys is replicated', async function () {
        this.timeout(180_000);
        let rev = 0;
        for (let batch = 0; batch < 10; batch += 1) {
          const nested = Array.from({ length: 112 }, (_, index) => ({
            op: 'txn' as const,
            then: setsOf(`/app/${batch}/${index}/`, 125, ''),
          }));
          rev = await writeAtomically(source.client, nested);
        }
        expect(await mirrorUntil(rev)).to.include('140000 written, 0 removed');
        const mirror = startMirror(source, target);
        await mirror.reach((await source.client.remove({ prefix: '/app/' })).rev);
        expect(mirror.mirror.progress.removed).to.equal(140_000);
        expect(mirror.events, 'there was no resync').to.deep.equal(['resumed']);
        expect(await contentOf(target.client)).to.deep.equal({});
        // Compact this large history, which would otherwise end up in the backups of later tests.
        for (const { client } of [source, target])
          await client.request('compact', { rev: (await client.get('/')).rev });
      });
    });

    describe('keys that are not copied', () => {
      long.it('a leased source key never removes a key of the target with the same name', async () => {
        const { lease } = await source.client.grant(600);
        const ownKeys = { '/app/before': 'own', '/app/during': 'own', '/app/leased': 'own' };
        await target.client.set('/app/before', 'own');
        await source.client.set('/app/before', 'x', { lease });
        await mirrorUntil(await set('/app/copied'));
        await target.client.set('/app/during', 'own');
        await target.client.set('/app/leased', 'own', { ttl: 600 });
        for (const key of Object.keys(ownKeys)) await source.client.set(key, 'y', { lease });
        expect((await run('--status')).out).to.include('up to date');
        expect(await mirrorUntil(await set('/app/copied', '2'))).to.deep.equal(['resumed']);
        expect(await run('--compare')).to.include({ status: 0 });
        // A resync removes only the key that was a copy.
        await source.client.set('/app/copied', '3', { lease });
        expect(await mirrorUntil(await compactSource())).to.include('0 written, 1 removed');
        await source.client.revoke(lease);
        await mirrorUntil(await set('/app/last'));
        expect(await contentOf(target.client)).to.deep.equal({ ...ownKeys, '/app/last': '1' });
      });

      it('a source key under /mirrors/ is skipped, and the corresponding target key is left intact', async () => {
        await target.client.set('/copy/mirrors/a', 'own');
        await mirrorUntil(await set('/mirrors/a'), { from: '/', to: '/copy/', overwrites: true });
        expect(await contentOf(target.client)).to.deep.equal({ '/copy/mirrors/a': 'own' });
      });
    });

    describe('overlapping targets', () => {
      for (const isLegacy of [false, true]) {
        const version = isLegacy ? 'version 0.3.0' : 'this version';
        slow.it(`targets overlap by key prefix, with a checkpoint of ${version}`, async () => {
          await set('/a/1');
          const rev = await set('/b/1');
          const mappings = [
            { from: '/a/', to: '/prod-' },
            { from: '/b/', to: '/prod-eu-' },
          ] as const;
          for (const [first, second] of [mappings, mappings.toReversed()]) {
            await target.client.remove({ prefix: '' });
            await mirrorUntil(rev, first);
            if (isLegacy) await downgradePosition(target, `/mirrors${first?.to}/position`);
            await startMirror(source, target, { ...second, overwrites: true }).expectRejection('overlaps');
            await mirrorUntil(rev, { from: '/b/', to: '/production/' });
            expect(await contentOf(target.client)).to.deep.equal({
              [`${first?.to}1`]: '1',
              '/production/1': '1',
            });
          }
        });
      }

      it('target prefixes that differ only in a leading slash do not overlap, but cannot use the same checkpoint key', async () => {
        const rev = await set('/app/a');
        await mirrorUntil(rev, { to: '/copy/' });
        await mirrorUntil(rev, { to: 'copy/inner/' });
        await startMirror(source, target, { to: 'copy/' }).expectRejection(
          'belongs to a mirror of /app/ to /copy/',
        );
      });
    });

    describe('values and names', () => {
      slow.it(
        'binary values written through the etcd API reach etcd clients of the target unchanged',
        async () => {
          const call = async ({ cluster }: Store, method: string, body: object) => {
            const createConnection = () =>
              currentPlatform().network.connect(parseAddress(cluster.etcdAddress('n1')));
            const sent = request({ path: `/v3/kv/${method}`, method: 'POST', createConnection });
            const [reply] = await once(sent.end(JSON.stringify(body)), 'response');
            return (await json(reply)) as { readonly kvs?: readonly { readonly value: string }[] };
          };
          const value = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)).toString('base64');
          for (const name of ['/app/resynced', '/app/streamed']) {
            const key = Buffer.from(name).toString('base64');
            await call(source, 'put', { key, value });
            await mirrorUntil((await source.client.get(name)).mod);
            expect((await call(target, 'range', { key })).kvs?.[0]?.value).to.equal(value);
          }
        },
      );

      long.it('values of the maximum size are copied', async () => {
        await mirrorUntil(await set('/app/plain', 'x'.repeat(LIMITS.value)));
        await mirrorUntil(await set('/app/escaped', '"'.repeat((LIMITS.line - 16_384) / 2 - 1)));
        expect(await run('--compare')).to.include({ status: 0, out: '2 keys compared: equal\n' });
      });

      it('an application can read mirrored keys through a namespace under their original names', async () => {
        const { rev } = await source.client.namespace('/tenants/a/').set('db/host', 'pg');
        await mirrorUntil(rev, { from: '/tenants/a/', to: '/tenants/b/' });
        expect((await target.client.namespace('/tenants/b/').get('db/host')).value).to.equal('pg');
      });

      slow.it(
        'a key that would be too long on the target blocks the mirror only until the key is removed',
        async () => {
          const options = { to: '/a/longer/prefix/' };
          await mirrorUntil(await set('/app/a'), options);
          const key = '/app/'.padEnd(LIMITS.key, 'k');
          await set(key);
          await startMirror(source, target, options).expectRejection('would exceed 1024 bytes');
          await source.client.remove(key);
          await mirrorUntil(await set('/app/a', '2'), options);
          expect(await contentOf(target.client)).to.deep.equal({ '/a/longer/prefix/a': '2' });
        },
      );

      it('a checkpoint key that was not written by a mirror is reported', async () => {
        await target.client.set('/mirrors/app/position', 'null');
        await startMirror(source, target).expectRejection('is not a mirror checkpoint');
      });
    });

    describe('restores', () => {
      long.it(
        'a mirror follows each restore of its source that only adds keys, even from a checkpoint written by version 0.3.0',
        async () => {
          await set('/app/a', 'old');
          await mirrorUntil(await set('/app/b'));
          await downgradePosition(target, '/mirrors/app/position');
          expect(await mirrorUntil(await set('/app/c'))).to.deep.equal(['resumed']);
          await downgradePosition(target, '/mirrors/app/position');
          const backup = await backUp(source);
          // The second restore of a backup descends from the original cluster, not from the first restore.
          for (const added of [['/app/first'], ['/app/first', '/app/second']]) {
            await restore(source, backup);
            for (const key of added) await set(key);
            const mirror = startMirror(source, target);
            await eventually('it has resynced', () => mirror.events.length > 0);
            await mirror.stop();
            expect(mirror.events).to.deep.equal(['1 written, 0 removed']);
          }
          for (let generation = 0; generation < 2; generation += 1)
            await restore(source, await backUp(source));
          await source.cluster.node('n1').restart();
          await mirrorUntil(await set('/app/third'));
          expect((await source.client.status()).ancestors).to.have.length(3);
        },
      );

      long.it(
        'an unrelated source cluster cannot overwrite the mirrored keys, even if it was restored from a backup',
        async () => {
          const other = await startStore();
          try {
            const mirror = startMirror(other, target);
            await mirror.reach((await other.client.set('/app/a', '1')).rev);
            // The mirror keeps running while the data at its source address is replaced.
            await restore(other, await backUp(source));
            await mirror.expectRejection('it was not restored from a backup of that cluster');
            await mirror.stop();
            await startMirror(other, target).expectRejection('--overwrite');
            expect(await contentOf(target.client)).to.deep.equal({ '/app/a': '1' });
            await startMirror(other, target, { overwrites: true }).reach(
              (await other.client.set('/app/b', '1')).rev,
            );
            expect(await contentOf(target.client)).to.deep.equal({ '/app/b': '1' });
          } finally {
            await other.cluster.close();
          }
        },
      );

      long.it(
        'after mirroring from a restored cluster, mirroring from the original cluster is rejected',
        async () => {
          await set('/app/a');
          const successor = await startStore();
          try {
            await restore(successor, await backUp(source));
            const mirror = startMirror(successor, target);
            await mirror.reach((await successor.client.set('/app/b', '1')).rev);
            await mirror.stop();
            await startMirror(source, target).expectRejection('it is a predecessor of that cluster');
            await startMirror(source, target, { from: '/app/b' }).expectRejection('overlaps');
            expect(await contentOf(target.client)).to.deep.equal({ '/app/a': '1', '/app/b': '1' });
          } finally {
            await successor.cluster.close();
          }
        },
      );

      long.it(
        'a running mirror reapplies the changes that were lost when its target was restored',
        async () => {
          await mirrorUntil(await set('/app/a'));
          const backup = await backUp(target);
          const mirror = startMirror(source, target);
          await mirror.reach(await set('/app/b'));
          await restore(target, backup);
          await eventually(
            'the copy is complete',
            async () => (await target.client.get('/app/b')).value === '1',
          );
        },
      );
    });

    describe('access control and quotas', () => {
      let securedNode: Store;
      let root: Client;
      const asCopier = () => ({
        address: securedNode.address,
        login: { user: 'copier', password: 'secret' },
      });

      before(async () => {
        securedNode = await startStore();
        const hash = cheapHash('secret');
        await securedNode.client.request('set-role', { role: 'copier' });
        await securedNode.client.request('set-user', { user: 'copier', hash, roles: ['copier'] });
        await securedNode.client.request('set-user', { user: 'root', hash, all: true });
        await securedNode.client.request('access', { on: true });
        root = connect(securedNode.address, { user: 'root', password: 'secret' });
      });
      after(async () => {
        await root.close();
        await securedNode.cluster.close();
      });
      beforeEach(() => root.remove({ prefix: '' }));

      slow.it(
        'a mirror whose user may write only under /prod- still detects an overlapping mirror into /prod-eu-',
        async () => {
          await root.request('set-role', { role: 'copier', write: ['/prod-', '/mirrors/prod-'] });
          const inner = startMirror(source, asCopier(), { to: '/prod-eu-' });
          await inner.reach(await set('/app/a'));
          await startMirror(source, asCopier(), { to: '/prod-', overwrites: true }).expectRejection(
            'overlaps /prod-eu-',
          );
          await startMirror(source, asCopier(), { to: '/prod-eu-west-' }).expectRejection(
            'overlaps /prod-eu-',
          );
        },
      );

      long.it(
        'a quota on the target blocks the mirror only while the source data exceeds that quota',
        async () => {
          // The mirror's position and election keys use two of the four keys in the quota.
          await root.request('set-role', {
            role: 'copier',
            write: ['/app/', '/mirrors/app/'],
            limits: { keys: 4 },
          });
          const first = startMirror(source, asCopier());
          await first.reach(await set('/app/a'));
          // This revision is so large that the mirror cannot batch it with a later one.
          await writeAtomically(source.client, setsOf('/app/big/', 3, 'x'.repeat(330_000)));
          expect(await first.finished.catch(({ code }) => code)).to.equal('LIMIT_REACHED');
          await first.stop();
          await source.client.remove({ prefix: '/app/big/' });
          await startMirror(source, asCopier()).reach(await set('/app/b'));
          expect(await contentOf(root)).to.deep.equal({ '/app/a': '1', '/app/b': '1' });
        },
      );
    });
  }),
);
