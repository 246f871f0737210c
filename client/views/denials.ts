/* What a view or watch says when it loses its permission or its login. */
import { contextsByClient } from '../context/context.ts';

export const RETRY_DENIED_HINT =
  'to keep trying after a denial, give the option retryDenied, or set RAFTLINE_RETRY_DENIED=1';

/** The key of an internal option of `client.watch`: a listener for each denial that it outlasts, and for their end. */
export const ON_DENIAL = Symbol('onDenial');

export interface DenialOptions {
  readonly [ON_DENIAL]?: (denial: Error | undefined) => void;
}

/** Whether a `Client` has `retryDenied`, for a command that retries more than its watches. */
export function retriesDenied(client: object): boolean {
  return contextsByClient.get(client)?.retryDenied === true;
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
