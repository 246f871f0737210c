import { readFileSync, statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { emitEvent } from '../ports/events.ts';
import { describeSystemError, isSystemError, rejectRequest } from '../wire/errors.ts';
import type { NamedFile } from '../wire/pem.ts';

/** Milliseconds between two checks of the credential files. */
const POLL_INTERVAL_MS = 1_000;

/**
 * Files that hold certificates, keys or secrets. They are read again when they change, so that a node need not be
 * restarted. If new contents cannot be used, the node says so and keeps the earlier ones.
 */
export class CredentialFiles {
  readonly #node: string;
  readonly #paths: readonly string[];
  readonly #load: (files: readonly NamedFile[]) => void;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;
  /** The contents in use, and the contents at the last check. */
  #loadedContents: string;
  #lastPolledContents: string;
  #notice: string | undefined;

  /**
   * `use` gets the files in the order of the paths, and throws an error that names the file if one is not valid. Throws
   * BAD_REQUEST if the files cannot be used at the start. `node`: the id of the node, for its operator.
   */
  constructor(node: string, paths: readonly string[], load: (files: readonly NamedFile[]) => void) {
    this.#node = node;
    this.#paths = paths;
    this.#load = load;
    try {
      const files = paths.map(path => ({ name: path, content: readCredentialSync(path) }));
      load(files);
      this.#loadedContents = serializeContents(files);
    } catch (error) {
      rejectRequest('BAD_REQUEST', (error as Error).message);
    }
    this.#lastPolledContents = this.#loadedContents;
    // A pipe, as in `--secret-file <(command)`, can be read only once.
    if (paths.every(path => statSync(path, { throwIfNoEntry: false })?.isFile() !== false))
      this.#schedulePoll();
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
  #schedulePoll(): void {
    if (this.#isClosed) return;
    this.#timer = setTimeout(
      () => void this.#poll().then(() => this.#schedulePoll()),
      POLL_INTERVAL_MS,
    ).unref();
  }

  async #poll(): Promise<void> {
    try {
      const files: NamedFile[] = [];
      for (const path of this.#paths) files.push({ name: path, content: await readCredential(path) });
      const contents = serializeContents(files);
      // Files are replaced one after the other, so new contents are used only when two checks in a row have found them.
      const isStable = contents === this.#lastPolledContents;
      this.#lastPolledContents = contents;
      if (!isStable) return;
      if (contents !== this.#loadedContents) {
        this.#load(files);
        const message = `${this.#node} uses the new content of ${this.#paths.join(', ')}`;
        emitEvent({ event: 'credentials', level: 'info', message, node: this.#node });
      }
      this.#loadedContents = contents;
      this.#notice = undefined;
    } catch (error) {
      // `status` joins the notices of a node with semicolons.
      const reason = (error as Error).message.replaceAll('; ', ': ');
      this.#notice = `${reason}. The earlier content stays in use at ${this.#node}`;
    }
  }
}

function serializeContents(files: readonly NamedFile[]): string {
  return files.map(({ content }) => Buffer.from(content).toString('base64')).join(' ');
}

function readCredentialSync(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    throw withPathInMessage(error, path);
  }
}

async function readCredential(path: string): Promise<Buffer> {
  try {
    return await readFile(path);
  } catch (error) {
    throw withPathInMessage(error, path);
  }
}

/** Some errors of the system, such as EISDIR, do not name the file. */
function withPathInMessage(error: unknown, path: string): unknown {
  return isSystemError(error) ? new Error(describeSystemError(error, path)) : error;
}
