/*
 * How the cluster in a lab's `--data` directory was created. Its identity is derived from the ids and addresses of its
 * founders, so it must resume with the same size and ports.
 */
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readOptionalFile } from '../../cli/program/optional-file.ts';
import { parseJson } from '../../src/wire/json.ts';
import { quoteForShell } from '../../src/wire/shell.ts';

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

/** Whether a node has a directory, or this file in it. One node may have lost its directory. */
export function hasNodeData(data: string, file = ''): boolean {
  return existsSync(join(data, 'n1', file)) || existsSync(join(data, 'n2', file));
}

/** Throws if the directory has only the other server's files. This one would ignore them, and start empty. */
export function checkServerOfData(data: string, stage: number, isProduction: boolean): void {
  const hasProductionData = hasNodeData(data, 'node.json');
  const hasSmallServerData = hasNodeData(data, 'log.ndjson');
  const flag = `--data ${quoteForShell(data)}`;
  if (isProduction && hasSmallServerData && !hasProductionData)
    throw new ResumeError(
      `${data} has the data of small servers: open it with npm start ${stage} -- ${flag}`,
    );
  if (!isProduction && hasProductionData && !hasSmallServerData)
    throw new ResumeError(
      `${data} has the data of production nodes: open it with npx raftline lab ${stage} ${flag}`,
    );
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
