import { expect } from 'chai';
import type { Call, EtcdNode } from '../../../../server/api/etcd/call.ts';
import { errorFromFailure } from '../../../../server/api/etcd/errors.ts';
import { WaitQueue } from '../../../../server/api/etcd/queue.ts';
import { failure } from '../../../../src/wire/errors.ts';
import type { Request } from '../../../../src/wire/ops.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated, simulation } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { WITH_ETCD } from './etcd-cluster.ts';
import { ScriptedNode } from './scripted-node.ts';

describe(
  'the queue of a lock',
  simulated(() => {
    it('a client keeps its queue position while there is no leader', async () => {
      const requestedOps: string[] = [];
      const send = async ({ op }: Request) => {
        requestedOps.push(op);
        // Another client is ahead in the queue until there is a leader again.
        if (op === 'txn') return { rev: 7, results: [{ create: 0 }, {}, { entries: [{ key: 'jobs/1' }] }] };
        if (requestedOps.length < 4) throw errorFromFailure(failure('NO_LEADER', 'no leader is known here'));
        if (requestedOps.length < 6)
          throw errorFromFailure(failure('TIMEOUT', 'the leader has not answered'));
        return { rev: 8, create: 7, entries: [] };
      };
      const call = { onCancelled: () => () => {} } as unknown as Call;
      const entry = await new WaitQueue(
        { send, clock: simulation().main.clock, server: new ScriptedNode().server } as unknown as EtcdNode,
        'jobs',
        'lost',
      ).enter(2, '', call);
      expect(entry).to.deep.equal({ key: 'jobs/2', lease: 2, create: 7, rev: 8 });
      expect(requestedOps).to.deep.equal(['txn', ...Array(3).fill(['get', 'range']).flat()]);
    });
  }),
);

describe(
  'the lock service of etcd',
  simulated(() => {
    const cluster = TestCluster.forSuite(WITH_ETCD);
    const clientOf = (id: string) => new EtcdClient(cluster.etcdAddress(id));

    /** Grants a lease at a running node. */
    const grant = async (ttl = 60) => (await cluster.request('n1', { op: 'grant', ttl })).lease as number;
    const lock = (name: string, lease: number, node = 'n1') => clientOf(node).call('Lock', { name, lease });
    const unlock = (key: unknown, node = 'n1') => clientOf(node).call('Unlock', { key: String(key) });
    const keysOf = async (name: string) =>
      (await cluster.request('n1', { op: 'list', prefix: `${name}/` })).keys as string[];

    long.it('the holder’s key contains its lease id, and waiters follow in arrival order', async () => {
      const leases = [await grant(), await grant(), await grant(), await grant()];
      const { key, header } = await lock('jobs', leases[0] ?? 0);
      expect(String(key)).to.equal(`jobs/${leases[0]?.toString(16)}`);
      // A node replies to a ping at once, possibly before it has applied the write.
      expect(header).to.include({
        revision: (await cluster.request('n1', { op: 'get', key: String(key) })).rev,
      });
      const order: number[] = [];
      const waiting = [];
      for (const [index, lease] of leases.slice(1).entries()) {
        const node = `n${index + 1}`;
        const acquired = lock('jobs', lease, node).then(async reply => {
          order.push(lease);
          await unlock(reply.key, node);
        });
        waiting.push(acquired);
        await eventually('the client is queued', async () => (await keysOf('jobs')).length === index + 2);
      }
      expect(order).to.deep.equal([]);
      await unlock(key);
      await Promise.all(waiting);
      expect(order).to.deep.equal(leases.slice(1));
      expect(await keysOf('jobs')).to.deep.equal([]);
    });

    slow.it('a repeated Lock call by the holder succeeds at once', async () => {
      const lease = await grant();
      const first = await lock('twice', lease);
      const second = await lock('twice', lease, 'n2');
      expect(second.key).to.deep.equal(first.key);
      await unlock(first.key);
    });

    it('a cancelled Lock call leaves no key behind', async () => {
      const { key } = await lock('left', await grant());
      const waiter = lock('left', await grant(), 'n2');
      await eventually('the client is queued', async () => (await keysOf('left')).length === 2);
      waiter.cancel();
      await waiter.catch(() => {});
      await eventually('the key of the waiter is removed', async () => (await keysOf('left')).length === 1);
      await unlock(key);
    });

    slow.it(
      'a cancelled call does not remove the queue entry of a later call with the same lease',
      async () => {
        const { key } = await lock('moved', await grant());
        const lease = await grant();
        const firstLock = lock('moved', lease, 'n2');
        await eventually('the client is queued', async () => (await keysOf('moved')).length === 2);
        const version = async () =>
          (await cluster.request('n1', { op: 'get', key: `moved/${lease.toString(16)}` })).version;
        const secondLock = lock('moved', lease, 'n3');
        await eventually('the later one waits, too', async () => (await version()) === 2);
        firstLock.cancel();
        await firstLock.catch(() => {});
        await unlock(key);
        expect(await keysOf('moved')).to.deep.equal([String((await secondLock).key)]);
        await unlock((await secondLock).key);
      },
    );

    slow.it('a waiter whose lease is revoked gets an error without waiting for the lock', async () => {
      const { key } = await lock('ended', await grant());
      const lease = await grant();
      const waiter = lock('ended', lease, 'n2').catch(error => error);
      await eventually('the client is queued', async () => (await keysOf('ended')).length === 2);
      await cluster.request('n3', { op: 'revoke', lease });
      expect((await waiter).details).to.equal('mutex: session is expired');
      await unlock(key);
    });

    it('Lock rejects an unknown lease, and grants a new lease if none is given', async () => {
      const rejected = await lock('none', 999).catch(error => error);
      expect([rejected.code, rejected.details]).to.deep.equal([2, 'etcdserver: requested lease not found']);
      const { key } = await lock('none', 0);
      expect((await cluster.request('n1', { op: 'get', key: String(key) })).lease).to.be.a('number');
      await unlock(key);
    });

    long.it('the first waiter gets the lock after the holder and the leader are killed', async () => {
      const leader = await cluster.leader();
      const [first = '', other = ''] = cluster.ids.filter(id => id !== leader);
      const holder = await lock('killed', await grant(), leader);
      const entries = async () => {
        const list = { op: 'list', prefix: 'killed/', values: true };
        const { entries } = await cluster.request(first, list);
        return entries as readonly { readonly key: string; readonly create: number }[];
      };
      const waiting = [first, other].map(async node => lock('killed', await grant(), node));
      await eventually('both clients are queued', async () => (await entries()).length === 3);
      // A call fails if the leader dies before replying to its write. A node that watches the queue has that reply.
      for (const id of [first, other])
        await eventually(
          `${id} watches the queue`,
          async () => (await cluster.request(id, { op: 'status' })).watches > 0,
        );
      await cluster.request(leader, { op: 'set', key: String(holder.key), value: '', lease: await grant(2) });
      cluster.node(leader).kill();
      const { key } = await Promise.race(waiting);
      const remaining = await entries();
      expect(remaining.map(({ create }) => create).sort((a, b) => a - b)[0]).to.equal(
        remaining.find(entry => entry.key === String(key))?.create,
      );
      await unlock(key, first);
      await Promise.all(waiting);
    });
  }),
);
