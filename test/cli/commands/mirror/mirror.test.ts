import { expect } from 'chai';
import { connect } from '../../../../client/client.ts';
import { DEFAULT_HISTORY } from '../../../../server/state/history.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { InProcessProgram, runInProcess } from '../../../shared/program.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { contentOf, type Store, startStore, useMirrors } from './mirror-helpers.ts';

describe(
  'raftline mirror',
  simulated(() => {
    let source: Store;
    let target: Store;
    const mirror = useMirrors();

    before(async () => {
      source = await startStore({ history: { ...DEFAULT_HISTORY, revisions: 20 } });
      target = await startStore();
    });
    after(() => Promise.all([source.cluster.close(), target.cluster.close()]));
    beforeEach(() => Promise.all([source, target].map(({ client }) => client.remove({ prefix: '' }))));

    async function waitForCopy(expected: Record<string, string>): Promise<void> {
      let found = '';
      await eventually(
        () => `the copy is ${JSON.stringify(expected)} and not ${found}`,
        async () => {
          found = JSON.stringify(await contentOf(target.client));
          return found === JSON.stringify(expected);
        },
      );
    }
    const run = (...args: string[]) =>
      runInProcess(['mirror', '/app/', '--address', source.address, '--to', target.address, ...args]);

    long.it('an exact document stays exact in a mirror', async () => {
      const document = { python: '3.10', user: null, labels: {}, routes: { '/api/search': 20 } };
      const file = source.cluster.write('values.json', JSON.stringify(document));
      await source.cluster.run('import', file, '--prefix', '/app/');
      mirror(source, target, { to: '/copy/' });
      const exported = async () => (await target.cluster.run('export', '/copy/', '--format', 'json')).out;
      await eventually('the copy has arrived', async () => (await exported()).includes('search'));
      expect(JSON.parse(await exported())).to.deep.equal(document);
    });

    slow.it(
      'a mirror copies all unleased keys, and then applies each source revision atomically',
      async () => {
        const { client } = source;
        for (const key of ['/app/a', '/app/b', '/other']) await client.set(key, '1');
        await client.set('/app/leased', 'x', { ttl: 600 });
        const { progress: done } = mirror(source, target, { to: '/copy/' }).mirror;
        await waitForCopy({ '/copy/a': '1', '/copy/b': '1' });
        const { rev } = await target.client.get('/copy/a');
        // The position is a stored format that later versions must be able to read.
        const { cluster, origin, rev: last } = await source.client.status();
        await eventually('the position says up to which revision the copy is complete', async () => {
          const { at, ...position } = JSON.parse(
            (await target.client.get('/mirrors/copy/position')).value ?? '{}',
          );
          return (
            JSON.stringify(position) ===
              JSON.stringify({ from: '/app/', to: '/copy/', cluster, origin, rev: last }) &&
            !Number.isNaN(Date.parse(at))
          );
        });
        await client.transaction(tx => {
          tx.set('/app/a', '2');
          tx.remove('/app/b');
          tx.set('/app/c', '2');
        });
        await waitForCopy({ '/copy/a': '2', '/copy/c': '2' });
        for await (const update of target.client.watch('/copy/', { from: rev + 1 })) {
          expect(update.type === 'events' && update.events).to.have.length(3);
          break;
        }
        // A key that gets a lease is removed from the target. Otherwise it would stay if it expired with the mirror down.
        await client.set('/app/a', '3', { ttl: 600 });
        await waitForCopy({ '/copy/c': '2' });
        await client.set('/app/a', '4');
        await waitForCopy({ '/copy/a': '4', '/copy/c': '2' });
        await client.remove({ prefix: '/app/' });
        await waitForCopy({});
        await eventually('only keys of the copy count as removed', () => done.removed === 4);
      },
    );

    slow.it('a restarted mirror resumes from its checkpoint, and applies no change twice', async () => {
      const { client } = source;
      await client.set('/app/a', '0');
      const first = mirror(source, target);
      await waitForCopy({ '/app/a': '0' });
      await first.stop();
      const { rev } = await target.client.get('/app/a');
      for (let count = 1; count <= 10; count += 1) await client.set(`/app/${count % 2}`, String(count));
      await client.remove('/app/a');
      const second = mirror(source, target);
      await waitForCopy({ '/app/0': '10', '/app/1': '9' });
      expect(second.events).to.deep.equal(['resumed']);
      const observed: string[] = [];
      for await (const update of target.client.watch('/app/', { from: rev + 1 })) {
        if (update.type === 'reset') throw new Error('the changes are no longer known');
        for (const event of update.events)
          observed.push(event.type === 'set' ? `${event.key} ${event.value}` : 'removed');
        if (observed.includes('removed')) break; // the last change
      }
      // The mirror may batch several changes, and then writes only the last one for each key.
      expect(observed).to.include.members(['/app/0 10', '/app/1 9']);
      expect(new Set(observed).size, observed.join()).to.equal(observed.length);
    });

    long.it(
      'a mirror whose source has compacted the missed changes writes only the differences, including removals',
      async () => {
        const { client } = source;
        for (const key of ['/app/gone', '/app/same', '/app/changed']) await client.set(key, '1');
        const first = mirror(source, target);
        await waitForCopy({ '/app/changed': '1', '/app/gone': '1', '/app/same': '1' });
        await first.stop();
        await client.remove('/app/gone');
        await client.set('/app/changed', '2');
        for (let count = 0; count < 50; count += 1) await client.set('/other', String(count));
        const { mod } = await target.client.get('/app/same');
        const second = mirror(source, target);
        await waitForCopy({ '/app/changed': '2', '/app/same': '1' });
        await eventually('it has compared', () => second.events.includes('1 written, 1 removed'));
        expect((await target.client.get('/app/same')).mod).to.equal(mod);
      },
    );

    slow.it('a second mirror for the same target waits as a standby, and then takes over', async () => {
      const first = mirror(source, target);
      await source.client.set('/app/a', '1');
      await waitForCopy({ '/app/a': '1' });
      const second = mirror(source, target);
      await eventually('the second waits', () => second.events.includes('waiting'));
      await first.stop();
      await source.client.set('/app/a', '2');
      await waitForCopy({ '/app/a': '2' });
      await eventually('the second has written it', () => second.mirror.progress.written > 0);
    });

    long.it(
      'existing keys under the target prefix, including those mirrored from another source, are overwritten only on request',
      async () => {
        await source.client.set('/app/a', '1');
        await target.client.set('/app/mine', 'x');
        await mirror(source, target).expectRejection('already has other keys');
        expect(await contentOf(target.client)).to.deep.equal({ '/app/mine': 'x' });
        const first = mirror(source, target, { overwrites: true });
        await waitForCopy({ '/app/a': '1' });
        await first.stop();
        await mirror(source, target, { from: '/other/', to: '/app/' }).expectRejection(
          'belongs to a mirror of /app/',
        );
        // An empty, unrelated cluster as the source must not wipe the copy.
        const emptyStore = await startStore();
        try {
          await mirror(emptyStore, target).expectRejection('is not the cluster that');
        } finally {
          await emptyStore.cluster.close();
        }
        await mirror(source, source, { to: '/app/copy/' }).expectRejection('are the same cluster');
        expect(await contentOf(target.client)).to.deep.equal({ '/app/a': '1' });
      },
    );

    slow.it(
      'a mirror target cannot lie inside the target of another source, since each mirror would remove the other’s keys',
      async () => {
        const { client } = source;
        for (const key of ['/app/a', '/web/b']) await client.set(key, '1');
        const outer = mirror(source, target);
        await waitForCopy({ '/app/a': '1' });
        await mirror(source, target, { from: '/web/', to: '/app/web/' }).expectRejection(
          'remove /mirrors/app/position from',
        );
        await outer.stop();
        await target.client.remove({ prefix: '' });
        const nestedMirror = mirror(source, target, { from: '/web/', to: '/app/web/' });
        await waitForCopy({ '/app/web/b': '1' });
        await mirror(source, target, { overwrites: true }).expectRejection(
          'remove /mirrors/app/web/position from',
        );
        await nestedMirror.stop();
        expect(await contentOf(target.client)).to.deep.equal({ '/app/web/b': '1' });
      },
    );

    it('mirrors with nested prefixes may run together if they map the same source keys to the same target keys', async () => {
      for (const key of ['/app/a', '/app/web/b']) await source.client.set(key, '1');
      mirror(source, target);
      await waitForCopy({ '/app/a': '1', '/app/web/b': '1' });
      const nestedMirror = mirror(source, target, { from: '/app/web/' });
      await eventually('the second works, too', () => nestedMirror.events.includes('0 written, 0 removed'));
    });

    long.it('--compare lists the keys that differ, and --status reports the replication lag', async () => {
      for (const key of ['/app/a', '/app/b', '/app/c']) await source.client.set(key, '1');
      expect((await run('--status')).status).to.equal(1);
      const first = mirror(source, target);
      await waitForCopy({ '/app/a': '1', '/app/b': '1', '/app/c': '1' });
      expect(await run('--compare')).to.deep.equal({ status: 0, out: '3 keys compared: equal\n', err: '' });
      await source.client.set('/app/leased', 'x', { ttl: 600 });
      expect((await run('--compare')).out).to.equal('3 keys compared (1 with a lease left out): equal\n');
      await eventually('it is up to date', async () => (await run('--status')).out.includes('up to date'));
      await first.stop();
      await source.client.remove('/app/a');
      await source.client.set('/app/b', '2');
      await source.client.set('/app/d', '1');
      expect((await run('--status')).out)
        .to.include('3 changes behind')
        .and.to.include('no mirror is running');
      expect(JSON.parse((await run('--status', '--json')).out)).to.include({ behind: 3, mirror: null });
      const comparison = await run('--compare');
      expect(comparison).to.include({
        status: 1,
        out: 'extra\t/app/a\ndifferent\t/app/b\nmissing\t/app/d\n',
      });
    });

    long.it(
      'the source and the target use separate users, who need permissions only for the mirrored keys',
      async () => {
        const ownStores = await Promise.all([startStore(), startStore()]);
        const [first, other] = ownStores;
        const permissions = [{ read: ['/app/'] }, { write: ['/copy/', '/mirrors/copy/'] }];
        let program: InProcessProgram | undefined;
        try {
          await first.client.set('/app/a', '1');
          for (const [index, { client }] of ownStores.entries()) {
            await client.request('set-role', { role: 'mirror', ...permissions[index] });
            const hash = cheapHash(`secret-${index}`);
            await client.request('set-user', { user: `user-${index}`, hash, roles: ['mirror'] });
            await client.request('set-user', { user: 'root', hash, all: true });
            await client.request('access', { on: true });
          }
          const env = {
            RAFTLINE_ADDRESS: `raftline://user-0@${first.address}`,
            RAFTLINE_PASSWORD: 'secret-0',
            RAFTLINE_TO_PASSWORD: 'secret-1',
          };
          const args = ['mirror', '/app', '--as', '/copy', '--to', `raftline://user-1@${other.address}`];
          program = new InProcessProgram([...args, '--json'], env);
          await program.waitForOutput(/"event":"compared","keys":1,/);
          expect(await runInProcess([...args, '--compare'], env)).to.include({ status: 0 });
          const denied = await runInProcess([...args, '--compare'], {
            ...env,
            RAFTLINE_TO_PASSWORD: 'secret-0',
          });
          expect(denied.status).to.equal(4);
          expect(denied.err, 'names the cluster that denies access').to.include(`--to ${other.address}: `);
        } finally {
          await program?.end();
          await Promise.all(ownStores.map(store => store.cluster.close()));
        }
      },
    );

    long.it(
      'a mirror with limited permissions rejects a target inside that of another mirror, or warns that it cannot check',
      async () => {
        const ownStore = await startStore();
        let program: InProcessProgram | undefined;
        try {
          await source.client.set('/app/a', '1');
          await source.client.set('/web/b', '2');
          const outer = mirror(source, ownStore, { to: '/copy/' });
          await eventually('it copies', () => outer.events.length > 0);
          await outer.stop();
          const hash = cheapHash('secret');
          const role = { role: 'copier', write: ['/copy/', '/mirrors/copy/'] };
          await ownStore.client.request('set-role', role);
          await ownStore.client.request('set-user', { user: 'copier', hash, roles: ['copier'] });
          await ownStore.client.request('set-user', { user: 'root', hash, all: true });
          const root = connect(`raftline://root@${ownStore.address}`, { password: 'secret' });
          await root.request('access', { on: true });
          const env = { RAFTLINE_ADDRESS: source.address, RAFTLINE_TO_PASSWORD: 'secret' };
          const runNestedMirror = async () => {
            program = new InProcessProgram(
              ['mirror', '/web', '--as', '/copy/web', '--to', `raftline://copier@${ownStore.address}`],
              env,
            );
            // The program may exit before its last output has been read.
            let hasEnded = false;
            void program.exit.then(() => {
              hasEnded = true;
            });
            await eventually('the mirror is rejected', () => hasEnded || program?.output !== '');
            return `${program.output}${program.errors}`;
          };
          expect(await runNestedMirror()).to.include('overlaps /copy/, the target of another mirror');
          await root.set('/copy/web/c', '3');
          await root.request('set-role', { ...role, write: ['/copy/web/', '/mirrors/copy/web/'] });
          expect(await runNestedMirror())
            .to.include('already has other keys, such as /copy/web/c')
            .and.include('which may belong to another mirror: let this user read /mirrors/ to find out');
          await root.close();
        } finally {
          await program?.end();
          await ownStore.cluster.close();
        }
      },
    );

    long.it(
      'no change is lost or duplicated when the mirror and nodes are killed during writes',
      async () => {
        const stores = [await startStore(), await startStore()];
        const [first, other] = stores as [Store, Store];
        const args = ['mirror', '/app/', '--address', first.address, '--to', other.address];
        let program = new InProcessProgram(args);
        let isDone = false;
        let count = 0;
        const writeLoop = (async () => {
          for (; !isDone; count += 1) {
            if (count % 90 === 0) await first.client.remove({ prefix: '/app/1' });
            else await first.client.set(`/app/${count % 40}`, String(count));
            await advance(20);
          }
        })();
        const stop = new AbortController();
        const regressions: string[] = [];
        const watchLoop = (async () => {
          const last = new Map<string, number>();
          for await (const update of other.client.watch('/app/', { from: 1, signal: stop.signal })) {
            if (update.type === 'reset') continue;
            for (const event of update.events) {
              if (event.type !== 'set') continue;
              const value = Number(event.value);
              if (value <= (last.get(event.key) ?? -1)) regressions.push(`${event.key}: ${value}`);
              last.set(event.key, value);
            }
          }
        })().catch(() => {});
        try {
          const hasAdvanced = async () => {
            const { mod } = await other.client.get('/mirrors/app/position');
            const started = count;
            await eventually('the mirror continues', async () => {
              const now = await other.client.get('/mirrors/app/position');
              return now.mod > mod + 5 && count > started;
            });
          };
          for (let round = 0; round < 2; round += 1) {
            await hasAdvanced();
            await program.end();
            program = new InProcessProgram(args);
            await hasAdvanced();
            for (const store of stores) {
              store.cluster.node('n1').kill();
              await store.cluster.start('n1', store.options);
              await hasAdvanced();
            }
          }
          isDone = true;
          await writeLoop;
          await eventually(
            'the copy is equal',
            async () => (await runInProcess([...args, '--compare'])).status === 0,
          );
          expect(regressions).to.deep.equal([]);
        } finally {
          isDone = true;
          stop.abort();
          await watchLoop;
          await program.end();
          await Promise.all(stores.map(store => store.cluster.close()));
        }
      },
    );
  }),
);
