import { resolve } from 'node:path';
import type { CacheFile } from '../../../client/views/cache-file.ts';
import { monotonicNow } from '../../program/clock.ts';
import { printError, quoteIfNeeded } from '../../program/output.ts';
import { exitCodeForSignal, STOP_SIGNALS } from '../../program/signals.ts';
import { Backoff } from './backoff.ts';

const STOPPED_STATUSES = STOP_SIGNALS.map(exitCodeForSignal);
/** It is long, since a hook may restart a service each time before it fails. */
const MAX_PAUSE_MS = 60_000;
/** A stop within this time after the hook's run at the start may be a restart that the hook has asked for. */
const RESTART_DELAY_MS = 5_000;

/**
 * The `--then` of `render --watch`, which stays due after a failure. After a restart the output is current, so only a
 * note in the cache file can tell that its reader has not loaded it.
 *
 * A hook may itself restart `render`, and must not do so for ever. So the note is removed before the hook runs at the
 * start, and a hook that fails while `render` is stopping leaves none. Nor does one that a stop signal has ended: a
 * supervisor signals both processes, and `render` may learn of the hook's exit first. A hook that only asks for
 * the restart, as with `systemctl --no-block`, can fail before any signal. Its note is removed at the second such stop.
 */
export class DueHook {
  readonly #name: string;
  readonly #path: string;
  readonly #cacheFile: CacheFile | undefined;
  readonly #runCommand: () => Promise<number>;
  readonly #backoff = new Backoff(MAX_PAUSE_MS);
  #isDue = false;
  /** When the run that an earlier process had left due has ended. */
  #resumedAt = Number.NEGATIVE_INFINITY;

  /** `runCommand` resolves with the exit status. */
  constructor(out: string, cacheFile: CacheFile | undefined, runCommand: () => Promise<number>) {
    this.#name = quoteIfNeeded(out);
    this.#path = resolve(out);
    this.#cacheFile = cacheFile;
    this.#runCommand = runCommand;
  }

  get isDue(): boolean {
    return this.#isDue;
  }

  /** The time until it must run again; infinite unless it is due. */
  get remainingMs(): number {
    return this.#backoff.remainingMs;
  }

  /** Runs the hook if an earlier process has left it due. Resolves with whether it ran. */
  async resume(stopSignal: AbortSignal): Promise<boolean> {
    if (stopSignal.aborted || !this.#cacheFile?.isHookDue(this.#path)) return false;
    this.#isDue = true;
    this.#cacheFile.setHookDue(this.#path, false);
    printError(`render: running --then for ${this.#name}, because it failed before this start`);
    await this.run(stopSignal);
    this.#resumedAt = monotonicNow();
    return true;
  }

  async run(stopSignal: AbortSignal): Promise<void> {
    const status = await this.#runCommand();
    const hasSucceeded = status === 0;
    const changesNote = hasSucceeded
      ? this.#isDue
      : !stopSignal.aborted && !STOPPED_STATUSES.includes(status);
    this.#isDue = !hasSucceeded;
    this.#backoff.record({ hasFailed: this.#isDue });
    if (changesNote) this.#cacheFile?.setHookDue(this.#path, this.#isDue);
  }

  /** Call it when `render` ends. Warns if the hook is due, and the next process cannot know that. */
  close(stopSignal: AbortSignal): void {
    if (!this.#isDue) return;
    const mayHaveRestarted = stopSignal.aborted && monotonicNow() - this.#resumedAt < RESTART_DELAY_MS;
    if (mayHaveRestarted) this.#cacheFile?.setHookDue(this.#path, false);
    if (this.#cacheFile?.isHookDue(this.#path)) return;
    const advice =
      this.#cacheFile === undefined ? 'run it yourself, and use --cache-file' : 'run it yourself';
    printError(
      `render: warning: --then is still due for ${this.#name}, but the next start will not know that; ${advice}`,
    );
  }
}
