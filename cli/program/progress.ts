import { monotonicNow } from './clock.ts';
import { writeToStandardError } from './output.ts';

const PROGRESS_INTERVAL_MS = 250;

/**
 * Reports progress on standard error. On a terminal, one line is overwritten each time. Elsewhere, lines are printed
 * only with `--progress`.
 */
export class ProgressReporter {
  readonly #isTerminal = process.stderr.isTTY === true;
  readonly #isEnabled: boolean;
  #lastPrintedAt = monotonicNow();
  #hasPrinted = false;

  constructor(isRequested = false) {
    this.#isEnabled = isRequested || this.#isTerminal;
  }

  update(getMessage: () => string): void {
    const now = monotonicNow();
    if (!this.#isEnabled || now - this.#lastPrintedAt < PROGRESS_INTERVAL_MS) return;
    this.#lastPrintedAt = now;
    this.#hasPrinted = true;
    writeToStandardError(this.#isTerminal ? `\r\u001b[K${getMessage()}` : `${getMessage()}\n`);
  }

  end(): void {
    if (this.#isTerminal && this.#hasPrinted) writeToStandardError('\r\u001b[K');
    this.#hasPrinted = false;
  }
}

export const PROGRESS_FLAG = {
  progress: { type: 'boolean', about: 'report progress even if standard error is not a terminal' },
} as const;
