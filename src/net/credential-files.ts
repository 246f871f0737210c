import { readFileSync, statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { tell } from '../ports/events.ts';
import { isSystemError, refuse, systemWords } from '../wire/errors.ts';
import type { NamedFile } from '../wire/pem.ts';

/** Milliseconds between two checks of the credential files. */
const EVERY = 1_000;

/**
 * Files that hold certificates, keys or secrets. They are read again when they change, so that a node need not be
 * restarted. If new contents cannot be used, the node says so and keeps the earlier ones.
 */
export class CredentialFiles {
  readonly #node: string;
  readonly #paths: readonly string[];
  readonly #use: (files: readonly NamedFile[]) => void;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;
  /** The contents in use, and the contents at the last check. */
  #used: string;
  #seen: string;
  #notice: string | undefined;

  /**
   * `use` gets the files in the order of the paths, and throws an error that names the file if one is not valid. Throws
   * BAD_REQUEST if the files cannot be used at the start. `node`: the id of the node, for its operator.
   */
  constructor(node: string, paths: readonly string[], use: (files: readonly NamedFile[]) => void) {
    this.#node = node;
    this.#paths = paths;
    this.#use = use;
    try {
      const files = paths.map(path => ({ name: path, content: readNow(path) }));
      use(files);
      this.#used = textOf(files);
    } catch (error) {
      refuse('BAD_REQUEST', (error as Error).message);
    }
    this.#seen = this.#used;
    // A pipe, as in `--secret-file <(command)`, can be read only once.
    if (paths.every(path => statSync(path, { throwIfNoEntry: false })?.isFile() !== false)) this.#lookLater();
  }

  /** Why the current contents are not used, as text for an operator. */
  get notice(): string | undefined {
    return this.#notice;
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  /** One check begins after the other has ended, so that a slow file system does not keep many threads busy. */
  #lookLater(): void {
    if (this.#isClosed) return;
    this.#timer = setTimeout(() => void this.#look().then(() => this.#lookLater()), EVERY).unref();
  }

  async #look(): Promise<void> {
    try {
      const files: NamedFile[] = [];
      for (const path of this.#paths) files.push({ name: path, content: await read(path) });
      const found = textOf(files);
      // Files are replaced one after the other, so new contents are used only when two checks in a row have found them.
      const isSettled = found === this.#seen;
      this.#seen = found;
      if (!isSettled) return;
      if (found !== this.#used) {
        this.#use(files);
        const message = `${this.#node} uses the new content of ${this.#paths.join(', ')}`;
        tell({ event: 'credentials', level: 'info', message, node: this.#node });
      }
      this.#used = found;
      this.#notice = undefined;
    } catch (error) {
      // `status` joins the notices of a node with semicolons.
      const why = (error as Error).message.replaceAll('; ', ': ');
      this.#notice = `${why}. The earlier content stays in use at ${this.#node}`;
    }
  }
}

function textOf(files: readonly NamedFile[]): string {
  return files.map(({ content }) => Buffer.from(content).toString('base64')).join(' ');
}

function readNow(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    throw named(error, path);
  }
}

async function read(path: string): Promise<Buffer> {
  try {
    return await readFile(path);
  } catch (error) {
    throw named(error, path);
  }
}

/** Some errors of the system, such as EISDIR, do not name the file. */
function named(error: unknown, path: string): unknown {
  return isSystemError(error) ? new Error(systemWords(error, path)) : error;
}
