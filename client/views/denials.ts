/* What a view or watch says when it loses its permission or its login. */
import type { ClientError } from '../errors.ts';

export const RETRY_DENIED_HINT =
  'to keep trying after a denial, give the option retryDenied, or set RAFTLINE_RETRY_DENIED=1';

/** Whether an error lasts until the client's login or permissions are repaired. */
export function isDenial(error: Error): boolean {
  const { code, retry } = error as Partial<ClientError>;
  return (code === 'DENIED' || code === 'UNAUTHENTICATED') && retry !== true;
}

/** Warns once when a denial starts, and once when it ends. */
export class DenialWarning {
  readonly #subject: string;
  readonly #warn: (message: string) => void;
  #isDenied = false;

  constructor(subject: string, warn: (message: string) => void) {
    this.#subject = subject;
    this.#warn = warn;
  }

  update(denial: Error | undefined): void {
    if (this.#isDenied === (denial !== undefined)) return;
    this.#isDenied = denial !== undefined;
    this.#warn(
      denial === undefined
        ? `${this.#subject} is allowed again, and catches up`
        : `${this.#subject} is denied, and keeps trying: ${denial.message}`,
    );
  }
}
