import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { parseAddress } from '../../src/wire/address.ts';
import type { Histogram } from './histogram.ts';
import { type Callers, deletionLines, requestLines, type Task } from './requests.ts';

const NEWLINE = 0x0a;
const FIRST_REPLY_TIMEOUT_MS = 10_000;

/**
 * Opens a socket for each caller. Callers write prepared bytes, and only count the replies, so they cost very little. This
 * resolves when each caller has had one reply. A server accepts one new connection in each event-loop iteration, so the
 * last callers would otherwise wait during the first 0.2 s of the measurement.
 */
export async function openLineCallers(task: Task, latencies: Histogram): Promise<Callers> {
  const { address, op, size, keyCount, callers, depth } = task;
  const lines = task.deletes ? deletionLines(size) : requestLines(op, size, keyCount);
  const text = lines.map(line => `${line}\n`).join('');
  const ring = Buffer.from(text + text);
  const addresses = address.split(',');
  const sockets = Array.from({ length: callers }, (_, n) =>
    connect({ ...parseAddress(addresses[n % addresses.length] ?? ''), noDelay: true }),
  );
  await Promise.all(sockets.map(socket => once(socket, 'connect')));
  const stride = Math.ceil(lines.length / callers);
  const lineCallers = sockets.map(
    (socket, n) => new LineCaller(socket, { ring, count: lines.length, first: n * stride }, latencies),
  );
  let next = 0;
  const callerGroup: Callers = {
    start() {
      for (const caller of lineCallers) caller.start(depth);
    },
    send(count, due) {
      for (const end = next + count; next < end; next += 1) lineCallers[next % callers]?.send(1, due);
    },
    async stop() {
      for (const caller of lineCallers) caller.close();
      const failed = lineCallers.find(caller => caller.failure !== undefined);
      if (failed !== undefined) throw new Error(failed.failure);
    },
  };
  await Promise.all(lineCallers.map(caller => caller.checkReady()));
  if (lineCallers.some(caller => caller.failure !== undefined)) await callerGroup.stop();
  return callerGroup;
}

/** The request lines that a caller cycles through. `ring` holds them twice, so any run of consecutive lines is one slice. */
interface RequestRing {
  readonly ring: Buffer;
  readonly count: number;
  readonly first: number;
}

/**
 * One connection. All its requests are of one kind and answered in order, so counting the replies is enough. It does
 * not use `LineConnection`, because decoding each line would make the load generator the bottleneck.
 */
class LineCaller {
  failure: string | undefined;
  readonly #socket: Socket;
  readonly #latencies: Histogram;
  readonly #ring: Buffer;
  readonly #lineSize: number;
  readonly #lineCount: number;
  #nextLineIndex: number;
  #isClosedLoop = false;
  #onReady = () => {};
  #hasCheckedFirstReply = false;
  /** The pending requests, oldest first: when they were due, and how many were sent together. */
  #pending: { readonly at: number; count: number }[] = [];
  #oldestPendingIndex = 0;

  constructor(socket: Socket, { ring, count, first }: RequestRing, latencies: Histogram) {
    this.#socket = socket;
    this.#latencies = latencies;
    this.#ring = ring;
    this.#lineCount = count;
    this.#lineSize = ring.length / (2 * count);
    this.#nextLineIndex = first % count;
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
    socket.on('close', () => {
      this.failure ??= 'the server closed a connection';
      this.#onReady();
    });
    socket.on('error', error => {
      this.failure ??= error.message;
    });
  }

  /** Sends a first request, and waits for the reply. If there is none, `failure` says why. */
  checkReady(): Promise<void> {
    return new Promise(resolve => {
      const timer = setTimeout(() => {
        this.failure ??= `the server did not respond within ${FIRST_REPLY_TIMEOUT_MS} ms`;
        this.#onReady();
      }, FIRST_REPLY_TIMEOUT_MS);
      this.#onReady = () => {
        clearTimeout(timer);
        this.#onReady = () => {};
        resolve();
      };
      this.send(1, performance.now());
    });
  }

  start(depth: number): void {
    this.#isClosedLoop = true;
    this.send(depth, performance.now());
  }

  send(count: number, due: number): void {
    const start = this.#nextLineIndex * this.#lineSize;
    this.#nextLineIndex = (this.#nextLineIndex + count) % this.#lineCount;
    this.#pending.push({ at: due, count });
    this.#socket.write(this.#ring.subarray(start, start + count * this.#lineSize));
  }

  close(): void {
    this.#socket.removeAllListeners('close');
    this.#socket.removeAllListeners('data');
    this.#socket.destroy();
  }

  #onData(chunk: Buffer): void {
    if (!this.#hasCheckedFirstReply) {
      this.#hasCheckedFirstReply = true;
      if (!chunk.includes('"ok":true'))
        this.failure ??= `the server replied with an error: ${chunk.toString('utf8', 0, 200)}`;
    }
    let count = 0;
    for (let offset = chunk.indexOf(NEWLINE); offset !== -1; offset = chunk.indexOf(NEWLINE, offset + 1))
      count += 1;
    if (count === 0) return;
    const now = performance.now();
    this.#recordReplies(count, now);
    this.#onReady();
    if (this.#isClosedLoop) this.send(count, now);
  }

  #recordReplies(count: number, now: number): void {
    for (let remaining = count; remaining > 0;) {
      const batch = this.#pending[this.#oldestPendingIndex];
      if (batch === undefined) throw new Error('more replies than requests');
      const settled = Math.min(remaining, batch.count);
      this.#latencies.add(now - batch.at, settled);
      batch.count -= settled;
      remaining -= settled;
      if (batch.count === 0) this.#oldestPendingIndex += 1;
    }
    if (this.#oldestPendingIndex >= 1_024) {
      this.#pending = this.#pending.slice(this.#oldestPendingIndex);
      this.#oldestPendingIndex = 0;
    }
  }
}
