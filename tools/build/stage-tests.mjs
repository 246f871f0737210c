// `npm test N` from stage 4 on. With a broken rule of Raft, each test of a server would wait for its timeout, and explain
// nothing, so the servers come last.
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { at, log } from './shell.mjs';

/** @typedef {(specs: string[]) => Promise<number>} RunMocha */

/** The fixtures that run whole servers. */
const SERVER_FIXTURES = /\/shared\/(cluster|test-cluster|small-server|simulated)/;

/**
 * Resolves with the exit status.
 * @param {string[]} specs
 * @param {RunMocha} runMocha
 */
export async function runRulesThenServers(specs, runMocha) {
  const serverSpecs = specs.filter(spec => SERVER_FIXTURES.test(readFileSync(at(spec), 'utf8')));
  const ruleSpecs = specs.filter(spec => !serverSpecs.includes(spec));
  const rules = await runPhase(ruleSpecs, runMocha);
  if (!rules.keepsRules) {
    log('whole servers are tested once these tests pass');
    return rules.status;
  }
  log('the rules hold; now testing whole servers');
  const servers = await runPhase(serverSpecs, runMocha);
  const status = servers.status || rules.status;
  // A broken rule stays the last thing on the screen.
  if (!servers.keepsRules) return status;
  log(
    `${rules.passes + servers.passes} passing in all: ${rules.passes} for the rules, and ${servers.passes} for whole servers`,
  );
  if (status !== 0)
    log('no rule of Raft was found broken. Only tests of our own choices or of exact traces have failed');
  return status;
}

/**
 * test/shared/reporter.ts writes the result of a run to the file that this variable names.
 * @param {string[]} specs
 * @param {RunMocha} runMocha
 */
async function runPhase(specs, runMocha) {
  const directory = mkdtempSync(join(tmpdir(), 'raftline-stage-'));
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
  const file = join(directory, 'result.json');
  process.env.STAGE_RESULT_FILE = file;
  const status = await runMocha(specs);
  /** @type {{ passes?: number, failsOnlyChoices?: boolean }} */
  const { passes = 0, failsOnlyChoices = false } = existsSync(file)
    ? JSON.parse(readFileSync(file, 'utf8'))
    : {};
  return { status, passes, keepsRules: status === 0 || failsOnlyChoices };
}
