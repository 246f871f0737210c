import { mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { expect } from 'chai';
import { Replay } from '../../../sim/replay.ts';
import { long } from '../../shared/long.ts';

const root = fileURLToPath(new URL('../../../../', import.meta.url));
const SHORT = { duration: 3_000 };

/** All that a film tells, from its beginning to its end. */
function storyOf(film: Replay): string[] {
  film.goTo(0);
  film.goTo(film.end);
  return film.scene.events.map(({ at, text }) => `${at.toFixed(3)} ${text}`);
}

describe('the replay of a simulated cluster', () => {
  long.it('a replay shows the election of a leader, and can be played backwards', () => {
    const film = new Replay(3, SHORT);
    film.goTo(film.end);
    expect(film.scene.leaders).to.have.length(1);
    const story = storyOf(film);
    expect(story.some(line => / leads term /.test(line))).to.equal(true);
    film.goTo(0);
    expect(film.scene.leaders).to.deep.equal([]);
    expect(storyOf(film)).to.deep.equal(story);
  });

  it('a scenario can be shown like a seed, to its end', () => {
    const film = new Replay('an entry of an earlier term is not committed by counting (Figure 8)');
    expect(film.violation).to.equal(undefined);
    film.goTo(film.end);
    expect(film.scene.leaders).to.have.length(1);
  });

  long.it(
    'the simulator gives the same result in a browser as in Node.js, for the same seeds and code',
    async function () {
      this.timeout(300_000);
      const folder = mkdtempSync(join(tmpdir(), 'raftline-site-'));
      try {
        const { buildSite } = await import(pathToFileURL(join(root, 'tools', 'build', 'site.mjs')).href);
        await buildSite(root, folder);
        // A browser takes it for a module; Node does so by its name.
        const module = join(folder, 'simulator.mjs');
        renameSync(join(folder, 'simulator.js'), module);
        const { Replay: BrowserFilm } = await import(pathToFileURL(module).href);
        for (const seed of [1, 5, 12])
          expect(storyOf(new BrowserFilm(seed, SHORT))).to.deep.equal(storyOf(new Replay(seed, SHORT)));
      } finally {
        rmSync(folder, { recursive: true });
      }
    },
  );
});
