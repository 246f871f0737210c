import type { Clock, Timer } from '../../src/ports/clock.ts';
import { DEFAULT_REQUEST_TIMEOUT_MS } from '../../src/wire/limits.ts';
import { backoffMs } from '../connection/backoff.ts';
import type { StreamListener } from '../connection/link.ts';
import { onAbort, withAnySignal } from '../connection/signals.ts';
import { ClientError, isDenial } from '../errors.ts';
import type { CallOptions } from '../options.ts';

/** The pause before an attempt that needs a connection of its own. The client's last requests time out within it. */
const IDLE_PAUSE_MS = DEFAULT_REQUEST_TIMEOUT_MS + 1_000;
/** The timeout of such an attempt, which is the longest that it can delay the exit of the process. */
const IDLE_TIMEOUT_MS = 2_000;
/** A wrong password or role lasts until an operator repairs it. */
const DENIED_PAUSE_MS = 2_000;

export interface PursuitHost {
  readonly clock: Clock;
  readonly random: () => number;
  readonly closing: AbortSignal;
  disconnectIfUnused(): void;
}

export interface PursuitOptions {
  /** The first attempt starts no sooner than this. */
  readonly delayMs: number;
  readonly signal: AbortSignal;
}

/**
 * Repeats requests that nobody waits for, until they succeed, fail for good, or the client closes.
 *
 * A job that fails in an outage may never close its client, and must still exit. So the pauses keep no process alive, and
 * `Exchange` unreferences its links and its timer while `isSoleUser`. A name lookup, a TCP handshake and a gRPC call cannot
 * be unreferenced, so while the application uses no connection, attempts are rare and short, and leave no connection
 * open. All pursuits then share one pause, or the attempts of some would fill the pauses of the others.
 */
export class Pursuits {
  readonly #host: PursuitHost;
  /** Whether the current connection has served a request of the application or its recipes. */
  #isConnectionInUse = false;
  /** Ends the present idle pause for all who wait in it. */
  #idlePause = new AbortController();
  #idleTimer: Timer | undefined;
  #idleWaiters = 0;
  #pendingAttempts = 0;

  constructor(host: PursuitHost) {
    this.#host = host;
  }

  /** Whether an attempt is under way, over a connection that the application does not use. */
  get isSoleUser(): boolean {
    return this.#pendingAttempts > 0 && !this.#isConnectionInUse;
  }

  /** A request other than a pursued one has succeeded. */
  recordUse(): void {
    if (this.#isConnectionInUse) return;
    this.#isConnectionInUse = true;
    if (this.#idleWaiters > 0) this.#endIdlePause();
  }

  /** Wraps the listener of a stream, which uses the connection once a node has accepted it. */
  observe(listener: StreamListener): StreamListener {
    return {
      onOpen: reply => {
        this.recordUse();
        listener.onOpen(reply);
      },
      onPush: (push, size) => listener.onPush(push, size),
      onEnd: error => listener.onEnd(error),
    };
  }

  /** The client has left its node, or reached another. */
  forgetUse(): void {
    this.#isConnectionInUse = false;
  }

  /** Never rejects. `send` must be safe to repeat. */
  run(send: (options: CallOptions) => Promise<unknown>, { delayMs, signal }: PursuitOptions): Promise<void> {
    return withAnySignal([signal, this.#host.closing], async stopSignal => {
      await this.#pause(delayMs, stopSignal);
      for (let attempts = 1; !stopSignal.aborted; attempts += 1) {
        if (!this.#isConnectionInUse) await this.#joinIdlePause(stopSignal);
        const error = stopSignal.aborted ? undefined : await this.#attempt(send);
        if (!(error instanceof ClientError)) return;
        if (isDenial(error)) await this.#pause(DENIED_PAUSE_MS, stopSignal);
        else if (error.retry || !error.definite)
          await this.#pause(backoffMs(attempts, this.#host.random), stopSignal);
        else return;
      }
    });
  }

  /** Resolves with the error, if there is one. */
  async #attempt(send: (options: CallOptions) => Promise<unknown>): Promise<unknown> {
    this.#pendingAttempts += 1;
    try {
      await send(this.#isConnectionInUse ? {} : { timeout: IDLE_TIMEOUT_MS });
      return undefined;
    } catch (error) {
      return error;
    } finally {
      this.#pendingAttempts -= 1;
      if (!this.#isConnectionInUse) this.#host.disconnectIfUnused();
    }
  }

  /** The pause starts anew whenever a pursuit joins it. */
  async #joinIdlePause(signal: AbortSignal): Promise<void> {
    this.#idleTimer?.stop();
    this.#idleTimer = this.#host.clock.after(IDLE_PAUSE_MS, () => this.#endIdlePause());
    this.#idleTimer.unref?.();
    this.#idleWaiters += 1;
    await withAnySignal([signal, this.#idlePause.signal], async ended => {
      if (!ended.aborted) await new Promise<void>(resolve => onAbort(ended, resolve));
    });
    this.#idleWaiters -= 1;
    if (this.#idleWaiters === 0) this.#idleTimer.stop();
  }

  #endIdlePause(): void {
    this.#idlePause.abort();
    this.#idlePause = new AbortController();
  }

  /** Like `sleep`, but lets the process exit. */
  #pause(milliseconds: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return Promise.resolve();
    return new Promise(resolve => {
      const end = (): void => {
        timer.stop();
        stopListening();
        resolve();
      };
      const timer = this.#host.clock.after(milliseconds, end);
      timer.unref?.();
      const stopListening = onAbort(signal, end);
    });
  }
}
