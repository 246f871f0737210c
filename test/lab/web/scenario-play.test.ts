import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { PROJECT_ROOT } from '../../../lab/exercises/exercise.ts';
import { ScenarioPlayer } from '../../../lab/web/scenario-play.ts';
import { sentenceFor } from '../../../lab/web/story-sentences.ts';
import { Quorum } from '../../../src/raft/configuration.ts';

const playerOf = (...commands: string[]) =>
  new ScenarioPlayer(6, ['# A story', 'cluster n1 n2 n3', ...commands].join('\n'));

describe('the steps of a story', () => {
  it('a step is a sentence, and a command that only prints is no step', () => {
    expect(playerOf('state', 'deliver n1 n2 1').lines.map(({ text }) => text)).to.deep.equal([
      'A cluster starts with n1, n2 and n3.',
      'n2 gets 1 message from n1.',
    ]);
  });

  it('every command of every scenario has a sentence', () => {
    const directory = join(PROJECT_ROOT, 'test', 'stages');
    const commands = readdirSync(directory, { recursive: true, encoding: 'utf8' })
      .filter(file => file.endsWith('.txt'))
      .flatMap(file => readFileSync(join(directory, file), 'utf8').split('\n---\n')[0]?.split('\n') ?? [])
      .filter(line => !line.startsWith('#'));
    expect(commands).to.include('heal');
    const raw = commands.filter(line => !/^(?!.*undefined).*\.$/.test(sentenceFor(line) ?? '.'));
    expect(raw).to.deep.equal([]);
  });
});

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
