import { expect } from 'chai';
import type {
  Client,
  ClusterEvent,
  Entry,
  Instance,
  Lock,
  Transaction,
  WatchUpdate,
} from '../../client/client.ts';
import { eventually } from '../shared/cluster.ts';
import { collect } from '../shared/scripted-server.ts';

/** The environment in which a recipe is tested. */
export interface FaultContext {
  /** The TTL of leases in seconds: several times as long as a failover takes. */
  readonly ttl: number;
  /** The leader at the time of the fault. */
  faultedLeader(): string | undefined;
  /** A client that prefers the leader. */
  leaderClient(): Client;
  /** A client that prefers a follower. */
  followerClient(): Client;
  /** Signals that the fault has been injected. */
  readonly faultInjected: AbortSignal;
  /** Resolves when more than `ttl` seconds have passed since the fault. */
  waitPastTtl(): Promise<void>;
}

/** Starts a recipe, and resolves with the check that must hold during and after the fault. */
export type RecipeCase = (context: FaultContext) => Promise<() => Promise<void>>;

/** Repeats an action until it has completed a given number of times after the fault. */
function repeatPastFault(
  faultInjected: AbortSignal,
  times: number,
  work: (iteration: number) => Promise<unknown>,
) {
  const { promise: started, resolve: signalStarted } = Promise.withResolvers<void>();
  const done = (async () => {
    for (let iteration = 0, remaining = times; remaining > 0; iteration += 1) {
      await work(iteration);
      signalStarted();
      if (faultInjected.aborted) remaining -= 1;
    }
  })();
  // Prevents an unhandled rejection. A caller that awaits `done` still sees the failure.
  done.catch(() => {});
  return { firstRun: Promise.race([started, done]), done };
}

/** The items of an iterator so far, and its error if it failed. */
function follow<T>(items: AsyncIterable<T>): { readonly received: T[]; failure?: unknown } {
  const followed: { readonly received: T[]; failure?: unknown } = { received: [] };
  (async () => {
    for await (const item of items) followed.received.push(item);
  })().catch(error => {
    followed.failure = error;
  });
  return followed;
}

async function keepsLock({
  leaderClient,
  followerClient,
  ttl,
  waitPastTtl,
}: FaultContext): Promise<() => Promise<void>> {
  const [firstClient, secondClient] = [leaderClient(), followerClient()];
  const first = await firstClient.lock('trial', { ttl });
  let second: Lock | undefined;
  const waiter = secondClient.lock('trial', { ttl }).then(lock => {
    second = lock;
    return lock;
  });
  waiter.catch(() => {});
  await eventually(
    'the client is queued',
    async () => (await collect(firstClient.list('/locks/trial/'))).length === 2,
  );
  return async () => {
    await firstClient.set('/trial/lock', 'one', { if: first.guard });
    await waitPastTtl();
    expect(first.lost.aborted, String(first.lost.reason)).to.equal(false);
    expect(first.isHeld).to.equal(true);
    expect(second).to.equal(undefined);
    await first.release();
    const next = await waiter;
    expect(next.fence).to.be.above(first.fence);
    await secondClient.set('/trial/lock', 'two', { if: next.guard });
  };
}

async function hasOneLeader({
  leaderClient,
  followerClient,
  faultInjected,
}: FaultContext): Promise<() => Promise<void>> {
  const observer = followerClient();
  let leaderCount = 0;
  let terms = 0;
  const candidates = [leaderClient(), followerClient(), followerClient()].map((client, index) =>
    repeatPastFault(faultInjected, 3, async () => {
      const leadership = await client.elect('trial', String(index), { ttl: 60 });
      leaderCount += 1;
      expect(leaderCount).to.equal(1);
      await client.set('/trial/elected', String(index), { if: leadership.guard });
      expect(leadership.isHeld).to.equal(true);
      terms += 1;
      leaderCount -= 1;
      await leadership.resign();
    }),
  );
  await Promise.all(candidates.map(({ firstRun }) => firstRun));
  return async () => {
    await Promise.all(candidates.map(({ done }) => done));
    expect(await observer.leader('trial')).to.equal(null);
    expect((await observer.get('/trial/elected')).version).to.equal(terms);
  };
}

