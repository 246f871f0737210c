import type { ClientContext } from '../context/context.ts';
import { closedError, hasCode } from '../errors.ts';
import type { Turn } from './lead.ts';

/**
 * Matches the record of an unfinished run. Any other value, even one that the job or an operator has set, means done. In
 * every release, the record of an unfinished run starts with `attempt N `.
 */
const UNFINISHED_PATTERN = /^attempt (\d+) (?:after (\d+) stops )?/;
/**
 * Matches a finished record that may be pruned. The record names its job, since the prefix of the job `a` also covers
 * the job `a/b`.
 */
const PRUNABLE_PATTERN = /^done by .*? at (\S+Z) for (".*")$/s;

/** Without `keep`, an unfinished record expires after this time, and a finished one stays at least as long. */
export const DEFAULT_KEEP_SECONDS = 86_400;

/** How far an unfinished run has got. */
export interface Progress {
  readonly attempts: number;
  /** The attempts that were stopped, and do not count in `attempts`. */
  readonly stops: number;
  /** The record as it was read. */
  readonly text?: string;
}

/**
 * The key that records the progress of a run of `once`. It expires `keepSeconds` after its last write, if that is finite.
 * Without `keepSeconds`, a finished record stays until `old-records.ts` removes it.
 */
export class RunRecord {
  readonly #context: ClientContext;
  readonly #name: string;
  readonly #key: string;
  readonly #keepSeconds: number | undefined;

  constructor(context: ClientContext, name: string, id: string, keepSeconds: number | undefined) {
    this.#context = context;
    this.#name = name;
    this.#key = recordPrefixOf(name) + id;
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
    try {
      await this.#context.request('set', { key: this.#key, if: guard, ...this.#contentOf(state) });
    } catch (error) {
      // `close` has released the lock, so the guard fails. To the caller, CONFLICT would mean that no attempts are left.
      const isConflict = hasCode(error, 'CONFLICT');
      throw isConflict && this.#context.closing.aborted ? closedError('once') : error;
    }
  }

  #contentOf(state: Progress | 'done'): { readonly value: string; readonly ttl?: number } {
    const value = `${describe(state)} by ${this.#context.processName()}`;
    if (this.#keepSeconds === Infinity) return { value };
    if (this.#keepSeconds !== undefined || state !== 'done')
      return { value, ttl: this.#keepSeconds ?? DEFAULT_KEEP_SECONDS };
    const time = new Date(this.#context.clock.date()).toISOString();
    return { value: `${value} at ${time} for ${JSON.stringify(this.#name)}` };
  }
}

export function recordPrefixOf(name: string): string {
  return `/once/${name}/`;
}

/** When a run of this job finished without `keep`, in milliseconds since the epoch. Undefined for any other record. */
export function finishTimeOf(name: string, record: string): number | undefined {
  const [, time = '', job] = PRUNABLE_PATTERN.exec(record) ?? [];
  return job === JSON.stringify(name) ? Date.parse(time) || undefined : undefined;
}

function describe(state: Progress | 'done'): string {
  if (state === 'done') return state;
  return `attempt ${state.attempts}${state.stops === 0 ? '' : ` after ${state.stops} stops`}`;
}
