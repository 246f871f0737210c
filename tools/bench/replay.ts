import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { openJournal } from '../../src/disk/journal-open.ts';
import type { Entry } from '../../src/raft/log.ts';
import { type Spread, spread } from './measure.ts';
import { keysOf, valueOfSize } from './requests.ts';

/** Entries that are written to the journal together. */
const BATCH_SIZE = 1_000;
const VALUE_CHARS = 100;

/** How fast a node reads, checks and parses its log when it starts. */
export interface ReplayMeasurement {
  readonly entries: number;
  readonly entriesPerSecond: Spread;
}

/** Writes a log, and measures in each round how long a new process takes to read it. */
export async function measureReplay(
  directory: string,
  entries: number,
  rounds: number,
): Promise<ReplayMeasurement> {
  const path = join(directory, 'replay');
  await writeLog(path, entries);
  const script = fileURLToPath(new URL('replayer.js', import.meta.url));
  const rates = Array.from({ length: rounds }, () => {
    const { stdout, status } = spawnSync(process.execPath, [script, path], { encoding: 'utf8' });
    if (status !== 0) throw new Error('the log could not be read back');
    const read = JSON.parse(stdout) as { entries: number; took: number };
    if (read.entries !== entries)
      throw new Error(`only ${read.entries} of ${entries} entries were read back`);
    return (read.entries * 1_000) / read.took;
  });
  return { entries, entriesPerSecond: spread(rates) };
}

async function writeLog(path: string, entries: number): Promise<void> {
  const keys = keysOf(VALUE_CHARS);
  const value = valueOfSize(VALUE_CHARS);
  let mark = 0;
  let resolveDurable: (() => void) | undefined;
  const { storage } = await openJournal(path, { node: 'n1' });
  storage.listener = { onDurable: () => resolveDurable?.() };
  for (let first = 1; first <= entries; first += BATCH_SIZE) {
    const batch = Array.from({ length: Math.min(BATCH_SIZE, entries - first + 1) }, (_, offset): Entry => {
      const command = { op: 'set', key: keys[(first + offset) % keys.length], value };
      return { index: first + offset, term: 1, command, size: 2 * VALUE_CHARS };
    });
    mark += 1;
    const durable = new Promise<void>(resolve => {
      resolveDurable = resolve;
    });
    storage.write({
      mark,
      vote: mark === 1 ? { term: 1, votedFor: null } : undefined,
      entries: batch,
      commit: first,
    });
    await durable;
  }
  await storage.close();
}
