import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Violation } from '../../sim/checks/violation.ts';
import { replayUrl } from '../../sim/runner/summary.ts';
import { truncateText } from '../../src/wire/text.ts';
import { PageServer } from '../cluster/page-server.ts';
import { directoryOf, type Exercise, fileOf, PROJECT_ROOT, rebaseImports, scenarioOf } from './exercise.ts';
import { type Attempt, BUILD_COPIES_DIR, withAttempt } from './judge.ts';

const MAX_VIOLATION_CHARS = 300;

/** Serves the page with a replay of a simulator run in which the learner's code violates a rule. */
export interface ReplayServer {
  readonly address: string;
  /** The rule that is broken. */
  readonly violation: string;
  close(): Promise<void>;
}

type ReplayModule = typeof import('../web/replay.ts');

/**
 * Plays the scenario of an exercise with the learner's code, and serves the page with that code in its simulator. Undefined
 * when the exercise has no scenario, or when no rule is broken.
 */
export function serveReplay(exercise: Exercise, attempt: Attempt): Promise<ReplayServer | undefined> {
  const scenario = scenarioOf(exercise);
  if (scenario === undefined) return Promise.resolve(undefined);
  return withAttempt(exercise, attempt, async tree => {
    const { Replay } = (await import(
      pathToFileURL(join(tree, 'lab', 'web', 'replay.js')).href
    )) as ReplayModule;
    const { violation, end } = new Replay(scenario);
    if (violation === undefined) return undefined;
    const site = mkdtempSync(join(BUILD_COPIES_DIR, 'replay-'));
    const cleanUp = () => rmSync(site, { recursive: true, force: true, maxRetries: 5 });
    try {
      const about = `These nodes run your code. ${describeViolation(violation)} Press the play button below to watch.`;
      const text = rebaseImports(attempt.text, attempt.directory, directoryOf(exercise));
      const root = await buildReplaySite(site, tree, about, { [fileOf(exercise)]: text });
      const server = new PageServer({ root });
      const { hash } = new URL(replayUrl(scenario, end / 1_000));
      return {
        address: `${await server.open()}${hash}`,
        violation: violation.message,
        close: () => server.close().then(cleanUp),
      };
    } catch (error) {
      cleanUp();
      throw error;
    }
  });
}

/** Formats a violation for the page, without a stack trace. */
function describeViolation({ property, details }: Violation): string {
  const [firstLine = ''] = details.split('\n', 1);
  return `In one second, they violate the rule “${property}”: ${truncateText(firstLine, MAX_VIOLATION_CHARS)}.`;
}

/** Builds the page with the learner's code in its simulator and its sandbox. `about` describes the replay. */
async function buildReplaySite(
  site: string,
  tree: string,
  about: string,
  replaced: Readonly<Record<string, string>>,
): Promise<string> {
  const entry = join(tree, 'learners-replay.js');
  const replaySource = `export class Replay extends Base { description = ${JSON.stringify(about)}; }`;
  writeFileSync(entry, `import { Replay as Base } from './lab/web/replay.js';\n${replaySource}\n`);
  const { buildSite } = await import(pathToFileURL(join(PROJECT_ROOT, 'tools', 'build', 'site.mjs')).href);
  return buildSite(PROJECT_ROOT, site, { dist: tree, replay: entry, replaced });
}
