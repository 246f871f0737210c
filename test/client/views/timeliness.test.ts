import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { FaultyCluster } from '../../shared/faulty-cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';

/** The promise of docs/design/guarantees.md. */
const BOUND_MS = 5_000;

describe(
  'followers of a key at a node that is behind',
  simulated(() => {
    const nodes = FaultyCluster.forEachTest();
    const { cluster } = nodes;

    /** A cache of /app/ at the first of these nodes, and each address that its client has connected to since. */
    async function follow(ids: readonly string[]) {
      const client = cluster.client(ids);
      const cache = client.cached('/app/');
      await cache.ready;
      await advance(100);
      return { cache, moves: movesOf(client) };
    }

    function movesOf(client: Client): string[] {
      const moves: string[] = [];
      client.on('connected', ({ address }) => moves.push(address));
      return moves;
    }

    for (const fault of ['fillDisk', 'hangDisk', 'cutOff'] as const)
      (fault === 'fillDisk' ? it : slow.it)(`a cache has a change within 5 s after ${fault}`, async () => {
        await nodes.bootstrap();
        const { cache, moves } = await follow(['n3', 'n2', 'n1']);
        await nodes[fault]('n3');
        await cluster.set('n1', '/app/flag', 'on');
        await advance(BOUND_MS);
        expect({ value: cache.get('/app/flag'), isCurrent: cache.isCurrent, moves }).to.deep.equal({
          value: 'on',
          isCurrent: true,
          moves: [cluster.address('n2')],
        });
      });

    slow.it('a lock waiter gets its turn within 5 s', async () => {
      await nodes.bootstrap();
      const held = await cluster.client(['n1']).lock('/locks/a', { ttl: 60 });
      let hasTurn = false;
      const takeTurn = () => {
        hasTurn = true;
      };
      const waiting = cluster.client(['n3', 'n2']).withLock('/locks/a', takeTurn, { ttl: 60 });
      await advance(500);
      await nodes.fillDisk('n3');
      await held.release();
      await advance(BOUND_MS);
      expect(hasTurn).to.equal(true);
      await waiting;
    });

    slow.it('a cache skips the follower that is cut off together with its leader', async () => {
      await nodes.bootstrap(5);
      const { cache, moves } = await follow(['n1', 'n2', 'n3']);
      cluster.partition([['n1', 'n2']]);
      await advance(BOUND_MS);
      expect({ isCurrent: cache.isCurrent, moves }).to.deep.equal({
        isCurrent: true,
        moves: [cluster.address('n3')],
      });
    });

    slow.it('a cache does not call itself current at a second broken node that had no watchers', async () => {
      await nodes.bootstrap(5);
      const { cache } = await follow(['n5', 'n4', 'n3']);
      await Promise.all([nodes.fillDisk('n5'), nodes.fillDisk('n4')]);
      await cluster.set('n1', '/app/flag', 'on');
      await advance(3_200);
      for (let elapsedMs = 3_200; elapsedMs < BOUND_MS; elapsedMs += 50) {
        if (cache.isCurrent) expect(cache.get('/app/flag'), `after ${elapsedMs} ms`).to.equal('on');
        await advance(50);
      }
      expect(cache.get('/app/flag')).to.equal('on');
    });

    slow.it('with one address, a cache keeps its values, says so, and catches up by itself', async () => {
      await nodes.bootstrap();
      await cluster.set('n1', '/app/flag', 'off');
      const { cache, moves } = await follow(['n3']);
      await nodes.fillDisk('n3');
      await cluster.set('n1', '/app/flag', 'on');
      const state = () => ({ value: cache.get('/app/flag'), isCurrent: cache.isCurrent, moves });
      for (const waitMs of [BOUND_MS, 30_000]) {
        await advance(waitMs);
        expect(state()).to.deep.equal({ value: 'off', isCurrent: false, moves: [] });
      }
      nodes.repair();
      await advance(BOUND_MS);
      expect(state()).to.deep.equal({ value: 'on', isCurrent: true, moves: [] });
    });

    slow.it('the notice that a node is behind does not count as a confirmation of the values', async () => {
      await nodes.bootstrap();
      const { cache } = await follow(['n3']);
      // The notice then carries a revision that is new to the cache.
      await cluster.set('n1', '/other', 'x');
      await advance(200);
      await nodes.cutOff('n3');
      let elapsedMs = 0;
      for (; cache.isCurrent && elapsedMs < BOUND_MS; elapsedMs += 100) await advance(100);
      expect(cache.stale?.ageMs).to.be.at.least(elapsedMs);
    });

    for (const ending of ['close', 'abort'] as const)
      slow.it(`a watch that the application ends by ${ending} does not report an outage`, async () => {
        await nodes.bootstrap();
        const [client, controller, states] = [cluster.client(['n3']), new AbortController(), [] as boolean[]];
        const onCurrent = (isCurrent: boolean) => states.push(isCurrent);
        const updates = client.watch('/app/', { onCurrent, signal: controller.signal });
        const ended = updates.next().catch(error => error.name);
        await advance(100);
        if (ending === 'close') await client.close();
        else controller.abort();
        expect(await ended).to.deep.equal(
          ending === 'close' ? { done: true, value: undefined } : 'AbortError',
        );
        expect(states).to.deep.equal([true]);
      });

    slow.it('a watch reports when it stops and starts being current', async () => {
      await nodes.bootstrap();
      const log: unknown[] = [];
      const updates = cluster.client(['n3']).watch('/app/', { onCurrent: isCurrent => log.push(isCurrent) });
      const reading = (async () => {
        for await (const update of updates) log.push(update.type);
      })();
      await advance(100);
      await nodes.fillDisk('n3');
      await cluster.set('n1', '/app/flag', 'on');
      await advance(BOUND_MS);
      expect(log).to.deep.equal([true, false]);
      nodes.repair();
      await advance(BOUND_MS);
      expect(log).to.deep.equal([true, false, 'events', true]);
      await cluster.reset();
      await reading;
    });

    slow.it('the command watch warns within 5 s, and says when it has caught up', async () => {
      await nodes.bootstrap();
      const program = cluster.launch('watch', '/app/', '--address', cluster.address('n3'));
      await advance(1_000);
      await nodes.fillDisk('n3');
      await advance(BOUND_MS);
      expect(program.errors).to.include('not receiving changes').and.not.to.include('again');
      nodes.repair();
      await advance(BOUND_MS);
      expect(program.errors).to.include('receiving changes again');
    });

    describe('a move that would gain nothing', () => {
      const followEach = () =>
        Promise.all(cluster.ids.map(id => follow([id, ...cluster.ids.filter(other => other !== id)])));

      for (const fsyncMs of [2_000, 4_000])
        long.it(`no cache moves if every fsync takes ${fsyncMs} ms`, async () => {
          await nodes.bootstrap();
          const followers = await followEach();
          for (const id of cluster.ids) nodes.disk(id).throttleUs = fsyncMs * 1_000;
          for (let count = 0; count < 8; count += 1) {
            await cluster.request('n1', { op: 'set', key: '/app/n', value: `${count}`, timeout: 30_000 });
            for (const { cache, moves } of followers)
              expect({ isCurrent: cache.isCurrent, moves }).to.deep.equal({ isCurrent: true, moves: [] });
          }
        });

      slow.it('a cache does not move to a node that knows a leader, but is behind too', async () => {
        await nodes.bootstrap(5);
        const followers = [await follow(['n4', 'n5']), await follow(['n5'])];
        await nodes.fillDisk('n5');
        await advance(BOUND_MS);
        await nodes.fillDisk('n4');
        await advance(15_000);
        for (const { cache, moves } of followers)
          expect({ isCurrent: cache.isCurrent, moves }).to.deep.equal({ isCurrent: false, moves: [] });
      });

      slow.it('only the clients of a killed leader move', async () => {
        await nodes.bootstrap();
        const followers = await followEach();
        cluster.node('n1').kill();
        await advance(10_000);
        expect(followers.map(({ moves }) => moves.length)).to.deep.equal([1, 0, 0]);
      });

      long.it('without a quorum, caches stay, and are current soon after it returns', async () => {
        await nodes.bootstrap();
        const followers = await followEach();
        cluster.partition([['n1'], ['n2'], ['n3']]);
        await advance(60_000);
        for (const { cache, moves } of followers)
          expect({ isCurrent: cache.isCurrent, moves }).to.deep.equal({ isCurrent: false, moves: [] });
        cluster.heal();
        await advance(BOUND_MS);
        expect(followers.map(({ cache }) => cache.isCurrent)).to.deep.equal([true, true, true]);
      });

      long.it('a cache leaves a node whose disk stalls again and again only once', async () => {
        await nodes.bootstrap();
        const { moves } = await follow(['n3', 'n2', 'n1']);
        for (let stall = 0; stall < 4; stall += 1) {
          await nodes.hangDisk('n3');
          await advance(4_000);
          nodes.repair();
          await advance(6_000);
        }
        expect(moves).to.deep.equal([cluster.address('n2')]);
      });

      slow.it('a pause of the node does not make it behind', async () => {
        await nodes.bootstrap();
        const watcher = await LineClient.connect(cluster.address('n3'));
        await watcher.request({ op: 'watch', prefix: '/app/' });
        const prober = await cluster.connect(cluster.address('n3'));
        await advance(2_000);
        for (const id of ['n1', 'n2']) simulation().network.delay(id, 'n3', 200);
        cluster.node('n3').pause();
        await advance(5_000);
        cluster.node('n3').resume();
        for (let count = 0; count < 20; count += 1) {
          expect(await prober.request({ op: 'ping' })).not.to.have.property('behind');
          await advance(25);
        }
        await watcher.close();
      });
    });
  }),
);
