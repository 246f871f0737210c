import { resolve } from 'node:path';
import type { CacheFile } from '../../../client/views/cache-file.ts';
import { printError, quoteIfNeeded } from '../../program/output.ts';
import { exitCodeForSignal, signalsWhere } from '../../program/signals.ts';

const STOPPED_STATUSES = signalsWhere(({ isStop }) => isStop).map(exitCodeForSignal);

/**
 * Remembers that the `--then` of `render --retry` has failed. After a restart the output is current, so only a note in
 * the cache file can tell that its reader has not loaded it.
 *
 * A hook may itself restart `render`, and must not do so for ever. So the note is removed before the hook runs at the
 * start, and a hook that fails while `render` is stopping leaves none. Nor does one that a stop signal has ended: a
 * supervisor signals both processes, and `render` may learn of the hook's exit first.
 */
export class DueHook {
  readonly #name: string;
  readonly #path: string;
  readonly #cacheFile: CacheFile | undefined;
  #isDue = false;

  constructor(out: string, cacheFile: CacheFile | undefined) {
    this.#name = quoteIfNeeded(out);
    this.#path = resolve(out);
    this.#cacheFile = cacheFile;
  }

  get isDue(): boolean {
    return this.#isDue;
  }

  /** Takes over the note of an earlier process. The hook must run next. */
  resume(): void {
    if (!this.#cacheFile?.isHookDue(this.#path)) return;
    this.#isDue = true;
    this.#cacheFile.setHookDue(this.#path, false);
    printError(`render: running --then for ${this.#name}, because it failed before this start`);
  }

  recordRun({ status, isStopping }: { readonly status: number; readonly isStopping: boolean }): void {
    const hasSucceeded = status === 0;
    const changesNote = hasSucceeded ? this.#isDue : !isStopping && !STOPPED_STATUSES.includes(status);
    this.#isDue = !hasSucceeded;
    if (changesNote) this.#cacheFile?.setHookDue(this.#path, this.#isDue);
  }

  /** Warns if the hook is due, and the next process cannot know that. */
  warnIfForgotten(): void {
    if (!this.#isDue || this.#cacheFile?.isHookDue(this.#path)) return;
    const advice =
      this.#cacheFile === undefined ? 'run it yourself, and use --cache-file' : 'run it yourself';
    printError(
      `render: warning: --then is still due for ${this.#name}, but the next start will not know that; ${advice}`,
    );
  }
}
