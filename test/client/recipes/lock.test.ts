import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import split2 from 'split2';
import { parseAddresses } from '../../../client/addresses.ts';
import { Call } from '../../../client/call.ts';
import { type Client, type ClientError, connect, type Entry, type Success } from '../../../client/client.ts';
import { Exchange } from '../../../client/exchange.ts';
import { LineLink } from '../../../client/line-link.ts';
import { currentPlatform } from '../../../client/platform.ts';
import type { ClientContext } from '../../../client/recipes/context.ts';
import { LockQueue, type QueueEntry } from '../../../client/recipes/lock.ts';
import { eventually, timeoutFactor } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { ProcessCluster, SINGLE_NODE_IF_QUICK } from '../../shared/process-cluster.ts';
import { collect, failureOf } from '../../shared/scripted-server.ts';
import { skip } from '../../shared/skip.ts';

const LOCK_HOLDER_SCRIPT = fileURLToPath(new URL('lock-holder.js', import.meta.url));

describe('locks and elections in the client', function () {
  this.timeout(90_000).slow(20_000);
  const fixture = ProcessCluster.forSuite(SINGLE_NODE_IF_QUICK);
  const children: ChildProcess[] = [];

  afterEach(() => {
    for (const child of children.splice(0)) child.kill('SIGKILL');
  });

  /** A process that competes for the lock, and its output so far. */
  function startHolder(name: string, ttl: number) {
    const child = spawn(
      process.execPath,
      [LOCK_HOLDER_SCRIPT, fixture.cluster.addresses.join(','), name, String(ttl)],
      {
        stdio: ['pipe', 'pipe', 'inherit'],
      },
    );
    children.push(child);
    const messages: Record<string, unknown>[] = [];
    child.stdout.pipe(split2()).on('data', (line: string) => messages.push(JSON.parse(line)));
    const waitForField = async (field: string): Promise<Record<string, unknown>> => {
      await eventually(`the holder prints "${field}"`, () => messages.some(message => field in message));
      return messages.find(message => field in message) ?? {};
    };
    return { child, said: messages, hears: waitForField };
  }

  const queueLength = async (client: Client, name: string) =>
    (await collect(client.list(`/locks/${name}/`))).length;

  it('a lock is held by one client at a time, in the order of the requests, with increasing fencing tokens', async () => {
    const clients = Array.from({ length: 6 }, () => fixture.client());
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
            await eventually('all the others wait', async () => (await queueLength(client, 'fair')) === 6);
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
  });

  it('withLock releases the lock when the callback finishes, and propagates its result or error', async () => {
    const client = fixture.client();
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
  });

  long.it('an error from the critical section is not masked by a failed release', async () => {
    const workError = new Error('the migration is wrong');
    const work = async () => {
      await Promise.all(fixture.cluster.nodes.map(node => node.kill()));
      throw workError;
    };
    // With `failFast`, the release fails as soon as every node has refused the connection.
    const client = fixture.client(undefined, { timeout: 30_000, failFast: true });
    expect(await failureOf(client.withLock('outage', work, { ttl: 2 }))).to.equal(workError);
    await Promise.all(fixture.cluster.nodes.map(node => node.start()));
    await fixture.idsFromLeader();
    const inBlock = async () => {
      await using _lock = await client.lock('outage', { ttl: 2 });
      await work();
    };
    expect(await failureOf(inBlock())).to.equal(workError);
  });

  it('await using releases locks, leases, registrations and clients at the end of their block', async () => {
    const other = fixture.client();
    const keys = async () => (await collect(other.list('/'))).filter(key => key.includes('block'));
    {
      await using client = fixture.client();
      await using lock = await client.lock('block');
      await using leadership = await client.elect('block', 'me');
      await using registration = await client.register('block', { id: 'me', address: 'a' });
      await using lease = await client.lease(60);
      await client.set('/block', '1', { lease: lease.id });
      expect([lock, leadership, lease].every(({ isHeld }) => isHeld) && registration.isThere).to.equal(true);
      expect(await keys()).to.have.length(4);
    }
    expect(await keys()).to.deep.equal([]);
  });

  it('a lock timeout error names the lock and its current holder', async () => {
    const [first, second] = [fixture.client(), fixture.client()];
    const lock = await first.lock('taken', { value: 'machine 1' });
    const noWaitError = await failureOf<ClientError>(second.lock('taken', { wait: 0 }));
    expect(noWaitError).to.include({ code: 'CONFLICT', definite: true, retry: true });
    expect(noWaitError.message).to.equal('the lock "taken" is not free: "machine 1" has it');
    expect(noWaitError.failure.holder).to.equal('machine 1');
    const timeoutError = await failureOf<ClientError>(second.lock('taken', { wait: 2 }));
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

  it('locks whose names share a prefix are independent', async () => {
    const client = fixture.client();
    const locks = await Promise.all(['a', 'a/b', 'a/b/c', 'ab'].map(name => client.lock(name)));
    expect(locks.every(({ isHeld }) => isHeld)).to.equal(true);
    await Promise.all(locks.map(lock => lock.release()));
    expect(await failureOf<ClientError>(client.lock(''))).to.include({ code: 'BAD_REQUEST' });
  });

  it('an unleased key under a lock or election prefix does not count as a holder', async () => {
    const client = fixture.client();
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

  long.it(
    'a release that reaches no node fails with the expiry time of the lock, and is retried in the background',
    async () => {
      // The release waits out this timeout, but the requests that acquire the lock must also fit within it.
      const client = fixture.client(undefined, { timeout: 3_000 });
      const lock = await client.lock('unheard', { ttl: 60 });
      for (const node of fixture.cluster.nodes) node.pause();
      const startedAt = Date.now();
      const error = await failureOf<ClientError>(lock.release());
      expect(error).to.include({ definite: false, retry: true });
      expect(error.message).to.include('not released yet').and.include(String(error.failure.until));
      expect(Date.parse(String(error.failure.until))).to.be.within(startedAt + 60_000, Date.now() + 62_000);
      const closingClient = connect(fixture.cluster.addresses);
      for (const node of fixture.cluster.nodes) node.resume();
      await eventually(
        'the lock is released',
        async () => (await queueLength(closingClient, 'unheard')) === 0,
      );
      await closingClient.lock('unclosed', { ttl: 60 });
      for (const node of fixture.cluster.nodes) node.pause();
      await closingClient.close();
      expect(closingClient.unreleased?.failure).to.have.property('until');
    },
  );

  it('a waiting client leaves the queue when it aborts or closes', async () => {
    const [firstClient, secondClient, thirdClient, fourthClient] = [
      fixture.client(),
      fixture.client(),
      fixture.client(),
      fixture.client(),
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
    const [firstClient, secondClient] = [fixture.client(), fixture.client()];
    const events: string[] = [];
    const first = await firstClient.lock('told', { onWait: () => events.push('first') });
    const second = secondClient.lock('told', { onWait: () => events.push('second') });
    await eventually('onWait is called for the second client', () => events.includes('second'));
    await first.release();
    await (await second).release();
    expect(events).to.deep.equal(['second']);
  });

  long.it('a paused holder loses its lock, and its late write is rejected', async function () {
    if (process.platform === 'win32') skip(this, 'does not run on Windows'); // Windows has no SIGSTOP
    const pausedHolder = startHolder('paused', Math.ceil(2 * timeoutFactor()));
    const { fence } = await pausedHolder.hears('fence');
    pausedHolder.child.stdin?.write('before\n');
    expect(await pausedHolder.hears('wrote')).to.include({ wrote: 'before', isHeld: true });
    pausedHolder.child.kill('SIGSTOP');

    const client = fixture.client();
    const next = await client.lock('paused', { ttl: 5 });
    expect(next.fence).to.be.above(Number(fence));
    await client.set('/guarded', 'of the next', { if: next.guard });

    // Once resumed, the holder handles the queued write before it notices that its lease has expired.
    pausedHolder.child.stdin?.write('late\n');
    pausedHolder.child.kill('SIGCONT');
    expect(await pausedHolder.hears('refused')).to.include({ refused: 'late', code: 'CONFLICT' });
    expect(await pausedHolder.hears('lost')).to.include({ isHeld: false });
    expect((await client.get('/guarded')).value).to.equal('of the next');
  });

  long.it('the lock of a killed process passes to the next client when its lease expires', async () => {
    const killed = startHolder('killed', 2);
    await killed.hears('fence');
    killed.child.kill('SIGKILL');
    await once(killed.child, 'exit');
    const next = await fixture.client().lock('killed');
    expect(next.isHeld).to.equal(true);
  });

  it('a lock is lost at once if its key is removed or its lease is revoked', async () => {
    const [first, second] = [fixture.client(), fixture.client()];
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
    long.it(`a waiting client joins the end of the queue again if ${cause}`, async () => {
      const clients = [fixture.client(), fixture.client(), fixture.client()] as const;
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

  it('a released lock wakes only the next waiting client', async () => {
    const exchange = new Exchange(parseAddresses(fixture.cluster.addresses), {
      platform: currentPlatform(),
      dial: (address, owner) => new LineLink(currentPlatform(), address, owner),
      failFast: false,
      session: {},
    });
    const requestCounts = { list: 0, watch: 0, entries: 0 };
    const context: ClientContext = {
      ...currentPlatform(),
      timeout: 5_000,
      failFast: false,
      request: (op, fields, { timeout = 5_000, signal } = {}) => {
        if (op === 'list') requestCounts.list += 1;
        return new Promise((resolve, reject) => {
          const summarizeReply = (reply: Success | string) => {
            const { entries = [] } = reply as { entries?: readonly Entry[] };
            requestCounts.entries += entries.length;
            resolve(reply as Success);
          };
          exchange.submit(new Call(context.clock, { op, fields, timeout }, summarizeReply, reject), signal);
        });
      },
      open: (op, fields, listener) => {
        requestCounts.watch += 1;
        return exchange.open(op, fields, 5_000, listener);
      },
      canonicalKey: key => key,
      absoluteKey: key => key,
      switchNode: () => {},
      get clusterLevel() {
        return exchange.clusterLevel;
      },
      get clusterReplaced() {
        return exchange.clusterReplaced;
      },
      endOnClose: () => () => {},
    };
    const queue = new LockQueue(context, '/locks/herd/');
    // Clients from before version 0.3.0 read the whole queue. Both kinds of client wait for the same lock.
    const oldLevelQueue = new LockQueue({ ...context, clusterLevel: 3 }, '/locks/herd/');
    const heldEntries: QueueEntry[] = [];
    /** The queue entries of the clients that read only their neighbours. */
    const limitedEntries = new Set<QueueEntry>();
    const acquisitions = Array.from({ length: 20 }, async (_, n) => {
      const isLegacyClient = n % 3 === 0;
      const ticket = await (isLegacyClient ? oldLevelQueue : queue).acquire(String(n), { ttl: 60 });
      if (!isLegacyClient) limitedEntries.add(ticket);
      heldEntries.push(ticket);
    });
    const client = fixture.client();
    const keys = async () => {
      const { keys: found } = await client.request('list', { prefix: '/locks/herd/' });
      return (found as string[]).length;
    };
    await eventually('all clients are queued', async () => (await keys()) === 20 && heldEntries.length === 1);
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
      if (next !== undefined && limitedEntries.has(next)) expect(requestCounts.entries).to.equal(1);
    }
    await Promise.all(acquisitions);
    expect(heldEntries.map(({ create }) => create)).to.deep.equal(
      heldEntries.map(({ create }) => create).sort((a, b) => a - b),
    );
    await exchange.close();
  });

  it('an election has one leader at a time, whose value other clients can read', async () => {
    const [firstClient, secondClient] = [fixture.client(), fixture.client()];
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
});
