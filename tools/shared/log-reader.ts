import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, openSync, readFileSync, writeSync } from 'node:fs';
import { connect, createServer, Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { poll, until } from '../../lab/cluster/poll.ts';

const { O_NOCTTY, O_NONBLOCK, O_RDONLY, O_WRONLY } = constants;
const FILLER = '\0';
const TIMEOUT_MS = 45_000;
const CTRL_S = '\x13';
const CTRL_Q = '\x11';

export const LOG_KINDS = ['pipe', 'socket', 'terminal'] as const;
export type LogKind = (typeof LOG_KINDS)[number];

interface Ends {
  /** The end that a command gets. */
  readonly fd: number;
  /** A non-blocking descriptor of the same file. */
  readonly fillerFd: number;
  readonly reader: Readable;
  readonly pause: () => void;
  readonly resume: () => void;
  readonly close: () => unknown;
}

/** A real pipe, socket or terminal, whose reader can stall or leave. */
export class LogReader {
  readonly fd: number;
  text = '';
  readonly #ends: Ends;

  private constructor(ends: Ends, onText?: (text: string) => void) {
    this.#ends = ends;
    this.fd = ends.fd;
    ends.reader.setEncoding('utf8').on('data', (chunk: string) => {
      const text = chunk.replaceAll(FILLER, '');
      this.text += text;
      onText?.(text);
    });
  }

  /** `path` is a free name for the pipe or socket. */
  static async open(kind: LogKind, path: string, onText?: (text: string) => void): Promise<LogReader> {
    return new LogReader(
      await { pipe: openPipe, socket: openSocket, terminal: openTerminal }[kind](path),
      onText,
    );
  }

  get isNonBlocking(): boolean {
    const [, flags = ''] =
      /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${this.fd}`, 'utf8')) ?? [];
    return (Number.parseInt(flags, 8) & O_NONBLOCK) !== 0;
  }

  /** Whether something has been written since the reader paused. */
  get hasUnreadBytes(): boolean {
    return this.#ends.reader.readableLength > 0;
  }

  pause(): void {
    this.#ends.pause();
  }

  /** Stops reading, and resolves when not one more byte fits. A socket must not have been passed to a command yet. */
  async stall(): Promise<void> {
    this.pause();
    // A paused stream still fills its own buffer, so the file must stay full between two polls.
    let fullPolls = 0;
    const isFull = async () => {
      fullPolls = this.#fill() === 0 ? fullPolls + 1 : 0;
      return fullPolls === 2;
    };
    await until('the log is full', isFull, TIMEOUT_MS, 10);
  }

  #fill(): number {
    let bytes = 0;
    for (const size of [4_096, 1]) {
      try {
        for (;;) bytes += writeSync(this.#ends.fillerFd, FILLER.repeat(size));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      }
    }
    return bytes;
  }

  resume(): void {
    this.#ends.resume();
  }

  /** Closes the reading end of a pipe or socket. */
  leave(): void {
    this.#ends.reader.destroy();
  }

  async waitFor(text: string): Promise<void> {
    if (await poll(() => this.text.includes(text), TIMEOUT_MS)) return;
    throw new Error(`the log lacks ${text}, and ends with ${JSON.stringify(this.text.slice(-500))}`);
  }

  async close(): Promise<void> {
    await this.#ends.close();
  }
}

function openPipe(path: string): Ends {
  execFileSync('mkfifo', [path]);
  const reader = new Socket({ fd: openSync(path, O_RDONLY | O_NONBLOCK), writable: false });
  const [fd, fillerFd] = [openSync(path, O_WRONLY), openSync(path, O_WRONLY | O_NONBLOCK)];
  const close = () => {
    reader.destroy();
    for (const each of [fd, fillerFd]) closeSync(each);
  };
  return { fd, fillerFd, reader, pause: () => reader.pause(), resume: () => reader.resume(), close };
}

/** Its descriptor is non-blocking until a child gets it as a standard stream. */
async function openSocket(path: string): Promise<Ends> {
  const server = createServer().listen(path);
  const writer = connect(path)
    .pause()
    .on('error', () => {});
  const [reader] = (await once(server, 'connection')) as [Socket];
  server.close();
  const { fd } = (writer as unknown as { _handle: { fd: number } })._handle;
  const close = () => [reader.destroy(), writer.destroy()];
  return { fd, fillerFd: fd, reader, pause: () => reader.pause(), resume: () => reader.resume(), close };
}

async function openTerminal(): Promise<Ends> {
  const script = spawn('script', ['-qc', 'tty; exec cat', '/dev/null'], {
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  const path = String(await once(script.stdout, 'data')).trim();
  const [fd, fillerFd] = [
    openSync(path, O_WRONLY | O_NOCTTY),
    openSync(path, O_WRONLY | O_NOCTTY | O_NONBLOCK),
  ];
  const close = () => {
    for (const each of [fd, fillerFd]) closeSync(each);
    script.kill('SIGKILL');
    return once(script, 'close');
  };
  const type = (key: string) => () => script.stdin.write(key);
  return { fd, fillerFd, reader: script.stdout, pause: type(CTRL_S), resume: type(CTRL_Q), close };
}
