import { expect } from 'chai';
import type { Client, ClientError, Entry } from '../../../client/client.ts';
import type { Fields } from '../../../client/connection/call.ts';
import { LockQueue, type QueueEntry } from '../../../client/coordination/lock-queue.ts';
import type { CallOptions } from '../../../client/options.ts';
import { RootContext } from '../../../client/root.ts';
import { DEFAULT_REQUEST_TIMEOUT_MS } from '../../../src/wire/limits.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { collect, failureOf } from '../../shared/scripted-server.ts';
import { advance, date, now, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'locks and elections in the client',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    const queueLength = async (client: Client, name: string) =>
      (await collect(client.list(`/locks/${name}/`))).length;

    long.it(
      'a lock is held by one client at a time, in the order of the requests, with increasing fencing tokens',
      async () => {
        const clients = Array.from({ length: 6 }, () => cluster.client());
        const order: number[] = [];
        const fences: number[] = [];
        let holderCount = 0;
        const attempts: Promise<void>[] = [];
        for (const [index, client] of clients.entries()) {
          attempts.push(
            (async () => {
              const lock = await client.lock('fair');
              holderCount += 1;
              expect(holderCount).to.equal(1);
              expect(lock.isHeld).to.equal(true);
              expect(lock.guard).to.deep.equal({ key: lock.key, create: lock.fence });
              order.push(index);
              fences.push(lock.fence);
              if (index === 0)
                await eventually(
                  'all the others wait',
                  async () => (await queueLength(client, 'fair')) === 6,
                );
              await client.set('/locks-test/fair', String(index), { if: lock.guard });
              holderCount -= 1;
              await lock.release();
              expect(lock.isHeld).to.equal(false);
              expect(lock.lost.aborted).to.equal(false);
            })(),
          );
          await eventually('the client is queued', async () => {
            return order.includes(index) || (await queueLength(clients[0] as Client, 'fair')) > index;
          });
        }
        await Promise.all(attempts);
        expect(order).to.deep.equal([0, 1, 2, 3, 4, 5]);
        expect(fences).to.deep.equal([...fences].sort((a, b) => a - b));
        expect(await queueLength(clients[0] as Client, 'fair')).to.equal(0);
      },
    );

    slow.it(
      'withLock releases the lock when the callback finishes, and propagates its result or error',
      async () => {
        const client = cluster.client();
        const result = await client.withLock('work', async lock => {
          await client.set('/locks-test/work', 'done', { if: lock.guard });
          return lock;
        });
        expect(result.isHeld).to.equal(false);
        const workError = new Error('the migration is wrong');
        const work = client.withLock('work', () => {
          throw workError;
        });
        expect(await failureOf(work)).to.equal(workError);
        expect(await queueLength(client, 'work')).to.equal(0);
      },
    );

    long.it('an error from the critical section is not masked by a failed release', async () => {
      const workError = new Error('the migration is wrong');
      const work = async () => {
        for (const node of cluster.nodes) node.kill();
        throw workError;
      };
      // With `failFast`, the release fails as soon as every node has refused the connection.
      const client = cluster.client(undefined, { failFast: true });
      expect(await failureOf(client.withLock('outage', work, { ttl: 2 }))).to.equal(workError);
      await Promise.all(cluster.nodes.map(node => node.start()));
      await cluster.idsFromLeader();
      const inBlock = async () => {
        await using _lock = await client.lock('outage', { ttl: 2 });
        await work();
      };
      expect(await failureOf(inBlock())).to.equal(workError);
    });

    slow.it(
      'await using releases locks, leases, registrations and clients at the end of their block',
      async () => {
        const other = cluster.client();
        const keys = async () => (await collect(other.list('/'))).filter(key => key.includes('block'));
        {
          await using client = cluster.client();
          await using lock = await client.lock('block');
          await using leadership = await client.elect('block', 'me');
          await using registration = await client.register('block', { id: 'me', address: 'a' });
          await using lease = await client.lease(60);
          await client.set('/block', '1', { lease: lease.id });
          expect([lock, leadership, lease].every(({ isHeld }) => isHeld) && registration.isThere).to.equal(
            true,
          );
          expect(await keys()).to.have.length(4);
        }
        expect(await keys()).to.deep.equal([]);
      },
    );

    long.it('a lock timeout error names the lock and its current holder', async () => {
      const [first, second] = [cluster.client(), cluster.client()];
      const lock = await first.lock('taken', { value: 'machine 1' });
      const noWaitError = await failureOf<ClientError>(second.lock('taken', { wait: 0 }));
      expect(noWaitError).to.include({ code: 'CONFLICT', definite: true, retry: true });
      expect(noWaitError.message).to.equal('the lock "taken" is not free: "machine 1" has it');
      expect(noWaitError.failure.holder).to.equal('machine 1');
      const startedAt = now();
      const timeoutError = await failureOf<ClientError>(second.lock('taken', { wait: 2 }));
      expect(now() - startedAt).to.be.within(2_000, 2_001);
      expect(timeoutError.message).to.equal(
        'the lock "taken" is not free, and was not within 2 s: "machine 1" has it',
      );
      const stop = new AbortController();
      const onWait = () => stop.abort();
      const stopped = await failureOf<ClientError>(second.lock('taken', { signal: stop.signal, onWait }));
      expect(stopped).to.include({ name: 'AbortError' });
      expect(stopped.message).to.equal('the wait for the lock "taken" was interrupted: "machine 1" has it');
      await eventually('the queue has no waiters', async () => (await queueLength(first, 'taken')) === 1);
      await lock.release();
      await (await second.lock('taken', { wait: 0 })).release();
      expect(await failureOf(second.lock('taken', { wait: -1 }))).to.include({ code: 'BAD_REQUEST' });
    });

    describe('at a round trip of 150 ms', () => {
      function distantClient(): Client {
        const client = cluster.client();
        const { name } = cluster.hostOf(client);
        for (const id of cluster.ids) simulation().network.delay(name, id, 150);
        return client;
      }

      it('a free lock is acquired although that takes longer than `wait`', async () => {
        const startedAt = now();
        const lock = await distantClient().lock('distant', { wait: 0.2 });
        expect(now() - startedAt).to.be.above(200);
        await lock.release();
      });

      slow.it('a held lock is a CONFLICT as soon as its holder is known', async () => {
        await cluster.client().lock('distant', { value: 'machine 1' });
        const startedAt = now();
        const error = await failureOf<ClientError>(distantClient().lock('distant', { wait: 0.2 }));
        expect(error.failure).to.include({ code: 'CONFLICT', holder: 'machine 1' });
        expect(now() - startedAt).to.be.below(1_500);
      });
    });

    slow.it('a limited wait for a lock ends with TIMEOUT if no node responds', async () => {
      for (const node of cluster.nodes) node.pause();
      const startedAt = now();
      const error = await failureOf<ClientError>(cluster.client().lock('silent', { wait: 1 }));
      expect(error.failure).to.include({ code: 'TIMEOUT', definite: true, holder: undefined });
      expect(now() - startedAt).to.be.at.most(1_000 + DEFAULT_REQUEST_TIMEOUT_MS + 1);
    });

    slow.it('a limited wait for a lock ends on time if every node refuses the connection', async () => {
      await Promise.all(cluster.ids.map(id => cluster.stop(id)));
      const startedAt = now();
      const error = await failureOf<ClientError>(cluster.client().lock('refused', { wait: 1 }));
      expect(error.failure).to.include({ code: 'TIMEOUT', definite: true, holder: undefined });
      expect(now() - startedAt).to.be.within(1_000, 1_001);
    });

    long.it('a limited wait for a lock ends on time if the nodes have no leader', async () => {
      const connected = cluster.client();
      await connected.set('/a', '');
      cluster.partition(cluster.ids.map(id => [id]));
      await advance(3_000);
      for (const client of [connected, cluster.client()]) {
        const startedAt = now();
        const error = await failureOf<ClientError>(client.lock('leaderless', { wait: 1 }));
        expect(error.failure).to.include({ code: 'TIMEOUT', definite: true, holder: undefined });
        expect(now() - startedAt).to.be.within(1_000, 1_050);
      }
    });

    it('locks whose names share a prefix are independent', async () => {
      const client = cluster.client();
      const locks = await Promise.all(['a', 'a/b', 'a/b/c', 'ab'].map(name => client.lock(name)));
      expect(locks.every(({ isHeld }) => isHeld)).to.equal(true);
      await Promise.all(locks.map(lock => lock.release()));
      expect(await failureOf<ClientError>(client.lock(''))).to.include({ code: 'BAD_REQUEST' });
    });

    slow.it('an unleased key under a lock or election prefix does not count as a holder', async () => {
      const client = cluster.client();
      for (const key of ['/locks/hand/README', '/locks/hand/17', '/elections/hand/17'])
        await client.set(key, 'x');
      expect(await client.leader('hand')).to.equal(null);
      const lock = await client.lock('hand');
      const leadership = await client.elect('hand', 'me');
      expect((await client.leader('hand'))?.value).to.equal('me');
      // Overwriting the key detaches its lease. If it still counted as the holder, the lock would never expire.
      await client.set(lock.key, 'x', { if: lock.guard });
      await eventually('the lock is lost', () => lock.lost.aborted);
      await leadership.resign();
    });

    slow.it(
      'a release that reaches no node fails with the expiry time of the lock, and is retried in the background',
      async () => {
        const client = cluster.client();
        const lock = await client.lock('unheard', { ttl: 60 });
        for (const node of cluster.nodes) node.pause();
        const startedAt = date();
        const error = await failureOf<ClientError>(lock.release());
        expect(error).to.include({ definite: false, retry: true });
        expect(error.message).to.include('not released yet').and.include(String(error.failure.until));
        expect(Date.parse(String(error.failure.until))).to.be.within(startedAt + 61_999, startedAt + 62_001);
        const closingClient = cluster.client();
        for (const node of cluster.nodes) node.resume();
        await eventually(
          'the lock is released',
          async () => (await queueLength(closingClient, 'unheard')) === 0,
        );
        await closingClient.lock('unclosed', { ttl: 60 });
        for (const node of cluster.nodes) node.pause();
        await closingClient.close();
        expect(closingClient.unreleased?.failure).to.have.property('until');
      },
    );

    slow.it('a waiting client leaves the queue when it aborts or closes', async () => {
      const [firstClient, secondClient, thirdClient, fourthClient] = [
        cluster.client(),
        cluster.client(),
        cluster.client(),
        cluster.client(),
      ];
      const first = await firstClient.lock('left');
      const abort = new AbortController();
      const second = failureOf<ClientError>(secondClient.lock('left', { signal: abort.signal }));
      await eventually('the client is queued', async () => (await queueLength(firstClient, 'left')) === 2);
      const third = failureOf<ClientError>(thirdClient.lock('left'));
      await eventually('the client is queued', async () => (await queueLength(firstClient, 'left')) === 3);
      const fourth = fourthClient.lock('left');
      await eventually('the client is queued', async () => (await queueLength(firstClient, 'left')) === 4);
      abort.abort('enough');
      expect(await second).to.include({ name: 'AbortError', cause: 'enough' });
      await eventually(
        'the queue entry is removed',
        async () => (await queueLength(firstClient, 'left')) === 3,
      );
      await thirdClient.close();
      expect(await third).to.be.instanceOf(Error);
      await firstClient.close();
      expect(first.lost.aborted).to.equal(false);
      expect((await fourth).isHeld).to.equal(true);
    });

    it('onWait is called only for a client that has to wait', async () => {
      const [firstClient, secondClient] = [cluster.client(), cluster.client()];
      const events: string[] = [];
      const first = await firstClient.lock('told', { onWait: () => events.push('first') });
      const second = secondClient.lock('told', { onWait: () => events.push('second') });
      await eventually('onWait is called for the second client', () => events.includes('second'));
      await first.release();
      await (await second).release();
      expect(events).to.deep.equal(['second']);
    });

    long.it('a paused holder loses its lock, and its late write is rejected', async () => {
      const [holder, client] = [cluster.client(), cluster.client()];
      const lock = await holder.lock('paused');
      await holder.set('/guarded', 'before', { if: lock.guard });
      expect(lock.isHeld).to.equal(true);
      cluster.hostOf(holder).pause();

      const next = await client.lock('paused');
      expect(next.fence).to.be.above(lock.fence);
      await client.set('/guarded', 'of the next', { if: next.guard });

      // The holder writes before it has noticed that its lease has expired.
      expect(lock.lost.aborted).to.equal(false);
      const lateWrite = failureOf<ClientError>(holder.set('/guarded', 'late', { if: lock.guard }));
      cluster.hostOf(holder).resume();
      expect(await lateWrite).to.include({ code: 'CONFLICT' });
      expect([lock.lost.aborted, lock.isHeld]).to.deep.equal([true, false]);
      expect((await client.get('/guarded')).value).to.equal('of the next');
    });

    long.it('the lock of a killed process passes to the next client when its lease expires', async () => {
      const holder = cluster.client();
      const startedAt = now();
      await holder.lock('killed', { ttl: 2 });
      cluster.hostOf(holder).kill();
      const next = await cluster.client().lock('killed');
      expect(next.isHeld).to.equal(true);
      expect(now() - startedAt).to.be.within(2_000, 2_500);
    });

    slow.it('a lock is lost at once if its key is removed or its lease is revoked', async () => {
      const [first, second] = [cluster.client(), cluster.client()];
      const removed = await first.lock('removed', { ttl: 60 });
      await second.remove(removed.key);
      await eventually('the lock is lost', () => removed.lost.aborted);
      expect(removed.isHeld).to.equal(false);
      expect(String(removed.lost.reason)).to.include('was removed');
      const revoked = await first.lock('revoked', { ttl: 60 });
      const { lease } = await second.get(revoked.key);
      await second.revoke(Number(lease));
      await eventually('the lock is lost', () => revoked.lost.aborted);
    });

    for (const [cause, invalidateEntry] of Object.entries({
      'its key was removed': (client: Client, { key }: Entry) => client.remove(key),
      'its lease was revoked': (client: Client, { lease = 0 }: Entry) => client.revoke(lease),
    })) {
      slow.it(`a waiting client joins the end of the queue again if ${cause}`, async () => {
        const clients = [cluster.client(), cluster.client(), cluster.client()] as const;
        const [firstClient, secondClient, thirdClient] = clients;
        const queue = () => collect(firstClient.list('/locks/again/', { values: true }));
        const first = await firstClient.lock('again', { ttl: 60 });
        const second = secondClient.lock('again', { ttl: 60 });
        await eventually('the client is queued', async () => (await queue()).length === 2);
        const [ticket] = (await queue()).filter(({ key }) => key !== first.key);
        const third = thirdClient.lock('again', { ttl: 60 });
        await eventually('the client is queued', async () => (await queue()).length === 3);
        await invalidateEntry(firstClient, ticket as Entry);
        await eventually('the client is queued again', async () => {
          const keys = (await queue()).map(({ key }) => key);
          return keys.length === 3 && !keys.includes(ticket?.key ?? '');
        });
        await first.release();
        expect((await third).fence, 'who came before it came back').to.be.above(first.fence);
        await (await third).release();
        expect((await second).fence).to.be.above((await third).fence);
        await (await second).release();
      });
    }

    long.it('a released lock wakes only the next waiting client', async () => {
      const requestCounts = { list: 0, watch: 0, entries: 0 };
      class CountingContext extends RootContext {
        override async request<Op extends string>(op: Op, fields: Fields, options?: CallOptions) {
          if (op === 'list') requestCounts.list += 1;
          const reply = await super.request(op, fields, options);
          requestCounts.entries += (reply.entries as readonly Entry[] | undefined)?.length ?? 0;
          return reply;
        }

        override open(...args: Parameters<RootContext['open']>) {
          requestCounts.watch += 1;
          return super.open(...args);
        }
      }
      const context = new CountingContext(cluster.addresses, {});
      const queue = new LockQueue(context, '/locks/herd/');
      const heldEntries: QueueEntry[] = [];
      const acquisitions = Array.from({ length: 20 }, async (_, n) => {
        heldEntries.push(await queue.acquire(String(n), { ttl: 60 }));
      });
      const client = cluster.client();
      const keys = async () => {
        const { keys: found } = await client.request('list', { prefix: '/locks/herd/' });
        return (found as string[]).length;
      };
      await eventually(
        'all clients are queued',
        async () => (await keys()) === 20 && heldEntries.length === 1,
      );
      // Each client watches its own key, and all but the holder also watch their predecessor's.
      await eventually('each watches two keys', () => requestCounts.watch === 39);
      const before = { ...requestCounts };
      await heldEntries[0]?.release();
      await eventually('the next client holds the lock', () => heldEntries.length === 2);
      expect(requestCounts.list - before.list, 'one has looked').to.equal(1);
      expect(requestCounts.watch - before.watch, 'and watches what it watched').to.equal(0);
      for (let index = 1; index < 20; index += 1) {
        requestCounts.entries = 0;
        await heldEntries[index]?.release();
        await eventually(
          'the next client holds the lock',
          () => heldEntries.length > index + 1 || index === 19,
        );
        const next = heldEntries[index + 1];
        if (next !== undefined) expect(requestCounts.entries).to.equal(1);
      }
      await Promise.all(acquisitions);
      expect(heldEntries.map(({ create }) => create)).to.deep.equal(
        heldEntries.map(({ create }) => create).sort((a, b) => a - b),
      );
      await context.close();
    });

    it('an election has one leader at a time, whose value other clients can read', async () => {
      const [firstClient, secondClient] = [cluster.client(), cluster.client()];
      expect(await firstClient.leader('e')).to.equal(null);
      const first = await firstClient.elect('e', 'one');
      expect(await secondClient.leader('e')).to.deep.equal({
        value: 'one',
        key: first.key,
        fence: first.fence,
      });
      expect(first).to.include({ name: 'e', value: 'one', isHeld: true });
      const second = secondClient.elect('e', 'two');
      await first.resign();
      expect((await second).fence).to.be.above(first.fence);
      expect((await firstClient.leader('e'))?.value).to.equal('two');
      await (await second).resign();
      expect(await firstClient.leader('e')).to.equal(null);
    });
  }),
);
