import type { ClientContext } from '../context/context.ts';
import { closedError, hasCode } from '../errors.ts';
import type { Turn } from './lead.ts';

/**
 * Matches the record of an unfinished run. Any other value, even one that the job or an operator has set, means done. In
 * every release, the record of an unfinished run starts with `attempt N `.
 */
const UNFINISHED_PATTERN = /^attempt (\d+) (?:after (\d+) stops )?/;

/** How far an unfinished run has got. */
export interface Progress {
  readonly attempts: number;
  /** The attempts that were stopped, and do not count in `attempts`. */
  readonly stops: number;
  /** The record as it was read. */
  readonly text?: string;
}

/** The key that records the progress of a run of `once`. It expires `keepSeconds` after its last write, if that is finite. */
export class RunRecord {
  readonly #context: ClientContext;
  readonly #key: string;
  readonly #keepSeconds: number;

  constructor(context: ClientContext, key: string, keepSeconds: number) {
    this.#context = context;
    this.#key = key;
    this.#keepSeconds = keepSeconds;
  }

  async read(signal?: AbortSignal): Promise<Progress | 'done'> {
    const { value } = await this.#context.request('get', { key: this.#key }, { signal });
    if (value === null) return { attempts: 0, stops: 0 };
    const [, attempts, stops = 0] = UNFINISHED_PATTERN.exec(value) ?? [];
    return attempts === undefined
      ? 'done'
      : { attempts: Number(attempts), stops: Number(stops), text: value };
  }

  /** Writes under the lock's guard. */
  async write(state: Progress | 'done', { guard }: Turn): Promise<void> {
    const value = `${describe(state)} by ${this.#context.processName()}`;
    const expiry = this.#keepSeconds === Infinity ? {} : { ttl: this.#keepSeconds };
    try {
      await this.#context.request('set', { key: this.#key, value, if: guard, ...expiry });
    } catch (error) {
      // `close` has released the lock, so the guard fails. To the caller, CONFLICT would mean that no attempts are left.
      const isConflict = hasCode(error, 'CONFLICT');
      throw isConflict && this.#context.closing.aborted ? closedError('once') : error;
    }
  }
}

function describe(state: Progress | 'done'): string {
  if (state === 'done') return state;
  return `attempt ${state.attempts}${state.stops === 0 ? '' : ` after ${state.stops} stops`}`;
}
