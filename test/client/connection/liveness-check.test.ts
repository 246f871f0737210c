import { expect } from 'chai';
import type { Call } from '../../../client/connection/call.ts';
import { LivenessCheck } from '../../../client/connection/liveness-check.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';

describe(
  'the liveness check of a client',
  simulated(() => {
    const checks: LivenessCheck[] = [];

    beforeEach(() => advance(50 - (currentPlatform().clock.date() % 50)));

    afterEach(() => {
      for (const check of checks.splice(0)) check.stop();
    });

    /** A client whose stream a node of this version has just accepted. The node answers each check at once. */
    function follow(random = () => 0.51) {
      const startedAt = now();
      const node = {
        lastReceivedAt: startedAt,
        reply: {} as object,
        asked: [] as string[],
        askedAt: [] as number[],
        isSearching: false,
        submit(call: Call) {
          node.asked.push(call.op);
          node.askedAt.push(10 * Math.round((now() - startedAt) / 10));
          node.lastReceivedAt = now();
          call.succeed({ ok: true, rev: 1, ...node.reply }, '');
        },
      };
      const check = new LivenessCheck({ clock: currentPlatform().clock, random }, node, {
        start: () => Object.assign(node, { isSearching: true }),
        stop: () => Object.assign(node, { isSearching: false }),
      });
      checks.push(check);
      check.run(true);
      check.run(false);
      return { node, check };
    }

    it('a silent node gets a ping every 2 s, whose reply tells whether it is behind', async () => {
      const { node } = follow();
      await advance(3_100);
      expect(node).to.deep.include({ asked: ['ping', 'ping'], askedAt: [1_000, 3_000], isSearching: false });
      node.reply = { behind: true };
      await advance(2_000);
      expect(node.isSearching).to.equal(true);
    });

    for (const [event, end] of Object.entries({
      'the node has caught up': (check: LivenessCheck) => check.observe(false),
      'the client has left the node': (check: LivenessCheck) => check.forgetNode(),
      'the client has no streams': (check: LivenessCheck) => check.stop(),
    }))
      it(`the search for a better node ends when ${event}`, () => {
        const { node, check } = follow();
        check.observe(true);
        expect(node.isSearching).to.equal(true);
        end(check);
        expect(node.isSearching).to.equal(false);
      });

    it('a client that has left a node that was behind checks the next node sooner', async () => {
      const [moved, restarted] = [follow(), follow()];
      moved.check.observe(true);
      for (const { check } of [moved, restarted]) {
        check.stop();
        check.forgetNode();
        check.run(true);
      }
      await advance(2_100);
      expect({ moved: moved.node.askedAt, restarted: restarted.node.askedAt }).to.deep.equal({
        moved: [1_250],
        restarted: [2_000],
      });
    });

    it('other traffic replaces the ping, which follows the last of it within 2 s', async () => {
      const { node } = follow(() => 0.999);
      for (let elapsed = 0; elapsed < 10_000; elapsed += 500) {
        await advance(500);
        node.lastReceivedAt = now();
      }
      expect(node.asked).to.deep.equal([]);
      await advance(2_001);
      expect(node.asked).to.deep.equal(['ping']);
    });

    it('clients that start together, or get the same change, do not ask together', async () => {
      const fleet = [0.11, 0.91].map(value => follow(() => value).node);
      await advance(1_900);
      expect(fleet.map(({ askedAt }) => askedAt)).to.deep.equal([[200], [1_800]]);
      for (const node of fleet) Object.assign(node, { lastReceivedAt: now(), askedAt: [] });
      await advance(2_000);
      const [early = 0, late = 0] = fleet.flatMap(({ askedAt }) => askedAt);
      expect(late - early).to.be.closeTo(800, 50);
    });

    it('while a stream is pending, the node is asked for its leader every 2 s, whatever else it sends', async () => {
      const { node, check } = follow();
      check.run(true);
      node.reply = { leader: null };
      for (let elapsed = 0; elapsed < 4_500; elapsed += 500) {
        await advance(500);
        node.lastReceivedAt = now();
      }
      expect(node).to.deep.include({ asked: ['hello', 'hello'], isSearching: true });
    });
  }),
);
