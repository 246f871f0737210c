import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { PageServer } from '../cluster/page-server.ts';
import { pictureOf } from '../../sim/summary.ts';
import { shortened } from '../../src/wire/text.ts';
import { type Exercise, fileOf, PROJECT, scenarioOf } from './exercise.ts';
import { type Attempt, COPIES, withAttempt } from './judge.ts';

/** Characters of a violation that the page shows. */
const MOST_CHARACTERS = 300;

/** A run of the simulator in which the learner's code breaks a rule, on the page. */
export interface Showing {
  readonly address: string;
  /** The rule that is broken. */
  readonly violation: string;
  close(): Promise<void>;
}

type SimulatorFilm = typeof import('../../sim/film.ts');

/**
 * Plays the scenario of an exercise with the learner's code, and serves the page with that code in its simulator. Undefined
 * when the exercise has no scenario, or when no rule is broken.
 */
export function show(exercise: Exercise, attempt: Attempt): Promise<Showing | undefined> {
  const scenario = scenarioOf(exercise);
  if (scenario === undefined) return Promise.resolve(undefined);
  return withAttempt(exercise, attempt, async tree => {
    const { Film } = (await import(pathToFileURL(join(tree, 'sim', 'film.js')).href)) as SimulatorFilm;
    const { violation, end } = new Film(scenario);
    if (violation === undefined) return undefined;
    const site = mkdtempSync(join(COPIES, 'film-'));
    const clean = () => rmSync(site, { recursive: true, force: true, maxRetries: 5 });
    try {
      const about = `These nodes run your code. ${sentence(violation)} Let time go on with the round button below, and watch.`;
      const server = new PageServer({ root: await build(site, tree, about) });
      takeModule(site, tree, fileOf(exercise).replace(/\.ts$/, '.js'));
      const { hash } = new URL(pictureOf(scenario, end / 1_000));
      return {
        address: `${await server.open()}${hash}`,
        violation,
        close: () => server.close().then(clean),
      };
    } catch (error) {
      clean();
      throw error;
    }
  });
}

/** A violation in sentences for the page, without the stack of an exception. */
function sentence(violation: string): string {
  const [, rule, details = ''] = /^(.+?): (.*)/.exec(violation) ?? [];
  return `One second from now they break the rule “${rule}”: ${shortened(details, MOST_CHARACTERS)}.`;
}

/** The sandbox of the page runs the learner's code, too. And the lines that the page shows are the learner's. */
function takeModule(site: string, tree: string, path: string): void {
  if (!existsSync(join(site, path))) return; // the page does not use this module
  const text = readFileSync(join(tree, path), 'utf8');
  const [code = '', map = ''] = text.split('//# sourceMappingURL=data:application/json;base64,');
  writeFileSync(join(site, path), code);
  writeFileSync(join(site, `${path}.map`), Buffer.from(map, 'base64'));
}

/** Builds the page with the learner's code in its simulator. `about`: what it says of the film. */
async function build(site: string, tree: string, about: string): Promise<string> {
  const entry = join(tree, 'learners-film.js');
  const film = `export class Film extends Played { about = ${JSON.stringify(about)}; }`;
  writeFileSync(entry, `import { Film as Played } from './sim/film.js';\n${film}\n`);
  const { buildSite } = await import(pathToFileURL(join(PROJECT, 'tools', 'build', 'site.mjs')).href);
  return buildSite(PROJECT, site, { dist: tree, film: entry });
}
