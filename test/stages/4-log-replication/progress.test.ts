import { expect } from 'chai';
import { bestSuccessor, Progress } from '../../../src/raft/progress.ts';

/** A follower that acknowledged entry 10 three ticks ago. Entries 11 to 20 and 21 to 30 are in flight. */
function streamingProgress(): Progress {
  const progress = new Progress(1);
  progress.acknowledge(10);
  progress.mode = 'stream';
  progress.onEntriesSent(20, 100);
  progress.onEntriesSent(30, 7);
  progress.ticksWithoutProgress = 3;
  return progress;
}

const EMPTY_WINDOW = { inFlight: 0, inFlightBytes: 0, ticksWithoutProgress: 0, isWaiting: false };

describe('stage 4: the progress of a follower', () => {
  it('a new follower is assumed to be active and to have free memory', () => {
    expect(new Progress(1)).to.include({ isActive: true, wasActive: true, isFull: false });
  });

  it('an acknowledgement frees only the in-flight messages that it covers', () => {
    const progress = streamingProgress();
    expect(progress).to.include({ inFlight: 2, inFlightBytes: 107, nextIndex: 31 });
    progress.acknowledge(29);
    expect(progress).to.include({ inFlight: 1, inFlightBytes: 7, nextIndex: 31, ticksWithoutProgress: 0 });
  });

  it('entries that the host has read from disk count as in flight, and replication resumes', () => {
    const progress = streamingProgress();
    progress.isWaiting = true;
    progress.onStoredEntriesSent(40, 1_000);
    expect(progress).to.include({ inFlight: 3, inFlightBytes: 1_107, nextIndex: 41, isWaiting: false });
  });

  it('switching to probe mode empties the in-flight window, and keeps nextIndex above matchIndex', () => {
    const progress = streamingProgress();
    progress.becomeProbe(1);
    expect(progress).to.include({ ...EMPTY_WINDOW, mode: 'probe', nextIndex: 11 });
  });

  it('starting a snapshot transfer empties the in-flight window, and treats its entries as unsent', () => {
    const progress = streamingProgress();
    progress.becomeSnapshot({ snapshot: { index: 50, term: 1 }, offset: 0, next: 0, retries: 0 });
    expect(progress).to.include({ ...EMPTY_WINDOW, mode: 'snapshot', nextIndex: 11 });
  });

  it('a successor is chosen by eligibility, then recent activity, then log length', () => {
    const nodes: [id: string, isActive: boolean, match: number][] = [
      ['silent', false, 9],
      ['short', true, 2],
      ['best', true, 5],
      ['shorter', true, 1],
      ['learner', true, 9],
    ];
    for (const order of [nodes, nodes.toReversed()]) {
      const progress = order.map(
        ([id, isActive, match]) =>
          [id, Object.assign(new Progress(1), { isActive, matchIndex: match })] as const,
      );
      expect(bestSuccessor(new Map(progress), id => id !== 'learner')).to.equal('best');
    }
  });
});
