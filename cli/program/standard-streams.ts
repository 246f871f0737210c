/*
 * Standard output and standard error of a command that keeps running, and may share them with a server.
 *
 * Node's own streams make a pipe or socket non-blocking for every process that shares it, and block the event loop at a
 * terminal. Reading `process.stderr` is enough to set that flag, and `net` does so whenever a socket closes. So both
 * streams are replaced before their first use. Reopening /proc/self/fd/2 is no alternative: journald's log is a socket.
 */
import { fstat, fstatSync } from 'node:fs';
import { Writable } from 'node:stream';
import { isatty, WriteStream } from 'node:tty';
import { onAbort } from '../../client/connection/signals.ts';
import { type Channel, OutputQueue } from './output-queue.ts';
import { dieOfSignal, observeStopSignals } from './signals.ts';

/** How long a command that was told to stop waits for its reader. */
export const STOP_WAIT_MS = 1_000;

/** By device and inode. Two streams to the same file share a queue, which keeps their order. */
const queues = new Map<string, OutputQueue>();

const stopController = new AbortController();
/** Its reason is the name of the signal. */
const stopRequest = stopController.signal;

/** `write` never signals backpressure, since a buffer in each stream would reorder the lines of the two streams. */
export class QueuedStream extends Writable {
  readonly fd: number;
  readonly isTTY: boolean;
  readonly hasColors = WriteStream.prototype.hasColors;
  readonly #queue: OutputQueue;
  readonly #channel: Channel;
  readonly #logChannel: Channel;

  constructor(fd: number, queue: OutputQueue) {
    super();
    this.fd = fd;
    this.isTTY = isatty(fd);
    this.#queue = queue;
    this.#logChannel = { fd, isData: false, onError: error => this.emit('logError', error) };
    this.#channel =
      fd === 1 ? { fd, isData: true, onError: error => this.emit('error', error) } : this.#logChannel;
  }

  override _write(bytes: Buffer, _encoding: string, done: () => void): void {
    this.#queue.push(this.#channel, bytes);
    done();
  }

  /** Writes a line that may be dropped. A failure is emitted as `logError`. */
  writeLogLine(text: string): void {
    this.#queue.push(this.#logChannel, Buffer.from(text));
  }

  /** Resolves when more data may be written. A command that must stop does not wait, so that it can finish. */
  async waitForRoom(): Promise<void> {
    while (!this.#queue.hasRoomForData && !stopRequest.aborted) {
      await new Promise<void>(resolve => {
        const stopListening = onAbort(stopRequest, resolve);
        void this.#queue.waitForProgress().then(stopListening).then(resolve);
      });
    }
  }
}

/** A regular file keeps Node's synchronous stream. Windows has no non-blocking flag, so nothing is replaced there. */
export function replaceStandardStreams(onDropped: (lineCount: number) => void): void {
  if (process.platform === 'win32') return;
  for (const [name, fd] of Object.entries({ stdout: 1, stderr: 2 })) {
    const stats = fstatSync(fd);
    if (!isatty(fd) && !stats.isFIFO() && !stats.isSocket()) continue;
    const file = `${stats.dev} ${stats.ino}`;
    const queue = queues.getOrInsertComputed(file, () => new OutputQueue(onDropped));
    Object.defineProperty(process, name, { value: new QueuedStream(fd, queue), configurable: true });
  }
  if (queues.size === 0) return;
  observeStopSignals(name => stopController.abort(name));
  // Start libuv's thread pool now. It aborts if it cannot start, which must not happen while reporting a shortage.
  fstat(1, () => {});
}

/** Lets the lines that were printed so far precede those of a child, unless their reader has stalled. */
export async function flushOutput(): Promise<void> {
  await Promise.all([...queues.values()].map(queue => queue.flushUnlessStalled()));
}

function findBusyQueue(): OutputQueue | undefined {
  return [...queues.values()].find(queue => !queue.isEmpty);
}

/**
 * Call this when the command has finished. A pending write keeps the process alive until a slow reader catches up, and
 * even `process.exit` would wait for it. So after a stop request, the process kills itself with that signal.
 */
export function limitWaitForReader(): void {
  const dieIfBusy = () => findBusyQueue() && dieOfSignal(stopRequest.reason);
  const startTimer = () => setTimeout(dieIfBusy, STOP_WAIT_MS).unref();
  if (stopRequest.aborted) startTimer();
  else stopRequest.addEventListener('abort', startTimer);
}

/** Exits although the command has not finished, as soon as the readers have everything. */
export async function exitAfterOutput(status: number): Promise<never> {
  limitWaitForReader();
  for (let queue = findBusyQueue(); queue !== undefined; queue = findBusyQueue())
    await queue.waitForProgress();
  process.exit(status);
}
