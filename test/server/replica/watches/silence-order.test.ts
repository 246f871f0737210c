import { expect } from 'chai';
import { SilenceOrder } from '../../../../server/replica/watches/silence-order.ts';
import { LIVE, type Watcher } from '../../../../server/replica/watches/watcher.ts';
import { Rng } from '../../../../sim/core/rng.ts';

describe('the order of silent watchers', () => {
  it('finds the same watchers as a scan, whichever are notified or closed', () => {
    const rng = new Rng(1);
    const order = new SilenceOrder();
    const watchers: Watcher[] = [];
    for (let now = 0; now < 500; now += 1) {
      const isNew = watchers.length === 0 || rng.chance(0.2);
      if (isNew) watchers.push({ id: now, state: LIVE } as Watcher);
      const watcher = isNew ? (watchers.at(-1) as Watcher) : rng.pick(watchers);
      if (isNew || rng.chance(0.8)) order.markNotified(watcher, now);
      else {
        watcher.state = { is: 'closed' };
        order.delete(watcher);
      }
      const since = now - rng.below(30);
      const silent = watchers.filter(({ state, notifiedAt }) => state === LIVE && notifiedAt <= since);
      expect(order.silentSince(since).map(({ id }) => id)).to.have.members(silent.map(({ id }) => id));
    }
  });
});
