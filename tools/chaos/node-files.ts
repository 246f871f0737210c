import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { TraceEvent } from './disk-faults.ts';

export function lastSegment(data: string): string {
  const log = join(data, 'log');
  const names = readdirSync(log).filter(name => name.endsWith('.ndjson'));
  return join(log, names.sort().at(-1) ?? '');
}

export function voteFile(data: string): string {
  return join(data, 'vote.ndjson');
}

export function lastSnapshot(data: string): string | undefined {
  const snapshots = join(data, 'snapshots');
  if (!existsSync(snapshots)) return undefined;
  const names = readdirSync(snapshots).filter(name => /^\d+-\d+\.ndjson$/.test(name));
  const last = names.sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10)).at(-1);
  return last === undefined ? undefined : join(snapshots, last);
}

/** How much a node has received of a snapshot from its leader; 0 if it is receiving none. */
export function incomingSnapshotBytes(data: string): number {
  const snapshots = join(data, 'snapshots');
  if (!existsSync(snapshots)) return 0;
  const incoming = readdirSync(snapshots).find(name => name.endsWith('.incoming.tmp'));
  if (incoming === undefined) return 0;
  return statSync(join(snapshots, incoming), { throwIfNoEntry: false })?.size ?? 0;
}

/** The events that a node recorded for an audit, in order. */
export function readTrace(path: string): TraceEvent[] {
  const lines = readFileSync(path, 'utf8').trimEnd().split('\n');
  return lines.map(line => JSON.parse(line) as TraceEvent);
}