async function deliversEachRevisionOnce({
  leaderClient,
  followerClient,
  faultInjected,
}: FaultContext): Promise<() => Promise<void>> {
  const writer = followerClient();
  const prefix = '/trial/watched/';
  const { rev } = await writer.set(`${prefix}both`, '');
  const written = [rev];
  const watches = [leaderClient(), followerClient()].map(client =>
    follow<WatchUpdate>(client.watch(prefix, { from: rev })),
  );
  const set = (key: string) => ({ op: 'set', key: `${prefix}${key}`, value: '' }) as const;
  const writeLoop = repeatPastFault(faultInjected, 20, async iteration => {
    const reply = await writer.txn({ then: [set(String(iteration)), set('both')] });
    written.push(reply.rev);
  });
  await writeLoop.firstRun;
  return async () => {
    await writeLoop.done;
    for (const watch of watches) {
      await eventually(
        'all events have arrived',
        () => watch.failure || watch.received.length >= written.length,
      );
      expect(watch.failure).to.equal(undefined);
      expect(watch.received.map(update => update.rev)).to.deep.equal(written);
      for (const update of watch.received.slice(1)) {
        expect(update.type === 'events' && update.events.length, 'both keys of each').to.equal(2);
      }
    }
  };
}

async function cacheConverges({
  leaderClient,
  followerClient,
  faultInjected,
}: FaultContext): Promise<() => Promise<void>> {
  const writer = leaderClient();
  const prefix = '/trial/cached/';
  await writer.set(`${prefix}0`, 'begin');
  const caches = [leaderClient(), followerClient()].map(client => client.cached(prefix));
  await Promise.all(caches.map(({ ready }) => ready));
  const writeLoop = repeatPastFault(faultInjected, 20, async iteration => {
    await writer.set(`${prefix}${iteration % 17}`, String(iteration));
    if (iteration % 5 === 0) await writer.remove(`${prefix}${(iteration * 7) % 17}`);
  });
  await writeLoop.firstRun;
  return async () => {
    await writeLoop.done;
    const { rev } = await writer.set(`${prefix}last`, 'yes');
    const entries = await collect<Entry>(writer.list(prefix, { values: true }));
    for (const cache of caches) {
      await eventually('the cache has caught up', () => cache.rev >= rev);
      expect(cache.entries()).to.deep.equal(entries);
    }
  };
}

async function appliesTransfersOnce({
  leaderClient,
  followerClient,
  faultInjected,
}: FaultContext): Promise<() => Promise<void>> {
  const clients = [leaderClient(), followerClient()];
  const [client = leaderClient()] = clients;
  const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g'] as const;
  await Promise.all(names.map(name => client.set(`/trial/bank/${name}`, '100')));
  const transfer = (client: Client, name: string, iteration: number) => {
    const accountAt = (index: number) => names[index % names.length];
    const [from, to] = [
      accountAt(iteration * iteration),
      accountAt(iteration * iteration + 1 + (iteration % 2)),
    ];
    return client.transaction(async (tx: Transaction) => {
      const [a, b] = [Number(await tx.get(`/trial/bank/${from}`)), Number(await tx.get(`/trial/bank/${to}`))];
      tx.set(`/trial/bank/${from}`, String(a - 1));
      tx.set(`/trial/bank/${to}`, String(b + 1));
      tx.set(`/trial/log/${name}-${iteration}`, `${from} to ${to}`);
    });
  };
  let count = 0;
  const transfers = clients.map((client, index) =>
    repeatPastFault(faultInjected, 10, async iteration => {
      await transfer(client, String(index), iteration);
      count += 1;
    }),
  );
  await Promise.all(transfers.map(({ firstRun }) => firstRun));
  return async () => {
    await Promise.all(transfers.map(({ done }) => done));
    const log = await collect<Entry>(client.list('/trial/log/', { values: true }));
    expect(log).to.have.length(count);
    for (const { key, version } of log) expect(version, key).to.equal(1);
    for (const name of names) {
      const debited = log.filter(({ value }) => value?.startsWith(`${name} to`)).length;
      const credited = log.filter(({ value }) => value?.endsWith(`to ${name}`)).length;
      const { value } = await client.get(`/trial/bank/${name}`);
      expect(Number(value), `what ${name} has is what the log says`).to.equal(100 - debited + credited);
    }
  };
}

