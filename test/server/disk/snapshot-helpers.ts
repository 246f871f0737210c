import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SnapshotInfo } from '../../../server/ports/storage.ts';
import { apply } from '../../../server/state/commands.ts';
import { serializeStore } from '../../../server/state/image.ts';
import { Store } from '../../../server/state/store.ts';
import { configurationWithVoters } from '../../../sim/core/model-disk.ts';
import type { Entry, Position } from '../../../src/raft/log.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import type { TestJournal } from './journal-helpers.ts';

export const MEMBERS = configurationWithVoters(['n1', 'n2', 'n3']);

/** In tests with two terms, term 2 starts at entry 56. */
export function termOfEntry(index: number): number {
  return index <= 55 ? 1 : 2;
}

/** The store after applying entries 1 to `index`, each of which sets one of twenty keys. */
export function stateAt(index: number, term: (index: number) => number = () => 1): Store {
  const store = new Store();
  for (let position = 1; position <= index; position += 1)
    applyTo(store, keyedEntry(position, term(position)));
  return store;
}

/** An entry that sets one of twenty keys. */
function keyedEntry(index: number, term = 1): Entry {
  const command: WriteRequest = { op: 'set', key: `/${index % 20}`, value: `${index} in ${term}` };
  return { index, term, command, size: 60 };
}

export function keyedEntries(from: number, to: number, term = 1): Entry[] {
  return Array.from({ length: to - from + 1 }, (_, index) => keyedEntry(from + index, term));
}

function applyTo(store: Store, { command }: Entry): void {
  apply(store, command as WriteRequest);
}

/** Writes a snapshot of the state at an index, and keeps a tail of entries. Returns undefined if it was not written. */
export function writeSnapshot(
  { storage }: TestJournal,
  { index, term }: Position,
  tail = 2,
  termOf: (index: number) => number = () => 1,
): Promise<SnapshotInfo | undefined> {
  const base = { index: Math.max(0, index - tail), term };
  const head = { index, term, configuration: MEMBERS, base };
  return new Promise(resolve =>
    storage.snapshots.write(head, serializeStore(stateAt(index, termOf)), resolve),
  );
}

/** Compacts the log as a node does after a snapshot, and keeps a tail. */
export async function compact(
  journal: TestJournal,
  position: Position,
  tail = 2,
  termOf: (index: number) => number = () => 1,
): Promise<void> {
  const snapshotInfo = await writeSnapshot(journal, position, tail, termOf);
  if (snapshotInfo === undefined) return;
  const { storage } = journal;
  storage.snapshots.promote(snapshotInfo, true);
  storage.compact({ index: Math.max(0, position.index - tail), term: position.term });
  storage.snapshots.prune([]);
}

/** The state of a node after it has applied all recovered committed entries. */
export function stateOf({ opened }: TestJournal): Store {
  const { state, recovered } = opened;
  const store = new Store(state);
  const { commit, entries, snapshot } = recovered;
  for (const next of entries) {
    if (next.index > (snapshot?.index ?? 0) && next.index <= commit) applyTo(store, next);
  }
  return store;
}

/** The file names in the `snapshots` subdirectory of a data directory. */
export function snapshotsIn(path: string): string[] {
  return readdirSync(join(path, 'snapshots')).sort();
}

/** Flips a bit of a file. */
export function corruptByte(path: string, offset: number): void {
  const bytes = readFileSync(path);
  bytes[offset] = (bytes[offset] ?? 0) ^ 0x04;
  writeFileSync(path, bytes);
}
