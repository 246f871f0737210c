import { expect } from 'chai';
import { type ClientError, connect, type LeaseStatus } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { collect, failureOf, rejection, reply, startScriptedServer } from '../../shared/scripted-server.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'leases in the client',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    slow.it(
      'a lease can be granted, renewed, listed and revoked, and its keys are removed with it',
      async () => {
        const client = cluster.client();
        const { lease, ttl } = await client.grant(60);
        expect(ttl).to.equal(60);
        await client.set('/l/a', '1', { lease });
        expect(await client.get('/l/a')).to.include({ lease });
        expect(await client.renew(lease)).to.include({ lease, ttl: 60 });
        const ownLease = (await collect<LeaseStatus>(client.leases())).find(status => status.lease === lease);
        expect(ownLease).to.include({ ttl: 60, keys: 1 });
        await client.revoke(lease);
        expect((await client.get('/l/a')).value).to.equal(null);
        expect(await failureOf<ClientError>(client.renew(lease))).to.include({ code: 'LEASE_NOT_FOUND' });
      },
    );

    long.it('leases() returns the leases of all pages', async () => {
      const client = cluster.client();
      const granted = await Promise.all(Array.from({ length: 1_100 }, () => client.grant(60)));
      const found = new Set((await collect<LeaseStatus>(client.leases())).map(({ lease }) => lease));
      expect(granted.every(({ lease }) => found.has(lease))).to.equal(true);
      await Promise.all(granted.map(({ lease }) => client.revoke(lease)));
    });

    long.it('a lease that is not renewed expires, but not before its TTL', async () => {
      const [owner, client] = [cluster.client(), cluster.client()];
      const startedAt = now();
      const { lease } = await owner.grant(2);
      await owner.set('/l/left', '1', { lease });
      await eventually('the key has expired', async () => (await client.get('/l/left')).value === null);
      expect(now() - startedAt).to.be.within(2_000, 2_500);
    });

    slow.it('a lease renewal fails over to another node if the current node returns errors', async () => {
      const resources: { close(): Promise<void> }[] = [];
      try {
        const rejectingServer = await startScriptedServer(({ op, id }, socket) =>
          reply(
            socket,
            id,
            op === 'grant' ? { ok: true, lease: 1, ttl: 3 } : rejection('TIMEOUT', false, true),
          ),
        );
        const other = await startScriptedServer(({ id }, socket) =>
          reply(socket, id, { ok: true, lease: 1, ttl: 3 }),
        );
        resources.push(rejectingServer, other);
        const client = connect([rejectingServer.address, other.address], { shuffle: false });
        resources.unshift(client);
        const lease = await client.lease(3);
        await other.waitForRequests(1);
        expect(other.received[0]).to.include({ op: 'renew', lease: 1 });
        expect(rejectingServer.received.map(({ op }) => op)).to.deep.equal(['grant', 'renew']);
        expect(lease.isHeld).to.equal(true);
      } finally {
        for (const resource of resources) await resource.close();
      }
    });

    it('a renewal whose reply was lost is retried without a session, unless sessions are off', async () => {
      const server = await startScriptedServer(({ id }, socket, requestNumber) => {
        if (requestNumber <= 2) socket.destroy();
        else reply(socket, id, { ok: true, lease: 1, ttl: 3 });
      });
      const [sessionless, client] = [connect(server.address, { session: false }), connect(server.address)];
      try {
        expect(await failureOf<ClientError>(sessionless.renew(1))).to.include({ definite: false });
        expect(await client.renew(1)).to.include({ ttl: 3 });
        expect(server.received.map(request => 'session' in request)).to.deep.equal([false, false, false]);
      } finally {
        for (const resource of [sessionless, client, server]) await resource.close();
      }
    });

    it('a lease is reported as lost before it can expire if no node can be reached', async () => {
      const client = cluster.client();
      const lease = await client.lease(3);
      for (const node of cluster.nodes) node.pause();
      await advance(2_650);
      expect(lease.isHeld).to.equal(true);
      await advance(52); // past 90% of the TTL
      expect(lease.lost.aborted).to.equal(true);
      expect(lease.isHeld).to.equal(false);
      expect(lease.lost.reason).to.include({ code: 'LEASE_NOT_FOUND' });
    });

    slow.it('a lease that another client has revoked is reported as lost', async () => {
      const [owner, client] = [cluster.client(), cluster.client()];
      const lease = await owner.lease(2);
      await client.revoke(lease.id);
      await eventually('the lease is lost', () => lease.lost.aborted);
      expect(lease.isHeld).to.equal(false);
      await lease.revoke();
    });

    it('closing a client revokes its leases', async () => {
      const [owner, client] = [cluster.client(), cluster.client()];
      const lease = await owner.lease(60);
      await owner.set('/l/closed', '1', { lease: lease.id });
      await owner.close();
      expect((await client.get('/l/closed')).value).to.equal(null);
    });
  }),
);