async function appliesWritesOnce({
  leaderClient,
  followerClient,
  faultInjected,
}: FaultContext): Promise<() => Promise<void>> {
  let count = 0;
  const clients = [leaderClient(), followerClient()];
  const writes = Array.from({ length: 8 }, (_, index) =>
    repeatPastFault(faultInjected, 10, async iteration => {
      await clients[index % 2]?.set('/trial/once', `${index} ${iteration}`);
      count += 1;
    }),
  );
  await Promise.all(writes.map(({ firstRun }) => firstRun));
  return async () => {
    await Promise.all(writes.map(({ done }) => done));
    const { version } = (await clients[0]?.get('/trial/once')) ?? {};
    expect(version, 'one version for each write').to.equal(count);
  };
}

async function keepsLease({
  leaderClient,
  followerClient,
  ttl,
  waitPastTtl,
}: FaultContext): Promise<() => Promise<void>> {
  const [first, second] = [followerClient(), leaderClient()];
  const clients = [first, second];
  const keys = () => collect(first.list('/trial/leased/'));
  const leases = await Promise.all(clients.map(client => client.lease(ttl)));
  await Promise.all(
    leases.map((lease, index) => clients[index]?.set(`/trial/leased/${index}`, '', { lease: lease.id })),
  );
  return async () => {
    await waitPastTtl();
    for (const lease of leases) {
      expect(lease.lost.aborted, String(lease.lost.reason)).to.equal(false);
      expect(lease.isHeld).to.equal(true);
    }
    expect(await keys()).to.have.length(2);
    await Promise.all(leases.map(lease => lease.revoke()));
    for (const lease of leases) expect(lease.lost.aborted, 'what is let go is not lost').to.equal(false);
    expect(await keys()).to.deep.equal([]);
  };
}

async function staysRegistered({
  leaderClient,
  followerClient,
  ttl,
  waitPastTtl,
}: FaultContext): Promise<() => Promise<void>> {
  const ids = ['a', 'b'];
  const registrations = await Promise.all(
    [leaderClient(), followerClient()].map((client, index) =>
      client.register('trial', { id: ids[index] ?? '', address: 'x' }, { ttl }),
    ),
  );
  const lists = [leaderClient(), followerClient()].map(client => client.services('trial'));
  await Promise.all(lists.map(({ ready }) => ready));
  const changes: (readonly Instance[])[] = [];
  for (const list of lists) list.onChange(instances => changes.push(instances));
  return async () => {
    await waitPastTtl();
    for (const registration of registrations) expect(registration.isThere).to.equal(true);
    for (const list of lists) expect(list.list().map(({ id }) => id)).to.deep.equal(ids);
    expect(changes).to.deep.equal([]);
    await Promise.all(registrations.map(registration => registration.withdraw()));
    await eventually('all service lists are empty', () => lists.every(list => list.list().length === 0));
  };
}

async function reportsLeader({ faultedLeader, followerClient }: FaultContext): Promise<() => Promise<void>> {
  const { received } = follow<ClusterEvent>(followerClient().watchCluster());
  const leaders = () => received.flatMap(event => (event.type === 'leader' && event.id ? [event.id] : []));
  await eventually('a leader is reported', () => leaders().length > 0);
  return () =>
    eventually('the next leader is reported', () => ![undefined, faultedLeader()].includes(leaders().at(-1)));
}

/** The recipes, each with the guarantee that it must keep. */
export const RECIPE_CASES: Readonly<Record<string, RecipeCase>> = {
  'an election has one leader at a time': hasOneLeader,
  'a watch gets each revision once and in order': deliversEachRevisionOnce,
  'a cache ends with the same keys as the store': cacheConverges,
  'each transaction is applied exactly once': appliesTransfersOnce,
  'each change is applied once, even if its reply was lost': appliesWritesOnce,
  'a watch of the cluster reports the new leader': reportsLeader,
  'a lease is renewed far beyond its time, and its key remains': keepsLease,
  'a lock is kept, and then passes to the next client': keepsLock,
  'a registered instance never disappears from the list': staysRegistered,
};
