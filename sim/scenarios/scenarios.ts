import type { Violation } from '../checks/violation.ts';
import type { World } from '../world/world.ts';
import { APPLICATION_SCENARIOS } from './applications.ts';
import { CLIENT_SCENARIOS } from './clients.ts';
import { CORE_SCENARIOS } from './core.ts';
import { DISK_SCENARIOS } from './disks.ts';
import { MEMBER_SCENARIOS } from './members.ts';
import { runScenario, type Scenario, ScenarioDriver } from './scenario-driver.ts';
import { SNAPSHOT_SCENARIOS } from './snapshots.ts';
import { STORE_SCENARIOS } from './store.ts';
import { VERSION_SCENARIOS } from './versions.ts';

export const SCENARIOS: readonly Scenario[] = [
  ...CORE_SCENARIOS,
  ...CLIENT_SCENARIOS,
  ...DISK_SCENARIOS,
  ...SNAPSHOT_SCENARIOS,
  ...MEMBER_SCENARIOS,
  ...APPLICATION_SCENARIOS,
  ...STORE_SCENARIOS,
  ...VERSION_SCENARIOS,
];

/** `onWorld` gets the world before the scenario begins. */
export function playScenario(
  name: string,
  trace?: (line: string) => void,
  onWorld?: (world: World) => void,
): Violation | undefined {
  const scenario = SCENARIOS.find(other => other.name === name);
  if (scenario === undefined) throw new Error(`unknown scenario "${name}"`);
  const driver = new ScenarioDriver({ ...scenario, trace });
  onWorld?.(driver.world);
  return runScenario(driver, () => {
    scenario.play(driver);
    if (!scenario.isUnrecoverable) driver.recover();
  });
}
