import { setTimeout as pause } from 'node:timers/promises';
import { dial, LineConnection } from '../../lab/cluster/line-connection.ts';
import { Rng } from '../../sim/core/rng.ts';
import { mutatedLine } from '../shared/mutated-lines.ts';
import { GARBLED, parseReply } from './node-connection.ts';
import { runProgram } from './programs.ts';
import type { Verdicts } from './verdicts.ts';
import type { World } from './world.ts';

/** The number of fuzzing connections, and the number of lines that each sends before it waits for replies. */
const CONNECTION_COUNT = 6;
const BATCH_SIZE = 100;
const BATCH_TIMEOUT_MS = 20_000;
const PING_ID = 'end of batch';
/** The allowed growth of a node's memory, including its log cache. */
const MAX_MEMORY_GROWTH_MIB = 300;
const MEMORY_POLL_INTERVAL_MS = 1_000;
/** Prefixes of the keys that the other clients check. */
const PROTECTED_PREFIXES = ['/inserted/', '/contended/', '/probe/'];

export interface HostileResult {
  readonly lines: number;
  /** The number of replies with each error code. */
  readonly codes: Readonly<Record<string, number>>;
  /** The peak memory growth of each node, in MiB. */
  readonly growth: Readonly<Record<string, number>>;
}

/** Sends corrupt lines to all nodes. Every batch ends with a valid request, which must be answered. */
export async function sendHostileLines(world: World, lines: number, seed: number): Promise<HostileResult> {
  const counts = new Map<string, number>();
  const initialMemory = await readResidentMebibytes(world);
  const growth = new Map<string, number>(world.ids.map(id => [id, 0]));
  let remaining = lines;
  const measureGrowth = async () => {
    await pause(MEMORY_POLL_INTERVAL_MS);
    for (const [id, mebibytes] of await readResidentMebibytes(world))
      growth.set(id, Math.max(growth.get(id) ?? 0, mebibytes - (initialMemory.get(id) ?? 0)));
  };
  const watchMemory = async () => {
    while (remaining > 0) await measureGrowth();
  };
  const send = async (index: number) => {
    const rng = new Rng(seed + index);
    const address = world.cluster.addresses[index % world.ids.length] ?? '';
    let connection: LineConnection | undefined;
    while (remaining > 0) {
      const size = Math.min(BATCH_SIZE, remaining);
      remaining -= size;
      if (connection === undefined || connection.isClosed) connection = new LineConnection(dial(address));
      await sendBatch(connection, harmlessLines(rng, size), counts, world.verdicts);
    }
    await connection?.close();
  };
  await Promise.all([watchMemory(), ...Array.from({ length: CONNECTION_COUNT }, (_, index) => send(index))]);
  await measureGrowth();
  for (const [id, mebibytes] of growth) {
    const message = `${id} has grown by ${mebibytes} MiB`;
    world.check(
      `memory grows by no more than ${MAX_MEMORY_GROWTH_MIB} MiB`,
      mebibytes <= MAX_MEMORY_GROWTH_MIB,
      message,
    );
  }
  world.check('every reply is JSON', !counts.has(GARBLED), `${counts.get(GARBLED)} lines are not JSON`);
  return { lines, codes: Object.fromEntries(counts), growth: Object.fromEntries(growth) };
}

/** Generates corrupt lines, except those that happen to be valid removals of keys that other clients check. */
function harmlessLines(rng: Rng, count: number): Buffer[] {
  const lines: Buffer[] = [];
  while (lines.length < count) {
    const line = mutatedLine(rng);
    if (!removesProtectedKeys(line.toString())) lines.push(line);
  }
  return lines;
}

function removesProtectedKeys(line: string): boolean {
  if (!line.includes('remove')) return false;
  const prefixes = [...line.matchAll(/"prefix"\s*:\s*"([^"]*)/g)].map(([, prefix = '']) => prefix);
  return prefixes.some(prefix =>
    PROTECTED_PREFIXES.some(protectedPrefix => protectedPrefix.startsWith(prefix)),
  );
}

/** Sends the lines followed by a ping, and counts the replies by their code until the ping's. */
async function sendBatch(
  connection: LineConnection,
  lines: readonly Buffer[],
  counts: Map<string, number>,
  verdicts: Verdicts,
): Promise<void> {
  connection.sendBytes(Buffer.concat([...lines, Buffer.from(`{"op":"ping","id":"${PING_ID}"}\n`)]));
  const deadline = performance.now() + BATCH_TIMEOUT_MS;
  let isAnswered = false;
  while (!isAnswered) {
    const line = await connection.nextLine(Math.max(0, deadline - performance.now()));
    if (line === undefined) break;
    const { id, ok, error } = parseReply(line);
    const code = ok === true ? 'ok' : (error?.code ?? 'push');
    counts.set(code, (counts.get(code) ?? 0) + 1);
    isAnswered = id === PING_ID;
  }
  const message = `no reply within ${BATCH_TIMEOUT_MS} ms`;
  verdicts.check(
    'a valid request after corrupt lines is answered',
    isAnswered || connection.isClosed,
    message,
  );
  if (!isAnswered) await connection.close();
}

/** The memory of each node that runs, in mebibytes. */
async function readResidentMebibytes({ cluster }: World): Promise<Map<string, number>> {
  const idsByPid = new Map(cluster.nodes.flatMap(({ id, pid }) => (pid === undefined ? [] : [[pid, id]])));
  const { stdout } = await runProgram('ps', ['-o', 'pid=', '-o', 'rss=', '-p', [...idsByPid.keys()].join()]);
  return new Map(
    Array.from(stdout.matchAll(/(\d+) +(\d+)/g), ([, pid, kibibytes]) => [
      idsByPid.get(Number(pid)) ?? '',
      Math.round(Number(kibibytes) / 1_024),
    ]),
  );
}
