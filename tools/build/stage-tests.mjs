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
  if (status !== 0 && servers.keepsRules)
    log('no rule of Raft was found broken. Only tests of our own choices or of exact traces have failed');
  return status;
}

/**
 * test/shared/reporter.ts creates the file that this variable names if no failure of a complete run is that of a rule.
 * @param {string[]} specs
 * @param {RunMocha} runMocha
 */
async function runPhase(specs, runMocha) {
  const directory = mkdtempSync(join(tmpdir(), 'raftline-stage-'));
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
  const file = join(directory, 'only-choices');
  process.env.ONLY_CHOICES_FILE = file;
  const status = await runMocha(specs);
  return { status, keepsRules: status === 0 || existsSync(file) };
}
