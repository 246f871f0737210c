import type { Client } from '../../client/client.ts';
import { type Spread, spread } from './measure.ts';
import { withNode } from './subjects.ts';

/** Concurrent calls, all through one client. */
const CALLER_COUNT = 64;
/** The operations per transaction, and the concurrent transactions, while the store is filled. */
const OPS_PER_TXN = 100;
const CONCURRENT_TXNS = 8;
/** A limit that no log reaches, so that a node takes snapshots only on request. */
const NO_COMPACTION_FLAGS = ['--compact-entries', '100000000', '--compact-bytes', '1000000000000'];

/** The latencies of writes in milliseconds, and the longest time without a reply. */
interface WriteStats {
  readonly p50: number;
  readonly pause: number;
}

/** Writes with 64 callers until `shouldStop` returns true. */
async function measureWrites(
  client: Client,
  keys: number,
  value: string,
  shouldStop: () => boolean,
): Promise<WriteStats> {
  const latenciesMs: number[] = [];
  let lastReplyAt = performance.now();
  let pause = 0;
  let next = 0;
  const caller = async () => {
    while (!shouldStop()) {
      next += 1;
      const sentAt = performance.now();
      await client.set(`/k/${next % keys}`, value);
      const now = performance.now();
      latenciesMs.push(now - sentAt);
      pause = Math.max(pause, now - lastReplyAt);
      lastReplyAt = now;
    }
  };
  await Promise.all(Array.from({ length: CALLER_COUNT }, caller));
  const p50 = latenciesMs.sort((a, b) => a - b)[latenciesMs.length >> 1] ?? Number.NaN;
  return { p50, pause };
}

function writeFor(client: Client, keys: number, value: string, milliseconds: number): Promise<WriteStats> {
  const end = performance.now() + milliseconds;
  return measureWrites(client, keys, value, () => performance.now() >= end);
}

async function fill(client: Client, keys: number, value: string): Promise<void> {
  const opsPerTxn = Math.min(OPS_PER_TXN, Math.max(1, Math.floor(500_000 / value.length)));
  let next = 0;
  const filler = async () => {
    while (next < keys) {
      const first = next;
      next += opsPerTxn;
      const then = Array.from({ length: Math.min(opsPerTxn, keys - first) }, (_, offset) => {
        return { op: 'set', key: `/k/${first + offset}`, value } as const;
      });
      await client.txn({ then });
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_TXNS }, filler));
}

/** The impact of a snapshot on concurrent requests. */
export interface SnapshotMeasurement {
  readonly ratio: Spread;
  readonly quietPause: Spread;
  readonly pause: Spread;
}

/** Compares the write latency during a snapshot with the latency just before it. */
export function measureSnapshots(
  directory: string,
  { keys, size, rounds }: { readonly keys: number; readonly size: number; readonly rounds: number },
): Promise<SnapshotMeasurement> {
  return withNode(directory, NO_COMPACTION_FLAGS, async client => {
    const value = 'v'.repeat(size);
    await fill(client, keys, value);
    await writeFor(client, keys, value, 500);
    const samples: { quiet: WriteStats; during: WriteStats }[] = [];
    for (let round = 0; round < rounds; round += 1) {
      const baseline = await writeFor(client, keys, value, 1_000);
      let isDone = false;
      const snapshot = client.request('snapshot', {}).finally(() => {
        isDone = true;
      });
      samples.push({ quiet: baseline, during: await measureWrites(client, keys, value, () => isDone) });
      await snapshot;
    }
    return {
      ratio: spread(samples.map(({ quiet, during }) => during.p50 / quiet.p50)),
      quietPause: spread(samples.map(({ quiet }) => quiet.pause)),
      pause: spread(samples.map(({ during }) => during.pause)),
    };
  });
}
