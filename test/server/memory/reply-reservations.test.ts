import { expect } from 'chai';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { type Release, ReplyQueue, ReplyReservations } from '../../../server/memory/reply-reservations.ts';
import { advance, simulated } from '../../shared/simulated.ts';

const MIB = 1_048_576;

describe(
  'a reply budget that one huge reply has filled',
  simulated(() => {
    let budget: ReplyReservations;
    let started: string[];
    let releaseHuge: Release;

    const connect = () => new ReplyQueue(budget, false);
    const reserve = (name: string, bytes: number, queue = connect()) =>
      queue.reserve(bytes, () => started.push(name));

    beforeEach(() => {
      budget = new ReplyReservations(32 * MIB, currentPlatform().clock);
      started = [];
      releaseHuge = connect().reserve(20 * MIB, () => {});
    });

    it('ordinary replies start within the reserved headroom, while huge replies wait', async () => {
      reserve('huge', 20 * MIB);
      const releases = Array.from({ length: 5 }, () => reserve('ordinary', MIB));
      await advance(1);
      expect(started).to.deep.equal(Array(4).fill('ordinary'));
      releases[0]?.();
      await advance(1);
      expect(started).to.deep.equal(Array(5).fill('ordinary'));
      releaseHuge();
      await advance(1);
      expect(started.at(-1)).to.equal('huge');
    });

    it('the newest and the oldest waiting connection are served alternately', async () => {
      for (const name of ['a', 'b', 'c', 'd']) reserve(name, 5 * MIB);
      releaseHuge();
      await advance(1);
      expect(started).to.deep.equal(['d', 'a', 'c', 'b']);
    });

    it('cancelling a queued huge reply unblocks the ordinary reply behind it', async () => {
      const queue = connect();
      const cancel = reserve('huge', 20 * MIB, queue);
      reserve('ordinary', MIB, queue);
      await advance(1);
      cancel();
      await advance(1);
      expect(started).to.deep.equal(['ordinary']);
    });
  }),
);

describe(
  'the reservations of one connection',
  simulated(() => {
    async function startedBehindUnreadReply(isMultiplexed: boolean): Promise<number> {
      const budget = new ReplyReservations(256 * MIB, currentPlatform().clock);
      const queue = new ReplyQueue(budget, isMultiplexed);
      queue.reserve(10 * MIB, () => {});
      let started = 0;
      for (let count = 0; count < 10; count += 1) {
        queue.reserve(MIB, () => {
          started += 1;
        });
      }
      await advance(1);
      return started;
    }

    it('an unread huge reply blocks later replies only if the client must read in order', async () => {
      expect(await startedBehindUnreadReply(false)).to.equal(0);
      expect(await startedBehindUnreadReply(true)).to.equal(4);
    });
  }),
);
