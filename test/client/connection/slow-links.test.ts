import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import { TestCertificates } from '../../shared/certificates.ts';
import { LoadBalancer } from '../../shared/load-balancer.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'a client whose nodes are slow to admit it',
  simulated(() => {
    const cluster = TestCluster.forEachTest({});
    let proxies: LoadBalancer[] = [];

    beforeEach(async () => {
      proxies = await Promise.all(cluster.addresses.map(address => LoadBalancer.listen(address)));
    });
    afterEach(() => Promise.all(proxies.map(proxy => proxy.close())));

    function connectInOrder() {
      const addresses = proxies.map(({ address }) => address);
      return connect(addresses, { shuffle: false });
    }

    for (const [fault, strike] of [
      ['restarts', () => cluster.node('n1').restart()],
      ['freezes', () => cluster.node('n1').pause()],
    ] as const) {
      slow.it(`keeps its lock if its node ${fault}, and each node needs 3 s`, async () => {
        await using client = connectInOrder();
        const lock = await client.lock('job');
        for (const proxy of proxies) proxy.admissionDelayMs = 3_000;
        await advance(3_000); // until just before the first renewal
        await strike();
        await advance(12_000);
        expect(lock.isHeld).to.equal(true);
        expect(await client.set('/k', 'v', { if: lock.guard })).to.include({ ok: true });
      });
    }

    it('waits only a second for a frozen node before it uses the next', async () => {
      await cluster.elect('n2');
      cluster.node('n1').pause();
      await using client = connectInOrder();
      const startedAt = now();
      await client.request('remove', { key: '/k' }, { timeout: 2_000 });
      expect(now() - startedAt).to.be.within(1_000, 1_700);
    });
  }),
);

long.describe('a client with failFast and TLS', () => {
  const cluster = TestCluster.forEachTest();

  it('finishes a handshake that takes longer than its connect timeout', async () => {
    const certificates = await TestCertificates.make();
    cluster.connect = address => certificates.connect(address);
    await cluster.bootstrap({ nodes: 1, security: certificates.security('n1') });
    const proxy = await LoadBalancer.listen(cluster.address('n1'));
    proxy.admissionDelayMs = 1_200;
    try {
      const tls = { ca: readFileSync(certificates.path('ca.crt')) };
      await using client = connect(`raftlines://${proxy.address}`, { tls, failFast: true, timeout: 60_000 });
      expect(await client.status()).to.include({ node: 'n1' });
    } finally {
      await proxy.close();
      certificates.remove();
    }
  });
});
