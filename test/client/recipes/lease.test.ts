import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { type ClientError, connect, type LeaseStatus } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { ProcessCluster, SINGLE_NODE_IF_QUICK } from '../../shared/process-cluster.ts';
import { collect, failureOf, rejection, reply, startScriptedServer } from '../../shared/scripted-server.ts';

describe('leases in the client', function () {
  this.timeout(90_000).slow(20_000);
  const fixture = ProcessCluster.forSuite(SINGLE_NODE_IF_QUICK);

  it('a lease can be granted, renewed, listed and revoked, and its keys are removed with it', async () => {
    const client = fixture.client();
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
  });

  long.it('leases() returns the leases of all pages', async () => {
    const client = fixture.client();
    const granted = await Promise.all(Array.from({ length: 1_100 }, () => client.grant(60)));
    const found = new Set((await collect<LeaseStatus>(client.leases())).map(({ lease }) => lease));
    expect(granted.every(({ lease }) => found.has(lease))).to.equal(true);
    await Promise.all(granted.map(({ lease }) => client.revoke(lease)));
  });

  long.it('a lease that is not renewed expires, but not before its TTL', async () => {
    const [owner, client] = [fixture.client(), fixture.client()];
    const startedAt = performance.now();
    const { lease } = await owner.grant(2);
    await owner.set('/l/left', '1', { lease });
    await eventually('the key has expired', async () => (await client.get('/l/left')).value === null);
    expect(performance.now() - startedAt).to.be.above(2_000);
  });

  long.it('a lease renewal fails over to another node if the current node returns errors', async () => {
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

  long.it('a lease is reported as lost before it can expire if no node can be reached', async () => {
    const client = fixture.client();
    const lease = await client.lease(3);
    for (const node of fixture.cluster.nodes) node.pause();
    // Timers fire in the order of their deadlines, even after a stall, so the lease's timer precedes this one.
    await sleep(lease.ttl * 1_000);
    expect(lease.lost.aborted).to.equal(true);
    expect(lease.isHeld).to.equal(false);
    expect(lease.lost.reason).to.include({ code: 'LEASE_NOT_FOUND' });
  });

  it('a lease that another client has revoked is reported as lost', async () => {
    const [owner, client] = [fixture.client(), fixture.client()];
    const lease = await owner.lease(2);
    await client.revoke(lease.id);
    await eventually('the lease is lost', () => lease.lost.aborted);
    expect(lease.isHeld).to.equal(false);
    await lease.revoke();
  });

  it('closing a client revokes its leases', async () => {
    const [owner, client] = [fixture.client(), fixture.client()];
    const lease = await owner.lease(60);
    await owner.set('/l/closed', '1', { lease: lease.id });
    await owner.close();
    expect((await client.get('/l/closed')).value).to.equal(null);
  });
});
