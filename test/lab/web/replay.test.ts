import { mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { expect } from 'chai';
import { stop as stopEsbuild } from 'esbuild';
import { Replay } from '../../../lab/web/replay.ts';
import { long, sample, slow } from '../../shared/long.ts';

const root = fileURLToPath(new URL('../../../', import.meta.url));
const SHORT_RUN = { duration: 3_000 };

/** Everything that a replay shows, from start to end. */
function transcriptOf(replay: Replay): string[] {
  replay.goTo(0);
  replay.goTo(replay.end);
  return replay.scene.events.map(({ at, text }) => `${at.toFixed(3)} ${text}`);
}

describe('the replay of a simulated cluster', () => {
  after(() => stopEsbuild());

  long.it('a replay shows the election of a leader, and can be played backwards', function () {
    this.timeout(0); // it only computes, and the simulated duration bounds that
    const replay = new Replay(3, SHORT_RUN);
    replay.goTo(replay.end);
    expect(replay.scene.leaders).to.have.length(1);
    const transcript = transcriptOf(replay);
    expect(transcript.some(line => / leads term /.test(line))).to.equal(true);
    replay.goTo(0);
    expect(replay.scene.leaders).to.deep.equal([]);
    expect(transcriptOf(replay)).to.deep.equal(transcript);
  });

  slow.it('a scenario can be replayed to its end, like a seeded run', () => {
    const replay = new Replay('an entry of an earlier term is not committed by counting (Figure 8)');
    expect(replay.violation).to.equal(undefined);
    replay.goTo(replay.end);
    expect(replay.scene.leaders).to.have.length(1);
  });

  long.it(
    'the simulator gives the same result in a browser as in Node.js, for the same seeds and code',
    async function () {
      this.timeout(300_000);
      const directory = mkdtempSync(join(tmpdir(), 'raftline-site-'));
      try {
        const { buildSite } = await import(pathToFileURL(join(root, 'tools', 'build', 'site.mjs')).href);
        await buildSite(root, directory);
        // A browser loads it as an ES module; Node needs the file extension for that.
        const module = join(directory, 'simulator.mjs');
        renameSync(join(directory, 'simulator.js'), module);
        const { Replay: BrowserReplay } = await import(pathToFileURL(module).href);
        for (const seed of sample([1, 5, 12], 1))
          expect(transcriptOf(new BrowserReplay(seed, SHORT_RUN))).to.deep.equal(
            transcriptOf(new Replay(seed, SHORT_RUN)),
          );
      } finally {
        rmSync(directory, { recursive: true });
      }
    },
  );
});
