import { expect } from 'chai';
import { ObservedProgress } from '../../../lab/servers/observed-progress.ts';

/** What the lab knows of n2, after a leader of term 2 with ten entries has exchanged these messages with it. */
function progressAfter(lag: number, ...messages: { type: string; term?: number }[]) {
  const progress = new ObservedProgress();
  for (const message of messages) {
    if (message.type === 'appended') progress.onAddressed('n2', message);
    else progress.onSent('n2', message);
  }
  return progress.viewOf({ term: 2, log: { last: 10 }, members: [{ id: 'n1' }, { id: 'n2', lag }] });
}

const append = (prevIndex: number, term = 2) => ({ type: 'append', term, prevIndex });

describe("a small leader's indexes, as the lab infers them", () => {
  it('a follower that has the whole log gets the next new entry', () => {
    expect(progressAfter(0)).to.deep.equal([{ id: 'n2', matchIndex: 10, nextIndex: 11 }]);
  });

  it('nextIndex moves back with each probe', () => {
    expect(progressAfter(10, append(9), append(4))).to.deep.equal([
      { id: 'n2', matchIndex: 0, nextIndex: 5 },
    ]);
  });

  it('nextIndex is not guessed during a stream or a snapshot, or from an earlier term', () => {
    expect(progressAfter(3, { type: 'appended', term: 2 }, append(7))[0]).to.include({
      matchIndex: 7,
      nextIndex: undefined,
    });
    expect(progressAfter(10, append(9), { type: 'install' })[0]).to.include({ nextIndex: undefined });
    expect(progressAfter(10, append(9, 1))[0]).to.include({ nextIndex: undefined });
  });
});
