import { expect } from 'chai';
import { Notification } from '../../../../server/ports/requests.ts';
import {
  MAX_APPLY_DELAY_MS,
  MAX_PAUSE_MS,
  WatchPacing,
} from '../../../../server/replica/watches/watch-pacing.ts';
import { FakeClient } from '../fake-client.ts';
import { FakeNode } from '../fake-node.ts';

describe('pause credit for lagging watches', () => {
  const client = new FakeClient();
  let node: FakeNode;
  let reads: { isWaiting: boolean };
  let history: { addedCharacters: number; isFarBehind(): boolean };
  let pacing: WatchPacing;

  beforeEach(() => {
    node = new FakeNode();
    reads = { isWaiting: false };
    history = { addedCharacters: 0, isFarBehind: () => true };
    pacing = new WatchPacing({ ...node.context, store: { history } as never }, reads);
  });

  /** Returns false if the node does not pause. Otherwise the pause ends after `lengthMs`. */
  function pause(lengthMs = 1): boolean {
    const isPaused = pacing.pausesFor(0, () => {});
    node.clock.time += lengthMs;
    for (const { run } of node.clock.timers) run();
    node.clock.timers.clear();
    expect(node.takeCycle()).to.equal(isPaused);
    return isPaused;
  }

  /** Pauses for as long as the condition and the budget allow, and returns the number of pauses. */
  function countPauses(appliedCharacters: number, lengthMs = 1, condition = () => true): number {
    history.addedCharacters = appliedCharacters;
    let count = 0;
    while (count < 999 && condition() && pause(lengthMs)) count += 1;
    return count;
  }

  const read = (bytes: number, count = 1) =>
    pacing.recordRead(client, { bytes, notifications: Array(count).fill(new Notification({})) });

  it('a client earns a millisecond for each 8 KB that it reads, up to a limit', () => {
    const spend = () => countPauses(0, 1, () => pacing.hasCredit(client));
    expect(spend()).to.equal(0);
    read(0, 64);
    expect(spend()).to.equal(2);
    countPauses(0);
    for (const milliseconds of [2, 3]) read(milliseconds * 8_192 - 256);
    expect(countPauses(1e9, 1, () => pacing.hasCredit(client))).to.equal(5);
    read(1e9);
    countPauses(2e9);
    expect(pacing.hasCredit(client)).to.equal(false);
  });

  it('the node earns a millisecond for each 4 KB that it applies, and a late timer costs no more than one', () => {
    expect(countPauses(1e9, 50)).to.equal(MAX_PAUSE_MS);
    expect(countPauses(1e9 + 3 * 4_096, 0.5)).to.equal(6);
    expect([countPauses(0), countPauses(4_096)], 'after a snapshot').to.deep.equal([0, 1]);
  });

  it('entries are delayed for a limited time, which only a shrinking backlog without requests extends', () => {
    const mayPause = (periods: number, commitIndex: number, lastApplied: number) => {
      Object.assign(node.state, { commitIndex, lastApplied });
      node.clock.time = periods * MAX_APPLY_DELAY_MS;
      return pause();
    };
    expect([1, 1.9, 2].map(periods => mayPause(periods, 10, 0))).to.deep.equal([true, true, false]);
    node.follow('n2');
    reads.isWaiting = true;
    expect(mayPause(2, 10, 2), 'a read is waiting').to.equal(false);
    reads.isWaiting = false;
    expect([mayPause(2, 10, 2), mayPause(3, 11, 3), mayPause(3, 11, 4)]).to.deep.equal([true, false, true]);
    expect(mayPause(4, 99, 5), 'the backlog grows').to.equal(false);
    expect(mayPause(9, 99, 11), 'the delayed entries are applied').to.equal(true);
  });
});
