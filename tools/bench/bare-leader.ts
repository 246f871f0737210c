import { closeSync, fdatasync, openSync, writeSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { crc32 } from 'node:zlib';
import { disablePretenuring } from '../../src/net/heap.ts';

// A node sets the same flag.
disablePretenuring();

/**
 * The least that a replicated write takes on this platform. A leader sends each line to two followers, and answers when two of
 * the three files have it durably. There are no terms, no elections and no checks, and nothing is kept in memory.
 *
 *     bare-leader.js [--store] FILE [PORT PORT]    a follower, or with the ports of two followers their leader
 *
 * With `--store`, each node also does what a store cannot do without: it has a checksum for each line, keeps the latest value of
 * each key in memory, and writes all of them to another file now and then, so that the log can be cut.
 */
const isStore = process.argv[2] === '--store';
const [file = '', ...ports] = process.argv.slice(isStore ? 3 : 2);

/** A file that syncs one batch at a time, like the log of a node. */
class SyncedFile {
  readonly #fd = openSync(file, 'w');
  #text = '';
  #waiting: (() => void)[] = [];
  #isSyncing = false;

  append(line: string, done: () => void): void {
    this.#text += `${line}\n`;
    this.#waiting.push(done);
    if (this.#waiting.length === 1 && !this.#isSyncing) setImmediate(() => this.#sync());
  }

  #sync(): void {
    const waiting = this.#waiting;
    writeSync(this.#fd, this.#text);
    this.#text = '';
    this.#waiting = [];
    this.#isSyncing = true;
    fdatasync(this.#fd, error => {
      if (error) throw error;
      this.#isSyncing = false;
      for (const done of waiting) done();
      if (this.#waiting.length > 0) this.#sync();
    });
  }
}

/** The latest values, in memory and in snapshots. */
class Values {
  readonly #values = new Map<string, string>();
  #size = 0;
  /** Characters of lines since the last snapshot. */
  #logged = 0;
  #isWriting = false;

  take(line: string): void {
    crc32(line);
    const { key, value } = JSON.parse(line) as { key: string; value: string };
    this.#size += value.length - (this.#values.get(key)?.length ?? 0);
    this.#values.set(key, value);
    this.#logged += line.length;
    if (this.#isWriting || this.#logged < Math.max(16_777_216, LOG_PER_SNAPSHOT * this.#size)) return;
    this.#logged = 0;
    this.#isWriting = true;
    this.#write(openSync(`${file}.snapshot`, 'w'), new Map(this.#values).entries());
  }

  /** Writes a few values, and then lets requests go first. */
  #write(fd: number, values: MapIterator<[string, string]>): void {
    let text = '';
    for (const [key, value] of values) {
      text += `["${key}","${value}"]\n`;
      if (text.length >= 65_536) break;
    }
    if (text !== '') writeSync(fd, text);
    fdatasync(fd, () => {
      if (text !== '') this.#write(fd, values);
      else {
        closeSync(fd);
        this.#isWriting = false;
      }
    });
  }
}

/** Times the size of a snapshot that the log grows before the next one, as in a node with large values. */
const LOG_PER_SNAPSHOT = 4;

function onLine(socket: Socket, take: (line: string) => void): void {
  let rest = '';
  socket.setEncoding('utf8').on('error', () => {});
  socket.on('data', (chunk: string) => {
    const lines = (rest + chunk).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) take(line);
  });
}

/** Writes all lines of a turn at once. */
function writerTo(socket: Socket): (line: string) => void {
  let text = '';
  return line => {
    if (text === '') {
      setImmediate(() => {
        socket.write(text);
        text = '';
      });
    }
    text += `${line}\n`;
  };
}

const log = new SyncedFile();
const values = isStore ? new Values() : undefined;
/** Sends a line to each follower. `done` is called for each that has it on its disk. */
const followers = ports.map(port => {
  const socket = connect({ host: '127.0.0.1', port: Number(port), noDelay: true });
  const waiting: (() => void)[] = [];
  const write = writerTo(socket);
  onLine(socket, () => waiting.shift()?.());
  return (line: string, done: () => void) => {
    waiting.push(done);
    write(line);
  };
});

const server = createServer({ noDelay: true }, socket => {
  const reply = writerTo(socket);
  onLine(socket, line => {
    values?.take(line);
    if (followers.length === 0) {
      log.append(line, () => reply(''));
      return;
    }
    const { id } = JSON.parse(line) as { id: number };
    let copies = 0;
    const count = () => {
      copies += 1;
      if (copies === 2) reply(JSON.stringify({ id, ok: true, rev: 123_456, mod: 123_456 }));
    };
    for (const send of followers) send(line, count);
    log.append(line, count);
  });
});

// Its standard input closes when the process that started it ends. Then this process ends, too.
process.stdin.on('end', () => process.exit(0)).resume();
server.listen(0, '127.0.0.1', () => {
  const address = server.address();
  if (typeof address === 'object' && address !== null) console.log(`listens on 127.0.0.1:${address.port}`);
});
