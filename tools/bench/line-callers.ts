import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { parseAddress } from '../../src/wire/address.ts';
import type { Histogram } from './histogram.ts';
import { type Callers, linesOf, type Task } from './requests.ts';

const NEWLINE = 0x0a;
/** Milliseconds that a server has to answer the first request. */
const FIRST_ANSWER = 10_000;

/**
 * Opens a socket for each caller. Callers write prepared bytes, and only count the replies, so they cost very little. This
 * resolves when each caller has had one reply. A server accepts one new connection in each turn of its event loop, so the
 * last callers would otherwise wait during the first 0.2 s of the measurement.
 */
export async function openLines(task: Task, answered: Histogram): Promise<Callers> {
  const { address, op, size, callers, depth } = task;
  const lines = linesOf(op, size);
  const text = lines.map(line => `${line}\n`).join('');
  const ring = Buffer.from(text + text);
  const sockets = Array.from({ length: callers }, () => connect({ ...parseAddress(address), noDelay: true }));
  await Promise.all(sockets.map(socket => once(socket, 'connect')));
  const all = sockets.map(
    (socket, n) => new LineCaller(socket, { ring, count: lines.length, first: n * 37 }, answered),
  );
  const opened = new LineCallers(all, depth);
  await Promise.all(all.map(caller => caller.checkReady()));
  if (all.some(caller => caller.fault !== undefined)) await opened.stop();
  return opened;
}

class LineCallers implements Callers {
  readonly #callers: readonly LineCaller[];
  readonly #depth: number;
  #turn = 0;

  constructor(callers: readonly LineCaller[], depth: number) {
    this.#callers = callers;
    this.#depth = depth;
  }

  begin(): void {
    for (const caller of this.#callers) caller.begin(this.#depth);
  }

  send(count: number, due: number): void {
    for (let left = count; left > 0; left -= 1) {
      this.#callers[this.#turn]?.send(1, due);
      this.#turn = (this.#turn + 1) % this.#callers.length;
    }
  }

  async stop(): Promise<void> {
    for (const caller of this.#callers) caller.close();
    const failed = this.#callers.find(caller => caller.fault !== undefined);
    if (failed !== undefined) throw new Error(failed.fault);
  }
}

/** The lines that a caller sends in turn. `ring` has all of them twice, so any consecutive lines are one slice. */
interface Supply {
  readonly ring: Buffer;
  readonly count: number;
  readonly first: number;
}

/** One connection. All its requests are of one kind and answered in order, so counting the replies is enough. */
class LineCaller {
  fault: string | undefined;
  readonly #socket: Socket;
  readonly #answered: Histogram;
  readonly #ring: Buffer;
  readonly #lineSize: number;
  readonly #lineCount: number;
  #next: number;
  #isLoop = false;
  #onReady = () => {};
  #isChecked = false;
  /** The pending requests, oldest first: when they were due, and how many were sent together. */
  #due: { readonly at: number; count: number }[] = [];
  #oldest = 0;

  constructor(socket: Socket, { ring, count, first }: Supply, answered: Histogram) {
    this.#socket = socket;
    this.#answered = answered;
    this.#ring = ring;
    this.#lineCount = count;
    this.#lineSize = ring.length / (2 * count);
    this.#next = first % count;
    socket.on('data', chunk => this.#take(chunk));
    socket.on('close', () => {
      this.fault ??= 'the server closed a connection';
      this.#onReady();
    });
    socket.on('error', error => {
      this.fault ??= error.message;
    });
  }

  /** Sends a first request, and waits for the reply. If there is none, `fault` says why. */
  checkReady(): Promise<void> {
    return new Promise(resolve => {
      const late = setTimeout(() => {
        this.fault ??= `the server did not answer within ${FIRST_ANSWER} ms`;
        this.#onReady();
      }, FIRST_ANSWER);
      this.#onReady = () => {
        clearTimeout(late);
        this.#onReady = () => {};
        resolve();
      };
      this.send(1, performance.now());
    });
  }

  begin(depth: number): void {
    this.#isLoop = true;
    this.send(depth, performance.now());
  }

  send(count: number, due: number): void {
    const start = this.#next * this.#lineSize;
    this.#next = (this.#next + count) % this.#lineCount;
    this.#due.push({ at: due, count });
    this.#socket.write(this.#ring.subarray(start, start + count * this.#lineSize));
  }

  close(): void {
    this.#socket.removeAllListeners('close');
    this.#socket.removeAllListeners('data');
    this.#socket.destroy();
  }

  #take(chunk: Buffer): void {
    if (!this.#isChecked) {
      this.#isChecked = true;
      if (!chunk.includes('"ok":true'))
        this.fault ??= `the server answered with an error: ${chunk.toString('utf8', 0, 200)}`;
    }
    let count = 0;
    for (let at = chunk.indexOf(NEWLINE); at !== -1; at = chunk.indexOf(NEWLINE, at + 1)) count += 1;
    if (count === 0) return;
    const now = performance.now();
    this.#settle(count, now);
    this.#onReady();
    if (this.#isLoop) this.send(count, now);
  }

  #settle(count: number, now: number): void {
    for (let left = count; left > 0; ) {
      const batch = this.#due[this.#oldest];
      if (batch === undefined) throw new Error('more replies than requests');
      const settled = Math.min(left, batch.count);
      this.#answered.add(now - batch.at, settled);
      batch.count -= settled;
      left -= settled;
      if (batch.count === 0) this.#oldest += 1;
    }
    if (this.#oldest >= 1_024) {
      this.#due = this.#due.slice(this.#oldest);
      this.#oldest = 0;
    }
  }
}
