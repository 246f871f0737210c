import type { Client } from '../../client/client.ts';
import { type Spread, spread } from './measure.ts';
import { withNode } from './one-node.ts';

/** Calls at the same time, all by one client. */
const CALLERS = 64;
/** Operations in one transaction, and transactions at the same time, while a store is filled. */
const BATCH = 100;
const BATCHES = 8;
/** A limit that no log reaches, so that a node makes snapshots only when it is asked. */
const NEVER = ['--compact-entries', '100000000', '--compact-bytes', '1000000000000'];

/** The latencies of writes in milliseconds, and the longest time in which none was answered. */
interface Served {
  readonly p50: number;
  readonly pause: number;
  readonly perSecond: number;
}

/** Writes with 64 callers until `isOver` returns true. */
async function write(client: Client, keys: number, value: string, isOver: () => boolean): Promise<Served> {
  const times: number[] = [];
  const began = performance.now();
  let answered = began;
  let pause = 0;
  let next = 0;
  const caller = async () => {
    while (!isOver()) {
      next += 1;
      const sent = performance.now();
      await client.set(`/k/${next % keys}`, value);
      const now = performance.now();
      times.push(now - sent);
      pause = Math.max(pause, now - answered);
      answered = now;
    }
  };
  await Promise.all(Array.from({ length: CALLERS }, caller));
  const p50 = times.sort((a, b) => a - b)[times.length >> 1] ?? Number.NaN;
  return { p50, pause, perSecond: (times.length * 1_000) / (performance.now() - began) };
}

function writeFor(client: Client, keys: number, value: string, milliseconds: number): Promise<Served> {
  const end = performance.now() + milliseconds;
  return write(client, keys, value, () => performance.now() >= end);
}

async function fill(client: Client, keys: number, value: string): Promise<void> {
  const inOne = Math.min(BATCH, Math.max(1, Math.floor(500_000 / value.length)));
  let next = 0;
  const filler = async () => {
    while (next < keys) {
      const first = next;
      next += inOne;
      const then = Array.from({ length: Math.min(inOne, keys - first) }, (_, at) => {
        return { op: 'set', key: `/k/${first + at}`, value } as const;
      });
      await client.txn({ then });
    }
  };
  await Promise.all(Array.from({ length: BATCHES }, filler));
}

/** What a snapshot costs the requests that are served meanwhile. */
export interface SnapshotMeasurement {
  readonly ratio: Spread;
  readonly quietPause: Spread;
  readonly pause: Spread;
}

/** Compares writes while a snapshot is written with those just before it. */
export function measureSnapshots(
  directory: string,
  { keys, size, rounds }: { readonly keys: number; readonly size: number; readonly rounds: number },
): Promise<SnapshotMeasurement> {
  return withNode(directory, NEVER, async client => {
    const value = 'v'.repeat(size);
    await fill(client, keys, value);
    await writeFor(client, keys, value, 500);
    const all: { quiet: Served; during: Served }[] = [];
    for (let round = 0; round < rounds; round += 1) {
      const quiet = await writeFor(client, keys, value, 1_000);
      let isDone = false;
      const snapshot = client.request('snapshot', {}).finally(() => {
        isDone = true;
      });
      all.push({ quiet, during: await write(client, keys, value, () => isDone) });
      await snapshot;
    }
    return {
      ratio: spread(all.map(({ quiet, during }) => during.p50 / quiet.p50)),
      quietPause: spread(all.map(({ quiet }) => quiet.pause)),
      pause: spread(all.map(({ during }) => during.pause)),
    };
  });
}

/** The rate of writes to a thousand keys of 1 KB, divided by the rate of a node that makes no snapshots. */
export function measureCompaction(directory: string, milliseconds: number, rounds: number): Promise<Spread> {
  const [keys, value] = [1_000, 'v'.repeat(1_000)];
  return withNode(directory, [], usual =>
    withNode(directory, NEVER, async without => {
      for (const client of [usual, without]) await writeFor(client, keys, value, milliseconds / 2);
      const ratios: number[] = [];
      for (let round = 0; round < rounds; round += 1) {
        const { perSecond } = await writeFor(usual, keys, value, milliseconds);
        ratios.push(perSecond / (await writeFor(without, keys, value, milliseconds)).perSecond);
      }
      return spread(ratios);
    }),
  );
}
