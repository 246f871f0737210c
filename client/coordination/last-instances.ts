/* What `keepLast` lists while a service has no instances. */
import { byCodePoint } from '../../src/wire/key-order.ts';
import type { CacheChange } from '../views/view-feed.ts';
import { type Instance, instanceOf } from './instance.ts';

/** Instances that are cut off together expire one by one. Those that leave within this time form one list. */
const DEPARTURE_WINDOW_MS = 15_000;

/** The instances of one service that were the last to leave. */
export class LastInstances {
  readonly #prefix: string;
  /** By id, in the order of departure. */
  readonly #departures = new Map<string, { readonly instance: Instance; readonly at: number }>();

  /** `saved` is the last list of an earlier process. It counts until an instance leaves. */
  constructor(prefix: string, saved: readonly Instance[] = []) {
    this.#prefix = prefix;
    for (const instance of saved)
      this.#departures.set(instance.id, { instance, at: Number.NEGATIVE_INFINITY });
  }

  /** Records the changes of one revision, at a monotonic time. Those of other keys are ignored. */
  record(changes: readonly CacheChange[], now: number): void {
    for (const { key, entry, before } of changes) {
      if (!key.startsWith(this.#prefix)) continue;
      const [instance] = instanceOf(this.#prefix, before);
      if (instance === undefined || instanceOf(this.#prefix, entry).length > 0) continue;
      for (const [id, { at }] of this.#departures) {
        if (now - at <= DEPARTURE_WINDOW_MS) break;
        this.#departures.delete(id);
      }
      this.#departures.delete(instance.id);
      this.#departures.set(instance.id, { instance, at: now });
    }
  }

  /** The instance that left last, and those that left shortly before it, in the order of their ids. */
  list(): readonly Instance[] {
    const instances = Array.from(this.#departures.values(), ({ instance }) => instance);
    return instances.sort((a, b) => byCodePoint(a.id, b.id));
  }
}

/** The warning for a service whose last list is used from now on. `name` is quoted. */
export function keptListMessage(name: string, count: number): string {
  const kept = count === 1 ? 'its last instance stays' : `its last ${count} instances stay`;
  return `the service ${name} has no instances; ${kept} listed until one registers`;
}
