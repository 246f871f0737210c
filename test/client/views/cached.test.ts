import { expect } from 'chai';
import type { CacheChange, Client, ClientError, WatchUpdate } from '../../../client/client.ts';
import { DEFAULT_HISTORY } from '../../../server/state/history.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { collect, failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/** The number of revisions that the nodes retain for watches. */
const HISTORY_REVISIONS = 200;

describe(
  'caches and watches of a cluster',
  simulated(() => {
    const cluster = TestCluster.forSuite({
      history: { ...DEFAULT_HISTORY, revisions: HISTORY_REVISIONS },
    });

    it('a cache has the current keys, and follows every change', async () => {
      const client = cluster.client();
      await client.set('/c/a', '1');
      await client.set('/c/b', '2');
      const cache = cluster.client().cached('/c/');
      expect(cache.get('/c/a'), 'not yet').to.equal(undefined);
      await cache.ready;
      expect(cache.entries()).to.deep.equal(await collect(client.list('/c/', { values: true })));
      const received: (readonly CacheChange[])[] = [];
      const stop = cache.onChange(changes => received.push(changes));
      await client.set('/c/a', '10');
      await client.transaction(tx => {
        tx.remove('/c/b');
        tx.set('/c/0', 'new');
      });
      await client.set('/elsewhere', '1');
      const { rev } = await client.txn({
        then: [
          { op: 'set', key: '/c/moment', value: '1' },
          { op: 'remove', key: '/c/moment' },
        ],
      });
      await eventually('the cache has caught up', () => cache.rev === rev);
      expect(received, 'what came and went changed nothing').to.have.length(2);
      expect(received[0]?.map(({ key, before, entry }) => [key, before?.value, entry?.value])).to.deep.equal([
        ['/c/a', '1', '10'],
      ]);
      expect(received[1], 'one revision, all at once').to.have.length(2);
      expect(cache.entries()).to.deep.equal(await collect(client.list('/c/', { values: true })));
      expect(cache.size).to.equal(2);
      expect(cache.get('/c/b')).to.equal(undefined);
      stop();
      cache.close();
      await client.set('/c/a', '11');
      expect(cache.get('/c/a'), 'what was there when it was closed').to.equal('10');
      const lateCache = cluster.client().cached('/c/');
      lateCache.close();
      expect(await failureOf<ClientError>(lateCache.ready)).to.include({ code: 'SHUTTING_DOWN' });
    });

    long.it(
      'a watch gets every revision once and in order, even if all nodes are killed and restarted',
      async () => {
        const client = cluster.client();
        const { rev } = await client.set('/every/0', '0');
        const updates: WatchUpdate[] = [];
        const abort = new AbortController();
        const watchLoop = (async () => {
          for await (const update of cluster.client().watch('/every/', { from: rev, signal: abort.signal })) {
            updates.push(update);
          }
        })();
        const written: number[] = [rev];
        const write = async (times: number) => {
          const replies = await Promise.all(
            Array.from({ length: times }, (_, n) => client.txn(twoKeyTxn(n))),
          );
          for (const reply of replies) written.push(reply.rev);
        };
        await write(50);
        for (const node of cluster.nodes) node.kill();
        await Promise.all(cluster.nodes.map(node => node.start()));
        await write(50);
        await eventually('all events have arrived', () => updates.length === written.length);
        expect(updates.map(update => update.rev)).to.deep.equal(written.sort((a, b) => a - b));
        for (const update of updates.slice(1)) {
          expect(update.type === 'events' && update.events.length, 'both keys of each').to.equal(2);
        }
        abort.abort();
        expect(await failureOf<ClientError>(watchLoop)).to.include({ name: 'AbortError' });
      },
    );

    /** Writes enough revisions to push all earlier ones out of the history of every node. */
    async function compactHistory(client: Client): Promise<void> {
      const { rev } = await client.set('/filler/0', '');
      await Promise.all(
        Array.from({ length: HISTORY_REVISIONS + 100 }, (_, n) => client.set(`/filler/${n % 100}`, '')),
      );
      // A follower may apply the writes after they are acknowledged.
      for (const id of cluster.ids) {
        await eventually(`${id} has compacted revision ${rev}`, async () => {
          const reply = await cluster.request(id, { op: 'watch', key: '/filler/0', from: rev });
          return reply.error?.code === 'COMPACTED';
        });
      }
    }

    long.it('a watch whose revision was compacted resets to the current keys', async () => {
      const client = cluster.client();
      await client.remove({ prefix: '/past/' });
      const { rev } = await client.set('/past/kept', 'yes');
      await client.set('/past/gone', 'soon');
      await compactHistory(client);
      await client.remove('/past/gone');
      const updates = client.watch('/past/', { from: rev });
      const first = (await updates.next()).value as WatchUpdate;
      expect(first).to.include({ type: 'reset' });
      expect(first.type === 'reset' && first.entries.map(({ key }) => key)).to.deep.equal(['/past/kept']);
      await client.set('/past/new', '1');
      const second = (await updates.next()).value as WatchUpdate;
      expect(second.type === 'events' && second.events.map(({ key }) => key)).to.deep.equal(['/past/new']);
      await updates.return();
    });

    long.it('a watch resumes after the node cancels it as a slow consumer', async () => {
      const client = cluster.client();
      const reader = cluster.client(['n1']);
      const { rev } = await client.set('/slow/begin', '');
      const received: { readonly type: string; readonly rev: number; readonly keys: readonly string[] }[] =
        [];
      const watchLoop = (async () => {
        for await (const update of reader.watch('/slow/', { from: rev })) {
          const items = update.type === 'reset' ? update.entries : update.events;
          received.push({ type: update.type, rev: update.rev, keys: items.map(({ key }) => key) });
        }
      })();
      await eventually('the watch has started', () => received.length === 1);
      const written = [rev];
      const pauseReader = async (whilePaused?: () => Promise<unknown>) => {
        cluster.hostOf(reader).pause();
        // More than the socket buffers and the node's backlog hold, but less than its history.
        for (let count = 0; count < 50; count += 1)
          written.push((await client.set('/slow/large', 'x'.repeat(500_000))).rev);
        await eventually(
          'the node has cancelled the watch',
          async () => (await cluster.status('n1')).watches === 0,
        );
        await whilePaused?.();
        cluster.hostOf(reader).resume();
      };
      await pauseReader();
      await eventually('the watch has caught up', () => received.at(-1)?.rev === written.at(-1));
      expect(received.map(update => update.rev)).to.deep.equal(written);

      await pauseReader(() => compactHistory(client));
      await eventually('the watch has reset', () => received.at(-1)?.type === 'reset');
      expect(received.at(-1)?.keys).to.deep.equal(['/slow/begin', '/slow/large']);
      const before = received.slice(0, -1).map(update => update.rev);
      expect(before, 'what it had been sent by then').to.deep.equal(written.slice(0, before.length));
      const last = await client.set('/slow/last', '');
      await eventually('the watch continues', () => received.at(-1)?.rev === last.rev);
      expect(received.filter(({ type }) => type === 'reset')).to.have.length(1);
      await reader.close();
      await watchLoop;
    });

    const set = (key: string) => ({ op: 'set', key, value: '1' }) as const;
    const twoKeyTxn = (n: number) => ({ then: [set(`/every/${n}`), set('/every/both')] });
  }),
);
