import { spawnSync } from 'node:child_process';
import { connect, type Socket } from 'node:net';
import split2 from 'split2';
import { parseAddress } from '../../src/wire/address.ts';
import { mutated } from '../shared/damaged-lines.ts';
import { Random } from '../shared/random.ts';
import { pause } from './caller.ts';
import type { Verdicts } from './verdicts.ts';
import { GARBLED, replyIn } from './wire.ts';
import type { World } from './world.ts';

/** Connections that send damaged lines, and lines that each sends before it waits for the replies. */
const HOSTILE = 6;
const BATCH = 100;
/** Milliseconds that a node has to answer a batch of lines. */
const PATIENCE = 20_000;
/** The most mebibytes by which the memory of a node may grow. This includes its cache of the log. */
const MOST_GROWTH = 300;
/** Milliseconds between two measurements of memory. */
const LOOK = 1_000;
/** Prefixes of the keys that the other clients check. */
const DEAR = ['/inserted/', '/contended/', '/probe/'];

export interface HostileResult {
  readonly lines: number;
  /** The number of replies with each error code. */
  readonly codes: Readonly<Record<string, number>>;
  /** The most mebibytes by which the memory of each node grew. */
  readonly growth: Readonly<Record<string, number>>;
}

/** Sends damaged lines to all nodes. Every batch ends with a valid request, which must be answered. */
export async function sendHostileLines(world: World, lines: number, seed: number): Promise<HostileResult> {
  const counts = new Map<string, number>();
  const sizes = new Map(world.ids.map(id => [id, memoryOf(world.node(id).pid)]));
  const growth = new Map<string, number>(world.ids.map(id => [id, 0]));
  let left = lines;
  let isOver = false;
  const watching = (async () => {
    while (!isOver) {
      await pause(LOOK);
      for (const [id, before] of sizes) {
        growth.set(id, Math.max(growth.get(id) ?? 0, memoryOf(world.node(id).pid) - before));
      }
    }
  })();
  const send = async (at: number) => {
    const dice = new Random(seed + at);
    const address = world.cluster.addresses[at % world.ids.length] ?? '';
    let stranger: Stranger | undefined;
    while (left > 0) {
      const size = Math.min(BATCH, left);
      left -= size;
      stranger ??= new Stranger(address, counts);
      const isOpen = await stranger.send(harmless(dice, size), world.verdicts);
      if (!isOpen) stranger = undefined;
    }
    stranger?.close();
  };
  await Promise.all(Array.from({ length: HOSTILE }, (_, at) => send(at)));
  isOver = true;
  await watching;
  for (const [id, mebibytes] of growth) {
    const words = `${id} has grown by ${mebibytes} MiB`;
    world.check(`memory grows by no more than ${MOST_GROWTH} MiB`, mebibytes <= MOST_GROWTH, words);
  }
  world.check('every reply is JSON', !counts.has(GARBLED), `${counts.get(GARBLED)} lines are not JSON`);
  return { lines, codes: Object.fromEntries(counts), growth: Object.fromEntries(growth) };
}

/** Damaged lines. Lines that happen to be a valid removal of keys that other clients check are left out. */
function harmless(dice: Random, count: number): Buffer[] {
  const lines: Buffer[] = [];
  while (lines.length < count) {
    const line = mutated(dice);
    if (!isHarmful(line.toString())) lines.push(line);
  }
  return lines;
}

function isHarmful(line: string): boolean {
  if (!line.includes('remove')) return false;
  const prefixes = [...line.matchAll(/"prefix"\s*:\s*"([^"]*)/g)].map(([, prefix = '']) => prefix);
  return prefixes.some(prefix => DEAR.some(dear => dear.startsWith(prefix)));
}

/** A connection that sends mostly damaged lines. */
class Stranger {
  readonly #socket: Socket;
  readonly #counts: Map<string, number>;
  #batch = 0;
  #onMark: ((isOpen: boolean) => void) | undefined;

  constructor(address: string, counts: Map<string, number>) {
    this.#counts = counts;
    this.#socket = connect({ ...parseAddress(address), noDelay: true });
    this.#socket.on('error', () => {});
    this.#socket.on('close', () => this.#onMark?.(false));
    this.#socket.pipe(split2(), { end: false }).on('data', (line: string) => this.#take(line));
  }

  /** Resolves when the valid request at the end is answered; with false if the connection was closed before. */
  async send(lines: readonly Buffer[], verdicts: Verdicts): Promise<boolean> {
    this.#batch += 1;
    let timer: NodeJS.Timeout | undefined;
    const outcome = new Promise<boolean | 'late'>(resolve => {
      this.#onMark = resolve;
      timer = setTimeout(() => resolve('late'), PATIENCE);
    });
    this.#socket.write(Buffer.concat([...lines, Buffer.from(`{"op":"ping","id":"mark ${this.#batch}"}\n`)]));
    const isOpen = await outcome;
    clearTimeout(timer);
    const words = `no answer within ${PATIENCE} ms`;
    verdicts.check('a valid request after damaged lines is answered', isOpen !== 'late', words);
    if (isOpen !== true) this.close();
    return isOpen === true;
  }

  close(): void {
    this.#socket.destroy();
  }

  #take(line: string): void {
    const { id, ok, error } = replyIn(line);
    const code = ok === true ? 'ok' : (error?.code ?? 'push');
    this.#counts.set(code, (this.#counts.get(code) ?? 0) + 1);
    if (id === `mark ${this.#batch}`) this.#onMark?.(true);
  }
}

/** The memory of a process in mebibytes; 0 if it has ended. */
function memoryOf(pid: number | undefined): number {
  if (pid === undefined) return 0;
  const { stdout } = spawnSync('ps', ['-o', 'rss=', '-p', String(pid)], { encoding: 'utf8' });
  return Math.round(Number(stdout) / 1_024);
}
