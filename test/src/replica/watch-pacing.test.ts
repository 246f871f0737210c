import { expect } from 'chai';
import { MAX_APPLY_DELAY_MS, MAX_PAUSE_MS, WatchPacing } from '../../../src/replica/watch-pacing.ts';
import { FakeClient } from './fake-client.ts';

const BACKLOG = { commit: 0, applied: 0, isAwaited: false };

describe('pause credit for lagging watches', () => {
  const client = new FakeClient();
  let pacing: WatchPacing;

  beforeEach(() => {
    pacing = new WatchPacing();
  });

  /** Pauses for as long as the condition and the budget allow, and returns the number of pauses. */
  function countPauses(appliedCharacters: number, lengthMs = 1, condition = () => true): number {
    let count = 0;
    for (; count < 999 && condition() && pacing.pause(BACKLOG, appliedCharacters, 7); count += 1) {
      expect(pacing.isPaused).to.equal(true);
      pacing.resume(7 + lengthMs);
    }
    expect(pacing.isPaused).to.equal(false);
    return count;
  }

  it('a client earns a millisecond for each 8 KB that it reads, up to a limit', () => {
    const spend = () => countPauses(0, 1, () => pacing.hasCredit(client));
    expect(spend()).to.equal(0);
    for (let n = 0; n < 32; n += 1) pacing.recordRead(client, 0, 5);
    expect([spend(), pacing.lastReadAt(client)]).to.deep.equal([1, 5]);
    countPauses(0);
    for (const milliseconds of [2, 3]) pacing.recordRead(client, milliseconds * 8_192 - 256, 5);
    expect(countPauses(1e9, 1, () => pacing.hasCredit(client))).to.equal(5);
    pacing.recordRead(client, 1e9, 5);
    countPauses(2e9);
    expect(pacing.hasCredit(client)).to.equal(false);
  });

  it('the node earns a millisecond for each 4 KB that it applies, and a late timer costs no more than one', () => {
    expect(countPauses(1e9, 50)).to.equal(MAX_PAUSE_MS);
    expect(countPauses(1e9 + 3 * 4_096, 0.5)).to.equal(6);
    expect([countPauses(0), countPauses(4_096)], 'after a snapshot').to.deep.equal([0, 1]);
  });

  it('entries are delayed for a limited time, which only a shrinking backlog without requests extends', () => {
    const mayPause = (periods: number, commit: number, applied: number, isAwaited = false) =>
      pacing.pause({ commit, applied, isAwaited }, 0, periods * MAX_APPLY_DELAY_MS);
    expect([mayPause(1, 10, 0, true), mayPause(1.9, 10, 0, true), mayPause(2, 10, 0, true)]).to.deep.equal([
      true,
      true,
      false,
    ]);
    expect([mayPause(2, 10, 2), mayPause(3, 11, 3), mayPause(3, 11, 4)]).to.deep.equal([true, false, true]);
    expect(mayPause(9, 99, 11, true), 'the delayed entries are applied').to.equal(true);
  });
});
