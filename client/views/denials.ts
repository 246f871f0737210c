/*
 * Whatever has once worked outlasts a denial, since a wrong password or role is usually repaired soon. It gives up only
 * where a restart would help, and would follow.
 */
import { sleep } from '../../src/ports/clock.ts';
import { refusalBackoffMs } from '../connection/backoff.ts';
import { warn } from '../connection/notifications.ts';
import { withAnySignal } from '../connection/signals.ts';
import type { ClientContext } from '../context/context.ts';
import { ClientError, isDenial } from '../errors.ts';

const MAX_DENIAL_BACKOFF_MS = 4_000;

/** The key of an internal option of `client.watch`: a listener for each denial that it outlasts, and for their end. */
export const ON_DENIAL = Symbol('onDenial');

export interface DenialOptions {
  readonly [ON_DENIAL]?: (denial: Error | undefined) => void;
}

const ENDS_FOR_RESTART = Symbol('endsForRestart');

/** Internal options of `cached` and `services`, which give their view the option `endsForRestart`. */
export const ENDING_FOR_RESTART: object = { [ENDS_FOR_RESTART]: true };

export function endsForRestart(options: object | undefined): boolean {
  return Object.hasOwn(options ?? {}, ENDS_FOR_RESTART);
}

/** False for other errors, and for a password that has been rejected for a minute, and that only a restart can replace. */
export function isPassingDenial(error: unknown): boolean {
  return error instanceof ClientError && isDenial(error) && error.failure.needsRestart !== true;
}

export function denialBackoffMs(denials: number, random: () => number): number {
  return refusalBackoffMs(denials, MAX_DENIAL_BACKOFF_MS, random);
}

/** Warns once when a denial starts, and once when it ends. */
export class DenialWarning {
  readonly #subject: string;
  readonly #warn: (message: string) => void;
  #isDenied = false;

  constructor(subject: string, onWarning = warn) {
    this.#subject = subject;
    this.#warn = onWarning;
  }

  update(denial: Error | undefined): void {
    if (this.#isDenied === (denial !== undefined)) return;
    this.#isDenied = denial !== undefined;
    this.#warn(
      denial === undefined
        ? `${this.#subject} is allowed again`
        : `${this.#subject} is denied, and keeps trying: ${denial.message}`,
    );
  }
}

/** Paces the attempts of one activity while it is denied. */
export class DenialRetries {
  readonly #context: ClientContext;
  readonly #listener: { update(denial: ClientError | undefined): void };
  #denials = 0;

  /** The listener is told of each denial, and of their end. */
  constructor(context: ClientContext, listener: { update(denial: ClientError | undefined): void }) {
    this.#context = context;
    this.#listener = listener;
  }

  recordSuccess(): void {
    this.#denials = 0;
    this.#listener.update(undefined);
  }

  /** Waits before the next attempt, or until the signal is aborted or the client closes. */
  async backOff(denial: ClientError, signal: AbortSignal | undefined): Promise<void> {
    const { clock, random, closing } = this.#context;
    this.#denials += 1;
    this.#listener.update(denial);
    const delayMs = denialBackoffMs(this.#denials, random);
    await withAnySignal([signal, closing], stop => sleep(clock, delayMs, stop));
  }

  /** Repeats `work` after each passing denial, provided that the activity `hasWorked`. */
  async outlast<T>(
    signal: AbortSignal | undefined,
    work: () => Promise<T>,
    hasWorked = (): boolean => true,
  ): Promise<T> {
    for (;;) {
      try {
        const result = await work();
        this.recordSuccess();
        return result;
      } catch (error) {
        if (signal?.aborted || !hasWorked() || !isPassingDenial(error)) throw error;
        await this.backOff(error as ClientError, signal);
        this.#context.closing.throwIfAborted();
      }
    }
  }
}
