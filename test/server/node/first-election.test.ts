import { expect } from 'chai';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { BOOTSTRAP_DELAY_MS } from '../../../src/wire/limits.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { IDS, ServedCluster } from './served-cluster.ts';

/** An election timeout of 10 to 20 s. */
const timing = { ...DEFAULT_TIMING, electionTicks: 200 };

describe(
  'the first election of a cluster with a long election timeout',
  simulated(() => {
    let cluster: ServedCluster;

    beforeEach(() => {
      cluster = new ServedCluster();
      return cluster.reserveAddresses();
    });
    afterEach(() => cluster.close());

    const serve = (...ids: string[]) =>
      Promise.all(ids.map(id => cluster.serve(id, { nodes: cluster.members(), timing })));
    const termsOf = (ids: readonly string[]) =>
      Promise.all(ids.map(async id => (await cluster.status(id)).term));

    it('follows the bootstrap delay at once, and the lowest id wins it', async () => {
      await serve(...IDS);
      await advance(BOOTSTRAP_DELAY_MS / 2);
      expect(await cluster.status('n1')).to.include({ role: 'uninitialised' });
      await advance(BOOTSTRAP_DELAY_MS / 2 + 200);
      expect(await cluster.status('n1')).to.include({ role: 'leader', term: 2 });
      expect(await cluster.set('n3', '/a', '1')).to.include({ ok: true });
    });

    slow.it('is held as soon as the lowest id has started, if that starts late', async () => {
      await serve('n2', 'n3');
      await advance(2_000);
      await serve('n1');
      await advance(BOOTSTRAP_DELAY_MS + 200);
      expect(await cluster.status('n1')).to.include({ role: 'leader', term: 2 });
    });

    slow.it(
      'waits for the timeout without the lowest id, which does not depose the winner later',
      async () => {
        const others = ['n2', 'n3'];
        await serve(...others);
        const nodes = Object.fromEntries(IDS.map(id => [id, cluster.address(id)]));
        expect(await cluster.request('n2', { op: 'init', nodes, force: true })).to.include({ ok: true });
        await advance(9_000);
        expect(await termsOf(others)).to.deep.equal([1, 1]);
        await advance(12_000);
        const leader = await cluster.leader(...others);
        const { term } = await cluster.status(leader);
        await serve('n1');
        await advance(3_000);
        expect(await cluster.status(leader)).to.include({ role: 'leader', term });
        expect(await cluster.status('n1')).to.include({ role: 'follower', term });
      },
    );

    slow.it('is the only one that skips the timeout: a restarted cluster waits for it', async () => {
      await serve(...IDS);
      await advance(1_000);
      await cluster.kill(...IDS);
      await serve(...IDS);
      await advance(9_000);
      expect(await termsOf(IDS)).to.deep.equal([2, 2, 2]);
      await advance(12_000);
      expect(await cluster.set('n1', '/a', '1')).to.include({ ok: true });
    });

    slow.it('is not repeated by the lowest id after it has lost its disk', async () => {
      await serve(...IDS);
      await advance(1_000);
      await cluster.set('n1', '/a', '1');
      await cluster.kill('n1');
      cluster.node('n1').wipe();
      await cluster.start('n1', { nodes: cluster.members(), bootstrapDelayMs: BOOTSTRAP_DELAY_MS, timing });
      await advance(2_000);
      expect(await cluster.status('n1')).to.include({ role: 'uninitialised', lost: true });
    });
  }),
);
