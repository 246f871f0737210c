import { spawnSync } from 'node:child_process';
import { connect, type Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import split2 from 'split2';
import { parseAddress } from '../../src/wire/address.ts';
import { mutatedLine } from '../shared/mutated-lines.ts';
import { Random } from '../shared/random.ts';
import { GARBLED, parseReply } from './node-connection.ts';
import type { Verdicts } from './verdicts.ts';
import type { World } from './world.ts';

/** The number of fuzzing connections, and the number of lines that each sends before it waits for replies. */
const CONNECTION_COUNT = 6;
const BATCH_SIZE = 100;
const BATCH_TIMEOUT_MS = 20_000;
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
  const initialMemory = new Map(world.ids.map(id => [id, residentMebibytes(world.node(id).pid)]));
  const growth = new Map<string, number>(world.ids.map(id => [id, 0]));
  let remaining = lines;
  const memoryTimer = setInterval(() => {
    for (const [id, before] of initialMemory)
      growth.set(id, Math.max(growth.get(id) ?? 0, residentMebibytes(world.node(id).pid) - before));
  }, MEMORY_POLL_INTERVAL_MS).unref();
  const send = async (index: number) => {
    const rng = new Random(seed + index);
    const address = world.cluster.addresses[index % world.ids.length] ?? '';
    let connection: FuzzConnection | undefined;
    while (remaining > 0) {
      const size = Math.min(BATCH_SIZE, remaining);
      remaining -= size;
      connection ??= new FuzzConnection(address, counts);
      const isOpen = await connection.send(harmlessLines(rng, size), world.verdicts);
      if (!isOpen) connection = undefined;
    }
    connection?.close();
  };
  await Promise.all(Array.from({ length: CONNECTION_COUNT }, (_, index) => send(index)));
  await pause(MEMORY_POLL_INTERVAL_MS);
  clearInterval(memoryTimer);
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
function harmlessLines(rng: Random, count: number): Buffer[] {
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

class FuzzConnection {
  readonly #socket: Socket;
  readonly #replyCountByCode: Map<string, number>;
  #batchNumber = 0;
  #onPingReply: ((isOpen: boolean) => void) | undefined;

  constructor(address: string, counts: Map<string, number>) {
    this.#replyCountByCode = counts;
    this.#socket = connect({ ...parseAddress(address), noDelay: true });
    this.#socket.on('error', () => {});
    this.#socket.on('close', () => this.#onPingReply?.(false));
    this.#socket.pipe(split2(), { end: false }).on('data', (line: string) => this.#onLine(line));
  }

  /** Sends the lines followed by a ping. Resolves with true on the ping's reply, or false on a close or timeout. */
  async send(lines: readonly Buffer[], verdicts: Verdicts): Promise<boolean> {
    this.#batchNumber += 1;
    let timer: NodeJS.Timeout | undefined;
    const outcome = new Promise<boolean | 'late'>(resolve => {
      this.#onPingReply = resolve;
      timer = setTimeout(() => resolve('late'), BATCH_TIMEOUT_MS);
    });
    this.#socket.write(
      Buffer.concat([...lines, Buffer.from(`{"op":"ping","id":"mark ${this.#batchNumber}"}\n`)]),
    );
    const isOpen = await outcome;
    clearTimeout(timer);
    const message = `no reply within ${BATCH_TIMEOUT_MS} ms`;
    verdicts.check('a valid request after corrupt lines is answered', isOpen !== 'late', message);
    if (isOpen !== true) this.close();
    return isOpen === true;
  }

  close(): void {
    this.#socket.destroy();
  }

  #onLine(line: string): void {
    const { id, ok, error } = parseReply(line);
    const code = ok === true ? 'ok' : (error?.code ?? 'push');
    this.#replyCountByCode.set(code, (this.#replyCountByCode.get(code) ?? 0) + 1);
    if (id === `mark ${this.#batchNumber}`) this.#onPingReply?.(true);
  }
}

/** The memory of a process in mebibytes; 0 if it has ended. */
function residentMebibytes(pid: number | undefined): number {
  if (pid === undefined) return 0;
  const { stdout } = spawnSync('ps', ['-o', 'rss=', '-p', String(pid)], { encoding: 'utf8' });
  return Math.round(Number(stdout) / 1_024);
}
