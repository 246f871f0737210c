import { join } from 'node:path';
import { formatTable } from '../../../lab/cluster/commands.ts';
import { CAN_MOUNT } from '../small-disk.ts';
import type { Verdicts } from '../verdicts.ts';
import { listApplications } from './applications.ts';
import type { Build } from './build.ts';
import { HOST_FAULTS, type HostFault, type HostFaultName } from './faults.ts';
import { Fleet } from './fleet.ts';
import { Host } from './host.ts';
import { applyFault, type Outcome, startFleet } from './recovery.ts';
import { type Login, Store } from './store.ts';

export interface HostCheckOptions {
  readonly build: Build;
  readonly faults: readonly HostFaultName[];
  readonly directory: string;
  readonly verdicts: Verdicts;
  readonly print: (line: string) => void;
}

/** For each fault, the outcome of each application. */
export type Outcomes = Partial<Record<HostFaultName, Record<string, Outcome>>>;

const faultOf = (name: HostFaultName): HostFault => HOST_FAULTS[name];

export const canApply = (name: HostFaultName): boolean => CAN_MOUNT || !faultOf(name).needsMounts;

/** Runs every kind of application at once, and applies one fault after another. Adds each result to `outcomes`. */
export async function checkHosts(options: HostCheckOptions, outcomes: Outcomes): Promise<void> {
  const { verdicts, print } = options;
  for (const login of ['password', 'certificate'] as const) {
    const faults = options.faults.filter(name => (faultOf(name).login ?? 'password') === login);
    if (faults.length === 0) continue;
    await withFleet(options, login, async fleet => {
      for (const name of faults) {
        print(`${name}: ${faultOf(name).description}`);
        const row = await applyFault(fleet, faultOf(name));
        outcomes[name] = row;
        for (const [application, outcome] of Object.entries(row)) {
          const problem = outcome.is === 'failed' ? outcome.problem : undefined;
          verdicts.check(`${application} after ${name}`, problem === undefined, problem ?? '');
        }
      }
    });
  }
}

async function withFleet(
  { build, directory }: HostCheckOptions,
  login: Login,
  action: (fleet: Fleet) => Promise<void>,
): Promise<void> {
  const store = await Store.create(build, join(directory, login, 'cluster'), login);
  let host: Host | undefined;
  let fleet: Fleet | undefined;
  try {
    await store.start();
    host = await Host.create(join(directory, login), store);
    fleet = new Fleet(store, host, await listApplications(build, store, host));
    await startFleet(fleet);
    await action(fleet);
  } finally {
    await fleet?.stop();
    await store.stop();
    await host?.close();
  }
}

/** One row for each fault, and one column for each application. */
export function formatOutcomes(outcomes: Outcomes): string {
  const names = Object.keys(Object.values(outcomes)[0] ?? {}).map(name => name.split(' '));
  const rows = Object.entries(outcomes).map(([fault, row]) => [
    fault,
    ...Object.values(row).map(formatOutcome),
  ]);
  return formatTable(
    ['', ...names.map(([first = '']) => first)],
    [['fault', ...names.map(([, second = '']) => second)], ...rows],
  );
}

function formatOutcome(outcome: Outcome): string {
  if (outcome.is === 'recovered') return `${Math.ceil(outcome.afterMs / 1_000)} s`;
  return outcome.is === 'told' ? `exit ${outcome.status}` : 'FAILED';
}
