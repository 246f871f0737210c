import { expect } from 'chai';
import { ScenarioPlayer } from '../../../lab/web/scenario-play.ts';
import { Quorum } from '../../../src/raft/configuration.ts';

const playerOf = (...commands: string[]) =>
  new ScenarioPlayer(6, ['# A story', 'cluster n1 n2 n3', ...commands].join('\n'));

describe('the animation of a history that the search has saved', () => {
  it('a message moves each time that it arrives', () => {
    const player = playerOf('time-out n1', 'arrive n1 n3 1', 'arrive n1 n3 1');
    const moves: string[] = [];
    for (let timeMs = 0; timeMs < player.end; timeMs += 1_000) {
      player.goTo(timeMs);
      for (const { from, to, arrives } of player.scene.inFlight)
        if (Number.isFinite(arrives)) moves.push(`${from} to ${to}`);
    }
    expect(moves).to.deep.equal(['n1 to n3', 'n1 to n3']);
  });

  it('a violation is its last step, and rewinding takes it back', () => {
    const { hasMajority } = Quorum.prototype;
    Quorum.prototype.hasMajority = function (predicate) {
      return this.voters.some(predicate);
    };
    try {
      const player = playerOf('time-out n1', 'time-out n2');
      player.goTo(player.end);
      expect(player.failure).to.equal('Violated: Election Safety: n1 and n2 both lead term 1.');
      player.stepBack();
      expect(player.failure).to.equal(undefined);
    } finally {
      Quorum.prototype.hasMajority = hasMajority;
    }
  });
});
