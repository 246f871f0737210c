/*
 * How the cluster in a lab's `--data` directory was created. Its identity is derived from the ids and addresses of its
 * founders, so it must resume with the same size and ports.
 */
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readOptionalFile } from '../../cli/program/optional-file.ts';
import { parseJson } from '../../src/wire/json.ts';

const RECORD_NAME = '.lab.json';

export interface KeptCluster {
  readonly nodes: number;
  /** The port of n1. */
  readonly firstPort: number;
  /** The port that was asked for. It differs if that one was in use. */
  readonly requestedPort: number;
}

/** The cluster in a data directory cannot start as it was asked to. */
export class ResumeError extends Error {}

/** One node may have lost its directory. */
export function hasNodeData(data: string): boolean {
  return existsSync(join(data, 'n1')) || existsSync(join(data, 'n2'));
}

/** Undefined if the directory has no nodes, or is from 0.11.0 or earlier. */
export function readKeptCluster(data: string): KeptCluster | undefined {
  const record = (parseJson(readOptionalFile(join(data, RECORD_NAME))) ?? {}) as KeptCluster;
  const isValid = [record.nodes, record.firstPort, record.requestedPort].every(Number.isInteger);
  return isValid && hasNodeData(data) ? record : undefined;
}

export function saveKeptCluster(data: string, kept: KeptCluster): void {
  writeFileSync(join(data, RECORD_NAME), `${JSON.stringify(kept)}\n`);
}

/** The nodes that have data, but are not among `ids`, because they were added to the cluster later. */
export function findAddedNodes(data: string, ids: readonly string[]): string[] {
  return readdirSync(data).filter(name => /^n\d+$/.test(name) && !ids.includes(name));
}

/** Throws if a flag contradicts the cluster. */
export function checkResumable(kept: KeptCluster, data: string, given: Partial<KeptCluster>): void {
  const created = `the cluster in ${data} was created`;
  const advice = 'to resume it, or choose another directory with --data';
  if ((given.nodes ?? kept.nodes) !== kept.nodes)
    throw new ResumeError(`${created} with --nodes ${kept.nodes}: leave out --nodes ${advice}`);
  if (![undefined, kept.firstPort, kept.requestedPort].includes(given.firstPort))
    throw new ResumeError(`${created} with --port ${kept.firstPort}: leave out --port ${advice}`);
}
