/* For the tables that measure each product through its own client library. */
import { pathToFileURL } from 'node:url';
import { connect } from '../../client/client.ts';
import { FLEET_DATA } from './fleet.ts';
import { type FleetSubject, SUBJECT_NAMES } from './fleet-subjects.ts';
import type { LoadGenerators } from './generators.ts';
import type { FleetResult, FleetTask } from './requests.ts';

const COLUMN_NAMES: Readonly<Record<string, string>> = {
  [SUBJECT_NAMES.etcd]: 'etcd',
  [SUBJECT_NAMES.library]: 'raftline',
  [SUBJECT_NAMES.otherLibrary]: 'other version',
};

export function withOwnClients(subjects: readonly FleetSubject[]): FleetSubject[] {
  return subjects.filter(({ name }) => Object.hasOwn(COLUMN_NAMES, name));
}

export function columnNameOf({ name }: FleetSubject): string {
  return COLUMN_NAMES[name] ?? name;
}

/** The `connect` of the library at this path, or else of this version. */
export async function loadConnect(library: string | undefined): Promise<typeof connect> {
  return library === undefined ? connect : (await import(pathToFileURL(library).href)).connect;
}

export async function runStep(
  generators: LoadGenerators,
  task: Omit<FleetTask, keyof typeof FLEET_DATA>,
): Promise<FleetResult> {
  const result = await generators.runFleetStep({ ...FLEET_DATA, ...task });
  if (result.errors.length > 0) throw new Error(`${task.step}: ${result.errors[0]}`);
  return result;
}
