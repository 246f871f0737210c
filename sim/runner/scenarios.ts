/* The scenarios of both kinds. The web page imports only those of `World`, since it cannot run whole nodes. */
import { Run } from '../applications/run.ts';
import { simulateRun } from '../applications/simulate.ts';
import type { Violation } from '../checks/violation.ts';
import { playScenario, SCENARIOS } from '../scenarios/scenarios.ts';
import { WHOLE_NODE_SCENARIOS } from '../scenarios/whole-nodes.ts';

export const SCENARIO_NAMES: readonly string[] = [
  ...SCENARIOS.map(({ name }) => name),
  ...Object.keys(WHOLE_NODE_SCENARIOS),
];

export async function playAnyScenario(
  name: string,
  trace?: (line: string) => void,
): Promise<Violation | undefined> {
  const play = WHOLE_NODE_SCENARIOS[name];
  if (play === undefined) return playScenario(name, trace);
  return (await simulateRun(new Run(1, trace, true), play)).violation;
}
