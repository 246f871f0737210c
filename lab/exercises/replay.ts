import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Violation } from '../../sim/checks/violation.ts';
import { importCopy, type Sources } from '../../sim/mutants/loader.ts';
import { replayUrl } from '../../sim/runner/summary.ts';
import { truncateText } from '../../src/wire/text.ts';
import { PageServer } from '../cluster/page-server.ts';
import { type Exercise, PROJECT_ROOT, scenarioOf } from './exercise.ts';
import { type Attempt, SCRATCH_DIR, sourcesOf } from './judge.ts';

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
export async function serveReplay(exercise: Exercise, attempt: Attempt): Promise<ReplayServer | undefined> {
  const scenario = scenarioOf(exercise);
  if (scenario === undefined) return undefined;
  const sources = sourcesOf(exercise, attempt);
  const { Replay } = await importCopy<ReplayModule>('lab/web/replay.ts', sources);
  const { violation, end } = new Replay(scenario);
  if (violation === undefined) return undefined;
  mkdirSync(SCRATCH_DIR, { recursive: true });
  const site = mkdtempSync(join(SCRATCH_DIR, 'replay-'));
  const cleanUp = () => rmSync(site, { recursive: true, force: true, maxRetries: 5 });
  try {
    const about = `These nodes run your code. ${describeViolation(violation)} Press the play button below to watch.`;
    const root = await buildReplaySite(site, about, sources);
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
}

/** Formats a violation for the page, without a stack trace. */
function describeViolation({ property, details }: Violation): string {
  const [firstLine = ''] = details.split('\n', 1);
  return `In one second, they violate the rule “${property}”: ${truncateText(firstLine, MAX_VIOLATION_CHARS)}.`;
}

/** Builds the page with the learner's code in its simulator and its sandbox. `about` describes the replay. */
async function buildReplaySite(site: string, about: string, replaced: Sources): Promise<string> {
  const replay = `import { Replay as Base } from './lab/web/replay.ts';
    export class Replay extends Base { description = ${JSON.stringify(about)}; }`;
  const { buildSite } = await import(pathToFileURL(join(PROJECT_ROOT, 'tools', 'build', 'site.mjs')).href);
  return buildSite(PROJECT_ROOT, site, { replay, replaced });
}
