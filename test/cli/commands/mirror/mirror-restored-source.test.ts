import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { slow } from '../../../shared/long.ts';
import { runInProcess } from '../../../shared/program.ts';
import { simulated } from '../../../shared/simulated.ts';
import { backUp, contentOf, restore, type Store, startStore, useMirrors } from './mirror-helpers.ts';

const REFUSAL = 'the source is a restored or recovered cluster';

describe(
  'a mirror whose source is restored',
  simulated(() => {
    let source: Store;
    let target: Store;
    let backup: string;
    const startMirror = useMirrors();
    const set = async (key: string, value: string) => (await source.client.set(key, value)).rev;

    beforeEach(async () => {
      [source, target] = await Promise.all([startStore(), startStore()]);
      await set('/app/a', 'old');
      backup = await backUp(source);
    });
    afterEach(() => Promise.all([source.cluster.close(), target.cluster.close()]));

    for (const [loss, key] of [
      ['change a key', '/app/a'],
      ['remove a key', '/app/b'],
      ['remove an outline', '/app/.raftline-outline'],
    ] as const)
      slow.it(`exits with 1 if it would ${loss}, and follows with --overwrite`, async () => {
        const running = startMirror(source, target);
        await running.reach(await set(key, '{}'));
        await restore(source, backup);
        await running.expectRejection(REFUSAL);
        const args = ['mirror', '/app/', '--address', source.address, '--to', target.address];
        const { status, err } = await runInProcess(args);
        expect(status).to.equal(1);
        expect(err).to.include(key).and.include('--compare').and.include('--overwrite');
        expect(await target.client.get(key)).to.include({ value: '{}' });

        await startMirror(source, target, { overwrites: true }).reach(await set('/app/c', 'new'));
        expect(await contentOf(target.client)).to.deep.equal({ '/app/a': 'old', '/app/c': 'new' });
      });

    slow.it('keeps running if the copy loses nothing, and then copies removals too', async () => {
      const { rev } = await source.client.remove('/app/a');
      const running = startMirror(source, target);
      await running.reach(rev);
      await restore(source, backup);
      await eventually('the key is back', async () => (await target.client.get('/app/a')).value === 'old');
      await running.reach((await source.client.remove('/app/a')).rev);
      expect(await contentOf(target.client)).to.deep.equal({});
    });

    slow.it('tells two restores of one file apart, although they have the same cluster id', async () => {
      await restore(source, backup);
      const { cluster } = await source.client.status();
      const running = startMirror(source, target);
      await running.reach(await set('/app/a', 'new'));
      await restore(source, backup);
      expect(await source.client.status()).to.include({ cluster });
      await running.expectRejection(REFUSAL);
      expect(await contentOf(target.client)).to.deep.equal({ '/app/a': 'new' });
    });

    slow.it('--overwrite does not count for a later source, even for a standby', async () => {
      const active = startMirror(source, target, { overwrites: true });
      await active.reach(await set('/app/a', 'new'));
      const standby = startMirror(source, target, { overwrites: true });
      await eventually('the second mirror stands by', () => standby.events.includes('waiting'));
      await restore(source, backup);
      await active.expectRejection(REFUSAL);
      await standby.expectRejection(REFUSAL);
      expect(await contentOf(target.client)).to.deep.equal({ '/app/a': 'new' });
    });
  }),
);
