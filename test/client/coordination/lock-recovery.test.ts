import { once } from 'node:events';
import { expect } from 'chai';
import type { Client, ClientError, Lock, LockOptions } from '../../../client/client.ts';
import { FaultyCluster } from '../../shared/faulty-cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';
import { outcomeOf } from '../outcome.ts';

describe(
  'locks after a fault',
  simulated(() => {
    const nodes = FaultyCluster.forEachTest();
    const { cluster } = nodes;
    const warnings = collectProcessWarnings(/a waiter for|waits for the store/);
    beforeEach(() => {
      warnings.length = 0;
      return nodes.bootstrap();
    });

    const queue = async (): Promise<string[]> =>
      (await cluster.request(await cluster.leader(), { op: 'list', prefix: '/locks/job/' })).keys;
    const loseQuorum = () => cluster.partition(cluster.ids.map(id => [id]));
    const socketsOf = (client: Client) => simulation().network.socketsOf(cluster.hostOf(client).name);

    /** A lock with a TTL of 60 s that was lost in an outage, which still lasts. */
    async function lostInOutage(): Promise<{ client: Client; lock: Lock }> {
      const client = cluster.client();
      const lock = await client.lock('job', { ttl: 60 });
      loseQuorum();
      await once(lock.lost, 'abort');
      return { client, lock };
    }

    describe('a lost lock', () => {
      slow.it(
        'is freed soon after the outage if it was released, and leaves no connection open',
        async () => {
          const { client, lock } = await lostInOutage();
          await lock.release();
          await advance(30_000);
          cluster.heal();
          await advance(12_000);
          expect({ queue: await queue(), sockets: socketsOf(client).length }).to.deep.equal({
            queue: [],
            sockets: 0,
          });
        },
      );

      slow.it('is freed over the connection of a watch, which stays open', async () => {
        const client = cluster.client();
        const states: boolean[] = [];
        outcomeOf(client.watch('/app/', { onCurrent: isCurrent => states.push(isCurrent) }).next());
        const lock = await client.lock('job', { ttl: 30 });
        for (const node of cluster.nodes) node.kill();
        await once(lock.lost, 'abort');
        await lock.release();
        await advance(10_000);
        await Promise.all(cluster.nodes.map(node => node.start()));
        await advance(15_000);
        expect({ queue: await queue(), states }).to.deep.equal({ queue: [], states: [true, false, true] });
      });

      slow.it('lets its process exit while the nodes hang, even if several are lost', async () => {
        const client = cluster.client();
        const releases: Promise<void>[] = [];
        for (let index = 0; index < 8; index += 1) {
          const lock = await client.lock(`job/${index}`, { ttl: 10 + index });
          releases.push(once(lock.lost, 'abort').then(() => lock.release()));
        }
        for (const node of cluster.nodes) node.pause();
        await Promise.all(releases);
        await advance(12_000);
        // A process exits at the first moment without a socket.
        let idleSeconds = 0;
        for (let second = 0; second < 30; second += 1, await advance(1_000))
          if (socketsOf(client).every(socket => socket.destroyed)) idleSeconds += 1;
        for (const node of cluster.nodes) node.resume();
        expect(idleSeconds).to.be.above(18);
      });

      slow.it('lasts until it expires while its holder still works', async () => {
        const { client, lock } = await lostInOutage();
        cluster.heal();
        await advance(30_000);
        await client.set('/result', 'late', { if: lock.guard });
        await lock.release();
        await advance(100);
        expect(await queue()).to.deep.equal([]);
      });

      for (const closes of [false, true])
        slow.it(
          `is kept for a tenth of its TTL${closes ? ', and longer if the client closes' : ''}`,
          async () => {
            const { client, lock } = await lostInOutage();
            const lostAt = now();
            cluster.heal();
            await lock.release();
            await cluster.leader();
            await client.get('/other');
            if (closes) await client.close();
            await advance(lostAt + 5_900 - now());
            expect(await queue()).to.deep.equal([lock.key]);
            await advance(500);
            expect(await queue()).to.deep.equal(closes ? [lock.key] : []);
          },
        );

      slow.it(
        'can be released and its client closed in the outage, at once and without an error',
        async () => {
          const { client, lock } = await lostInOutage();
          await lock.release();
          await advance(13_000);
          const startedAt = now();
          await client.close();
          expect(now() - startedAt).to.be.below(100);
          expect(client.unreleased).to.equal(undefined);
        },
      );
    });

    describe('a registration that is withdrawn late in an outage', () => {
      async function withdrawLate(): Promise<Client> {
        const client = cluster.client();
        const registration = await client.register('web', { id: 'a', address: 'a' }, { ttl: 60 });
        loseQuorum();
        await advance(125_000);
        await failureOf(registration.withdraw());
        return client;
      }

      slow.it('lets its process exit at once, and is removed soon after the outage otherwise', async () => {
        const client = await withdrawLate();
        let openSockets = 0;
        for (let second = 0; second < 4; second += 1) {
          await advance(1_000);
          openSockets += socketsOf(client).filter(socket => !socket.destroyed).length;
        }
        cluster.heal();
        await advance(15_000);
        const { size: services } = await cluster.client().serviceCounts();
        expect({ openSockets, services }).to.deep.equal({ openSockets: 0, services: 0 });
      });

      slow.it('is reported as unreleased when its client closes', async () => {
        const client = await withdrawLate();
        await client.close();
        expect(client.unreleased).to.include({ op: 'revoke' });
      });
    });

    slow.it('a candidate leads again soon after an outage that is longer than its TTL', async () => {
      let leaders = 0;
      for (const value of ['a', 'b', 'c'])
        void cluster.client().lead(
          'scheduler',
          value,
          async ({ signal }) => {
            leaders += 1;
            await once(signal, 'abort');
            leaders -= 1;
          },
          { ttl: 30 },
        );
      await advance(1_000);
      loseQuorum();
      await advance(35_000);
      expect(leaders).to.equal(0);
      cluster.heal();
      await advance(8_000);
      expect(leaders).to.equal(1);
    });

    slow.it('a waiter in an outage is rejected one request timeout after it has lost its lease', async () => {
      await cluster.client().lock('job', { ttl: 600 });
      const startedAt = now();
      const waiting = failureOf<ClientError>(cluster.client().lock('job'));
      await advance(100);
      loseQuorum();
      expect(await waiting).to.include({ retry: true });
      expect(now() - startedAt).to.be.within(9_000, 14_300);
      expect(warnings).to.deep.equal([]);
    });

    describe('a waiter whose only node has a full disk', () => {
      const waitAtFullNode = (options?: LockOptions) =>
        outcomeOf(cluster.client(['n3']).lock('job', options));

      slow.it('stops blocking a free lock after one TTL, and acquires it after the repair', async () => {
        await nodes.fillDisk('n3');
        const blind = waitAtFullNode();
        await advance(1_000);
        const next = outcomeOf(cluster.client(['n1']).lock('job'));
        await advance(8_000);
        expect(next.state).to.equal('pending');
        await advance(2_000);
        expect(next.state).to.equal('resolved');
        await next.value?.release();
        await advance(30_000);
        expect({ queue: await queue(), state: blind.state }).to.deep.equal({ queue: [], state: 'pending' });
        nodes.repair();
        await advance(5_000);
        expect(blind.value).to.include({ isHeld: true });
        expect(warnings.flatMap(text => /a waiter for [^,]*/.exec(text) ?? [])).to.deep.equal([
          'a waiter for the lock "job" leaves the queue',
          'a waiter for the lock "job" joins the queue again',
        ]);
      });

      slow.it('leaves within two TTLs if the disk fills up while it waits', async () => {
        const held = await cluster.client(['n1']).lock('job');
        waitAtFullNode();
        await advance(1_000);
        const next = outcomeOf(cluster.client(['n2']).lock('job'));
        await nodes.fillDisk('n3');
        await held.release();
        await advance(20_000);
        expect(next.state).to.equal('resolved');
      });

      slow.it('keeps its place if the disk is repaired within one TTL', async () => {
        await cluster.client(['n1']).lock('job');
        const holders: string[] = [];
        waitAtFullNode({ onWait: ({ value }) => void holders.push(value) });
        await advance(1_000);
        const before = await queue();
        await nodes.fillDisk('n3');
        await advance(8_000);
        nodes.repair();
        await advance(20_000);
        expect({ queue: await queue(), warnings, calls: holders.length }).to.deep.equal({
          queue: before,
          warnings: [],
          calls: 1,
        });
      });

      slow.it('is still rejected by an outage once it has left', async () => {
        await nodes.fillDisk('n3');
        const blind = waitAtFullNode();
        await advance(12_000);
        loseQuorum();
        await advance(14_300);
        expect(blind.state).to.equal('rejected');
      });
    });

    for (const fsyncSeconds of [2, 4])
      long.it(`waiters keep their places while every fsync takes ${fsyncSeconds} s`, async () => {
        const options = { ttl: 10 * fsyncSeconds };
        const held = await cluster.client().lock('job', { ttl: 600 });
        const waiters = cluster.ids.map(id => outcomeOf(cluster.client([id]).lock('job', options)));
        await advance(1_000);
        const before = await queue();
        for (const id of cluster.ids) nodes.disk(id).throttleUs = fsyncSeconds * 1_000_000;
        const writer = cluster.client(['n1'], { timeout: 60_000 });
        for (const endsAt = now() + 15 * fsyncSeconds * 1_000; now() < endsAt; await advance(1_000))
          writer.set('/other', 'x').catch(() => {});
        nodes.repair();
        await advance(10_000);
        expect({ queue: await queue(), warnings }).to.deep.equal({ queue: before, warnings: [] });
        await held.release();
        await advance(1_000);
        expect(waiters.filter(({ state }) => state === 'resolved')).to.have.length(1);
      });
  }),
);
