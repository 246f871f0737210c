import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { exactTrace } from '../../lab/exercises/choices.ts';
import type { CoreCluster, MakeCore } from '../../sim/core/core-cluster.ts';
import { checkRecovery, isDispensable, repair } from '../../sim/core/recovery.ts';
import { Scenario } from '../../sim/core/scenario.ts';
import { wrongReaction } from './reactions.ts';

/** Separates the commands from their expected trace. */
const SEPARATOR = '\n---\n';

/**
 * Declares a test for every scenario in a directory. With UPDATE_SCENARIOS=1 the traces are written instead of
 * compared.
 */
export function testScenarioFiles(testFile: string, makeCore: MakeCore): void {
  const directory = new URL('scenarios/', testFile);
  const files = readdirSync(directory).filter(file => file.endsWith('.txt'));
  if (files.length === 0) throw new Error(`there are no scenarios in ${fileURLToPath(directory)}`);
  for (const file of files) {
    const path = fileURLToPath(new URL(file, directory));
    const [script = '', trace] = readFileSync(path, 'utf8').split(SEPARATOR);
    const [title = file] = script.split('\n');
    const rule = title.replace(/^# /, '');
    it(trace === undefined ? rule : exactTrace(rule), () => {
      // The whole script runs first, so that a harmless difference in the trace does not hide a later violation.
      const actual = checkScenario(makeCore, relative('', path), script);
      checkRecoveryAfter(makeCore, relative('', path), script);
      if (process.env.UPDATE_SCENARIOS === '1')
        writeFileSync(path, `${script.trimEnd()}${SEPARATOR}${actual}\n`);
      else if (actual !== trace?.trim()) checkScenario(makeCore, relative('', path), script, trace);
    });
  }
}

/**
 * Runs a script, and returns its trace. It throws at the first command that violates an invariant, or departs from the
 * expected trace. The scripts that the search saves have no trace.
 */
export function checkScenario(makeCore: MakeCore, path: string, script: string, trace?: string): string {
  const scenario = new Scenario(makeCore);
  const expectedParts = trace?.trim().split(/\n(?=> )/);
  const parts: string[] = [];
  for (const [index, line] of script.split('\n').entries()) {
    const state = scenario.describeNodes().join('\n') || 'no node has started';
    const expectedPart = expectedParts?.[parts.length];
    const failure = (actual: string, cause?: unknown) => {
      const expected = expectedPart === undefined ? 'keeps every invariant' : effectsOf(expectedPart);
      const error = wrongReaction({ state, message: line, expected, actual }, cause);
      return Object.assign(error, { scenario: `${path}:${index + 1}` });
    };
    let part: string;
    try {
      part = scenario.run(line).join('\n');
    } catch (error) {
      throw failure(`throws ${String(error)}`, error);
    }
    if (part === '') continue;
    parts.push(part);
    if (expectedParts === undefined || part === expectedPart) continue;
    throw expectedPart?.split('\n')[0] === part.split('\n')[0]
      ? failure(effectsOf(part))
      : outdatedTrace(path);
  }
  if (expectedParts !== undefined && expectedParts.length > parts.length) throw outdatedTrace(path);
  return parts.join('\n');
}

/** After a script, the cluster must recover once it is repaired, and also if any node that it can spare stays down. */
function checkRecoveryAfter(makeCore: MakeCore, path: string, script: string): void {
  const playAndRepair = () => {
    const scenario = new Scenario(makeCore);
    for (const line of script.split('\n')) scenario.run(line);
    const state = scenario.describeNodes().join('\n');
    const cluster = scenario.cluster as CoreCluster;
    repair(cluster);
    return { cluster, state };
  };
  const { cluster: whole, state } = playAndRepair();
  for (const down of [undefined, ...whole.ids.filter(id => isDispensable(whole, id))]) {
    const cluster = down === undefined ? whole : playAndRepair().cluster;
    try {
      if (down !== undefined) cluster.crash(down);
      checkRecovery(cluster);
    } catch (error) {
      const message = `none: all faults are repaired${down === undefined ? '' : `, and ${down} crashes`}`;
      const expected = 'elects a leader, completes or abandons any change, and commits';
      const reaction = { state, message, expected, actual: `throws ${String(error)}` };
      throw Object.assign(wrongReaction(reaction, error), { scenario: path });
    }
  }
}

/** A command's part of a trace, without the echo of the command. */
function effectsOf(part: string): string {
  return part.split('\n  ').slice(1).join('\n') || 'nothing changes';
}

function outdatedTrace(path: string): Error {
  return new Error(`the trace of ${path} is for other commands. UPDATE_SCENARIOS=1 rewrites it`);
}
