import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';

/**
 * What a power failure would leave of a data directory: each file's content at its last fsync, under the names that the
 * directory had at its own last fsync. `kill -9` keeps everything that was written, so it cannot show a missing fsync.
 */
export class DurableCopy {
  readonly #data: string;
  /** Holds the content of each file under its inode number, and the inode numbers in names.json. */
  readonly #copy: string;

  constructor(data: string) {
    this.#data = data;
    this.#copy = `${data}.durable`;
    mkdirSync(this.#copy, { recursive: true });
  }

  /** Whether the power fails as soon as the server starts an fsync. */
  get isPowerFailing(): boolean {
    return existsSync(join(this.#copy, 'failing'));
  }

  failAtNextSync(): void {
    writeFileSync(join(this.#copy, 'failing'), '');
  }

  /** Records an fsync of the directory or of one of its files. */
  onSync(inode: bigint): void {
    const inodes = Object.fromEntries(
      readdirSync(this.#data).map(name => [name, String(inodeOf(join(this.#data, name)))]),
    );
    const name = Object.keys(inodes).find(name => inodes[name] === String(inode));
    if (name !== undefined) this.#store(String(inode), path => copyFileSync(join(this.#data, name), path));
    // Windows has no fsync for directories.
    if (inode === inodeOf(this.#data) || process.platform === 'win32')
      this.#store('names.json', path => writeFileSync(path, JSON.stringify(inodes)));
  }

  /** The process can be killed at any moment, so a file appears whole or not at all. */
  #store(name: string, write: (path: string) => void): void {
    write(join(this.#copy, 'new'));
    renameSync(join(this.#copy, 'new'), join(this.#copy, name));
  }

  /** Replaces the data directory of a stopped server with its durable part. */
  restore(): void {
    const read = (name: string) =>
      existsSync(join(this.#copy, name)) ? readFileSync(join(this.#copy, name), 'utf8') : '';
    const inodes: Record<string, string> = JSON.parse(read('names.json') || '{}');
    const files = Object.entries(inodes).map(([name, inode]) => ({
      path: join(this.#data, name),
      content: read(inode),
    }));
    for (const directory of [this.#data, this.#copy]) {
      rmSync(directory, { recursive: true });
      mkdirSync(directory);
    }
    for (const { path, content } of files) {
      writeFileSync(path, content);
      this.onSync(inodeOf(path));
    }
    this.onSync(inodeOf(this.#data));
  }
}

function inodeOf(path: string): bigint {
  return statSync(path, { bigint: true }).ino;
}
