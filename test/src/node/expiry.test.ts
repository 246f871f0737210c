import { setTimeout as pause } from 'node:timers/promises';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { slowdownFactor } from '../../../sim/deadline.ts';
import {
  eventually,
  healCluster,
  requesterFor,
  retryUntilFinal,
  startCluster,
  timeoutFactor,
} from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';

const TTL_SECONDS = 3;

describe('leases and sessions of real nodes', function () {
  this.timeout(120_000);
  let cluster: Cluster;
  let leader: string;
  const sendRequest = requesterFor(() => cluster);
  /** Scales lease TTLs at least as much as the election timeouts were scaled for machine load at startup. */
  const ttlFactor = () => Math.max(timeoutFactorAtStart, timeoutFactor());
  let timeoutFactorAtStart = 1;
  const others = () => cluster.ids.filter(id => id !== leader);

  const requestUntilFinal = (id: string, request: object) => retryUntilFinal(sendRequest, id, request);

  /** Waits until a key has expired. Returns the local times when it was last seen and first found missing. */
  async function waitForExpiry(
    id: string,
    key: string,
  ): Promise<{ readonly lastSeenAt: number; readonly missedAt: number }> {
    for (let lastSeenAt = performance.now(); ; await pause(20)) {
      const sentAt = performance.now();
      const { ok, value } = await sendRequest(id, { op: 'get', key }).catch(() => ({
        ok: false,
        value: undefined,
      }));
      if (!ok) continue;
      if (value === null) return { lastSeenAt, missedAt: performance.now() };
      lastSeenAt = sentAt;
    }
  }

  before(async () => {
    timeoutFactorAtStart = timeoutFactor();
    cluster = await startCluster({ stage: 6, nodes: 3 });
  });
  beforeEach(async () => {
    leader = await healCluster(cluster);
  });
  after(() => cluster.stop());

  async function waitForEqualHashes(): Promise<void> {
    await eventually('all nodes have the same applied index and hash', async () => {
      const [first, ...rest] = await Promise.all(cluster.ids.map(id => sendRequest(id, { op: 'hash' })));
      return rest.every(({ applied, hash }) => applied === first?.applied && hash === first?.hash);
    });
  }

  long.it('a lease keeps its remaining TTL when the leader dies, and expires afterwards', async () => {
    const [survivor = ''] = others();
    const ttl = Math.round(TTL_SECONDS * ttlFactor());
    const { lease } = await requestUntilFinal(leader, { op: 'grant', ttl });
    await requestUntilFinal(leader, { op: 'set', key: '/leased', value: '', lease });
    const sentAt = performance.now();
    expect(await requestUntilFinal(survivor, { op: 'renew', lease })).to.include({ ok: true });
    const renewed = performance.now();
    await cluster.node(leader).kill();
    await requestUntilFinal(survivor, { op: 'get', key: '/leased' });
    // Without a leader no lease expires, and several elections may be necessary.
    const due = Math.max(renewed + ttl * 1_000, performance.now());
    const { lastSeenAt, missedAt } = await waitForExpiry(survivor, '/leased');
    expect(missedAt - sentAt, 'too early').to.be.at.least(ttl * 1_000);
    expect(lastSeenAt - due, 'too late').to.be.lessThan(2_000 * slowdownFactor());
    await cluster.node(leader).restart();
    await waitForEqualHashes();
  });

  long.it('a lease renewed while the leader is paused is still valid when that leader resumes', async () => {
    const [survivor = ''] = others();
    // Long enough for an election on a machine that is busy.
    const ttl = Math.ceil(2 * TTL_SECONDS * ttlFactor());
    const { lease } = await requestUntilFinal(survivor, { op: 'grant', ttl });
    await requestUntilFinal(survivor, { op: 'set', key: '/leased', value: '', lease });
    cluster.node(leader).pause();
    const end = performance.now() + ttl * 1_000 + 2_000;
    // A request that is forwarded to a paused leader gets no reply, so it must be retried before the lease expires.
    const renewal = { op: 'renew', lease, timeout: 500 };
    for (; performance.now() < end; await pause(100))
      expect(await requestUntilFinal(survivor, renewal)).to.include({ ok: true });
    cluster.node(leader).resume();
    for (const id of cluster.ids) {
      expect(await requestUntilFinal(id, { op: 'get', key: '/leased' }), id).to.include({
        value: '',
        lease,
      });
    }
    const sentAt = performance.now();
    await requestUntilFinal(leader, renewal);
    const { missedAt } = await waitForExpiry(leader, '/leased');
    expect(missedAt - sentAt, 'too early').to.be.at.least(ttl * 1_000);
    await waitForEqualHashes();
  });

  long.it('a lease expires only when a majority is available', async () => {
    const ttl = Math.round(TTL_SECONDS * ttlFactor());
    const { lease } = await requestUntilFinal(leader, { op: 'grant', ttl });
    expect(await requestUntilFinal(leader, { op: 'set', key: '/leased', value: '', lease })).to.include({
      ok: true,
    });
    for (const id of others()) cluster.node(id).pause();
    const due = performance.now() + ttl * 1_000;
    await eventually('the TTL of the lease has elapsed', async () => {
      const { role } = await sendRequest(leader, { op: 'status' });
      return role !== 'leader' && performance.now() > due;
    });
    expect(await sendRequest(leader, { op: 'get', key: '/leased', read: 'stale' })).to.include({
      value: '',
      lease,
    });
    for (const id of others()) cluster.node(id).resume();
    await waitForExpiry(leader, '/leased');
    await waitForEqualHashes();
  });

  long.it(
    'a write in a session is applied once, whichever nodes receive it and whichever node leads',
    async () => {
      const { session } = await requestUntilFinal(leader, { op: 'session' });
      const change = { op: 'set', key: '/once', value: 'v', prev: true, session, seq: 1 };
      const first = await requestUntilFinal(leader, change);
      expect(first).to.include({ ok: true, prev: null });
      for (const id of cluster.ids) expect(await requestUntilFinal(id, change), id).to.deep.equal(first);
      await cluster.node(leader).kill();
      for (const id of others()) expect(await requestUntilFinal(id, change), id).to.deep.equal(first);
      await cluster.node(leader).restart();
      await Promise.all(cluster.nodes.map(node => node.kill()));
      await Promise.all(cluster.nodes.map(node => node.restart()));
      expect(await requestUntilFinal('n1', change)).to.deep.equal(first);
      expect(await requestUntilFinal('n1', { op: 'get', key: '/once' })).to.include({ version: 1 });
      await waitForEqualHashes();
    },
  );
});
