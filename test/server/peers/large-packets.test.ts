import { expect } from 'chai';
import { StallDetector } from '../../../server/peers/stall-detector.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const MTU_BYTES = 1_400;
const LARGE_VALUE = 'x'.repeat(3_000);

describe('the detection of a stalled main connection', () => {
  /** Checks every 100 ms for that long, and returns the last result. */
  function checker() {
    const detector = new StallDetector();
    let time = 0;
    const run = (durationMs: number, isBehind: boolean, bytesAt: (time: number) => number = () => 0) => {
      let isStalled = false;
      for (const end = time + durationMs; time < end; time += 100)
        isStalled = detector.check({ isBehind, bytesReceived: bytesAt(time) }, time);
      return isStalled;
    };
    return { detector, run, pause: (durationMs: number) => (time += durationMs) };
  }

  it('a connection is stalled after a second in which frames are due and no byte arrives', () => {
    const { run } = checker();
    expect([run(5_000, false), run(900, true), run(100, true), run(100, false)]).to.deep.equal([
      false,
      false,
      true,
      false,
    ]);
  });

  it('one byte counts as progress, and a pause of the process counts for little', () => {
    const { run, pause } = checker();
    expect(run(60_000, true, time => Math.floor(time / 900))).to.equal(false);
    run(100, false);
    pause(10_000);
    expect(run(200, true)).to.equal(false);
  });

  it('a stall outlasts the handshake of a new connection, until that delivers more', () => {
    const { detector, run } = checker();
    run(2_000, true, () => 50);
    detector.onReconnected();
    expect([run(100, true, () => 200), run(100, true, () => 201)]).to.deep.equal([true, false]);
  });
});

describe(
  'a cluster whose links drop large packets',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });
    let [leader, follower, other] = ['', '', ''];

    beforeEach(async () => {
      [leader = '', follower = '', other = ''] = await cluster.idsFromLeader();
      await advance(500);
    });

    function limitPackets(id: string, maxBytes: number): void {
      for (const peer of cluster.ids) simulation().network.dropLargePackets(id, peer, maxBytes);
    }

    async function noticesOf(id: string): Promise<{ code: string; message: string }[]> {
      return (await cluster.status(id)).notices ?? [];
    }

    slow.it(
      'the leader of those links is replaced in about two seconds, and the others name the cause',
      async () => {
        limitPackets(leader, MTU_BYTES);
        const start = now();
        const stuckWrite = cluster.set(leader, '/a', LARGE_VALUE);
        while ([undefined, leader].includes((await cluster.status(follower)).leader?.id)) await advance(50);
        expect(await cluster.set(follower, '/b', LARGE_VALUE)).to.include({ ok: true });
        expect(now() - start).to.be.below(3_000);
        const [notice] = await noticesOf(follower);
        expect(notice?.code).to.equal('link-stalled');
        expect(notice?.message).to.include(`whether the network from ${leader} drops large packets`);
        expect(await stuckWrite).to.include({ ok: false });
      },
    );

    long.it('the new leader stays, can hand over, and blames only the node with those links', async () => {
      limitPackets(leader, MTU_BYTES);
      await cluster.set(leader, '/a', LARGE_VALUE);
      await advance(1_000);
      const to = (await cluster.leader(follower, other)) === follower ? other : follower;
      expect(await cluster.request(follower, { op: 'transfer-leader', to })).to.include({ ok: true });
      const { term } = await cluster.status(to);
      for (let second = 0; second < 20; second += 1) {
        expect(await cluster.set(other, '/b', LARGE_VALUE)).to.include({ ok: true });
        await advance(1_000);
      }
      expect(await cluster.status(to)).to.include({ role: 'leader', term });
      for (const id of [follower, other])
        for (const { message } of await noticesOf(id)) expect(message).to.match(new RegExp(`^${leader} `));
      expect((await noticesOf(leader)).map(({ code }) => code)).to.include('link-stalled');
      limitPackets(leader, Number.POSITIVE_INFINITY);
      await cluster.waitForEqualState();
      await advance(6_000);
      for (const id of cluster.ids) expect(await noticesOf(id)).to.deep.equal([]);
    });

    for (const [asked, target] of [
      ['the leader', 'any node'],
      ['the leader', 'a follower'],
      ['a follower', 'any node'],
      ['a follower', 'itself'],
      ['a follower', 'the other follower'],
    ] as const)
      long.it(
        `a transfer that ${asked} is asked for, to ${target}, outlasts a stall that has just begun`,
        async () => {
          const to = target === 'any node' ? [] : [target === 'the other follower' ? other : follower];
          const address = cluster.address(asked === 'the leader' ? leader : follower);
          limitPackets(leader, MTU_BYTES);
          const stuckWrite = cluster.set(leader, '/a', LARGE_VALUE);
          await advance(20);
          const { status, err } = await cluster.run('transfer-leader', ...to, '--address', address);
          expect(status, err).to.equal(0);
          expect(await cluster.leader(follower, other)).to.be.oneOf(to.length > 0 ? to : [follower, other]);
          await stuckWrite;
        },
      );

    long.it('the leader is also replaced if the large writes come from its followers', async () => {
      limitPackets(leader, MTU_BYTES);
      const stuckWrites = [follower, other].map(id => cluster.set(id, '/a', LARGE_VALUE));
      for (let count = 0; count < 25; count += 1) {
        void cluster.set(leader, '/b', 'small');
        await advance(200);
      }
      await Promise.all(stuckWrites);
      for (const id of [follower, other])
        expect(await cluster.set(id, '/b', LARGE_VALUE)).to.include({ ok: true });
    });

    long.it('small writes commit again even if every link drops large packets', async () => {
      for (const id of cluster.ids) limitPackets(id, MTU_BYTES);
      await cluster.set(leader, '/a', LARGE_VALUE);
      await advance(5_000);
      for (const id of cluster.ids) expect(await cluster.set(id, '/b', 'small')).to.include({ ok: true });
    });

    long.it('a leader keeps its office while one follower still gets its entries', async () => {
      const { term } = await cluster.status(leader);
      limitPackets(follower, MTU_BYTES);
      for (let second = 0; second < 12; second += 1) {
        expect((await cluster.set(other, '/a', LARGE_VALUE)).error).to.equal(undefined);
        await advance(1_000);
      }
      expect(await cluster.status(leader)).to.include({ role: 'leader', term });
    });

    long.it('a leader keeps its office while an entry takes half a minute to arrive', async () => {
      const { term } = await cluster.status(leader);
      cluster.throttle(500_000);
      const write = { op: 'set', key: '/a', value: 'x'.repeat(1_000_000), timeout: 60_000 };
      const replies = await Promise.all([cluster.request(leader, write), cluster.request(leader, write)]);
      expect(replies.map(({ error }) => error)).to.deep.equal([undefined, undefined]);
      expect(await cluster.status(leader)).to.include({ role: 'leader', term });
    });
  }),
);
