import { statSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import type { NamedFile } from '../../src/files/pem.ts';
import { checkFileSize, readSmallFile } from '../../src/files/small-file.ts';
import { describeSystemError, isSystemError } from '../../src/files/system-errors.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { CREDENTIAL_POLL_INTERVAL_MS } from '../../src/wire/limits.ts';
import { type Notice, notice } from '../../src/wire/notice.ts';
import { emitEvent } from '../ports/events.ts';

/**
 * Certificate, key or secret files that are reloaded when they change, without a restart. If the new contents are
 * invalid, the node reports that and keeps the previous ones.
 */
export class CredentialFiles {
  readonly #node: string;
  readonly #paths: readonly string[];
  readonly #load: (files: readonly NamedFile[]) => void;
  readonly #isReloadable: boolean;
  #isPolling = false;
  #polledAt = 0;
  #loadedContents: string;
  #lastPolledContents: string;
  #notices: readonly Notice[] = [];

  /**
   * `load` receives the files in the order of `paths`, and throws an error that names the file if one is invalid.
   * Throws BAD_REQUEST if the initial load fails.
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
    this.#isReloadable = paths.every(path => statSync(path, { throwIfNoEntry: false })?.isFile() !== false);
  }

  /** Why the latest reload failed, for `status`. */
  get notices(): readonly Notice[] {
    return this.#notices;
  }

  /** Called periodically. Polls never overlap, so that a slow file system cannot exhaust the thread pool. */
  sweep(now: number): void {
    if (!this.#isReloadable || this.#isPolling || now - this.#polledAt < CREDENTIAL_POLL_INTERVAL_MS) return;
    this.#polledAt = now;
    this.#isPolling = true;
    void this.#poll().then(() => {
      this.#isPolling = false;
    });
  }

  async #poll(): Promise<void> {
    try {
      const files: NamedFile[] = [];
      for (const path of this.#paths) files.push({ name: path, content: await readCredential(path) });
      const contents = serializeContents(files);
      // Files are replaced one at a time, so wait until two consecutive polls agree.
      const isStable = contents === this.#lastPolledContents;
      this.#lastPolledContents = contents;
      if (!isStable) return;
      if (contents !== this.#loadedContents) {
        this.#load(files);
        const message = `${this.#node} reloaded ${this.#paths.join(', ')}`;
        emitEvent({ event: 'credentials', level: 'info', message, node: this.#node });
      }
      this.#loadedContents = contents;
      this.#notices = [];
    } catch (error) {
      const message = `${(error as Error).message}. The earlier content stays in use at ${this.#node}`;
      this.#notices = [notice('credentials-not-reloaded', message)];
    }
  }
}

function serializeContents(files: readonly NamedFile[]): string {
  return files.map(({ content }) => Buffer.from(content).toString('base64')).join(' ');
}

function readCredentialSync(path: string): Buffer {
  try {
    return readSmallFile(path);
  } catch (error) {
    throw withPathInMessage(error, path);
  }
}

async function readCredential(path: string): Promise<Buffer> {
  try {
    checkFileSize(path, (await stat(path)).size);
    return await readFile(path);
  } catch (error) {
    throw withPathInMessage(error, path);
  }
}

/** Some system errors, such as EISDIR, do not name the file. */
function withPathInMessage(error: unknown, path: string): unknown {
  return isSystemError(error) ? new Error(describeSystemError(error, path)) : error;
}
