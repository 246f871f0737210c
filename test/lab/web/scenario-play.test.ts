import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect } from 'chai';
import { PROJECT_ROOT } from '../../../lab/exercises/exercise.ts';
import { ScenarioPlayer } from '../../../lab/web/scenario-play.ts';
import { sentenceFor } from '../../../lab/web/story-sentences.ts';
import { Quorum } from '../../../src/raft/configuration.ts';
import { slow } from '../../shared/long.ts';

const playerOf = (...commands: string[]) =>
  new ScenarioPlayer(6, ['# A story', 'cluster n1 n2 n3', ...commands].join('\n'));

/** The scripts of the stories, by their names. A counterexample that the search has saved is not one of them. */
function readStories(): Map<string, { readonly stage: number; readonly script: string }> {
  const directory = join(PROJECT_ROOT, 'test', 'stages');
  const files = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter(
    file => file.endsWith('.txt') && !file.includes('counterexample-'),
  );
  return new Map(
    files.map(file => {
      const [script = ''] = readFileSync(join(directory, file), 'utf8').split('\n---\n');
      return [basename(file, '.txt'), { stage: Number.parseInt(file, 10), script }];
    }),
  );
}

describe('the steps of a story', () => {
  it('a step is a sentence, and a command that only prints is no step', () => {
    expect(playerOf('state', 'deliver n1 n2 1').lines.map(({ text }) => text)).to.deep.equal([
      'A cluster starts with n1, n2 and n3.',
      'n2 gets 1 message from n1.',
    ]);
  });

  it('every command of every scenario has a sentence', () => {
    const commands = [...readStories().values()]
      .flatMap(({ script }) => script.split('\n'))
      .filter(line => !line.startsWith('#'));
    expect(commands).to.include('heal');
    const raw = commands.filter(line => !/^(?!.*undefined).*\.$/.test(sentenceFor(line) ?? '.'));
    expect(raw).to.deep.equal([]);
  });
});

describe('the end of a story', () => {
  it('the closing comment replaces the last one in a step of its own, and rewinding takes it back', () => {
    const player = playerOf('# n1 fails.', 'crash n1', 'state', '# n1 is down,', '# and stays down.');
    player.goTo(player.end);
    expect(player).to.include({ hasEnded: true, comment: 'n1 is down, and stays down.' });
    player.stepBack();
    expect(player).to.include({ hasEnded: false, comment: 'n1 fails.' });
  });

  slow.it('every story ends on a text that names the leaders of its last picture, and their terms', () => {
    for (const [name, { stage, script }] of readStories()) {
      const player = new ScenarioPlayer(stage, script);
      player.goTo(player.end);
      const claims = player.comment.matchAll(
        /(\w+) (?:is cut off, and )?(?:still )?(?:believes that it )?leads(?: term (\d+))?/g,
      );
      const named = Array.from(claims, ([, id, term = 1]) => ({ id, term: Number(term) }));
      expect(named, `the leaders in the last text of ${name}`).to.have.deep.members(player.scene.leaders);
      expect(player.comment, `the last text of ${name}`).not.to.equal('');
    }
  });
});

describe('a read in a story', () => {
  const readsAtEndOf = (name: string) => {
    const { stage = 0, script = '' } = readStories().get(name) ?? {};
    const player = new ScenarioPlayer(stage, script);
    player.goTo(player.end);
    return player.reads;
  };

  it('a read shows its answer from the step in which it is confirmed', () => {
    const player = playerOf('elect n1', 'propose n1 a', 'deliver', 'read n1 1', 'deliver');
    player.goTo(player.end);
    const answer = 'n1 answers read 1 with "a", as of entry 2.';
    expect(player.reads).to.deep.equal([answer]);
    expect(player.scene.events.filter(({ text }) => text === answer)).to.have.length(1);
    while (player.lines[player.line]?.command !== 'read n1 1') player.stepBack();
    expect(player.reads).to.deep.equal(['n1 has not answered read 1.']);
  });

  it('a follower answers only when it has applied the entry that its leader has named', () => {
    const missEntry = ['elect n1', 'propose n1 a', 'drop n1 n2', 'deliver', 'read n2 1', 'deliver'];
    const player = playerOf(...missEntry);
    player.goTo(player.end);
    expect(player.reads).to.deep.equal(['n2 has not answered read 1.']);
  });

  it('the stories about reads end with the answers that their texts describe', () => {
    expect(readsAtEndOf('read-rounds')).to.deep.equal([
      'n1 answers read 1: nothing is written yet.',
      'n1 answers read 2: nothing is written yet.',
      'n2 answers read 1 with "a", as of entry 1.',
    ]);
    expect(readsAtEndOf('read-at-deposed-leader')).to.deep.equal([
      'n1 answers read 1 with "old", as of entry 2.',
      'n1 has not answered read 2.',
      'n1 answers read 3 with "new", as of entry 4.',
    ]);
    expect(readsAtEndOf('read-waits-for-no-op')).to.deep.equal(['n2 answers read 1, as of entry 3.']);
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
