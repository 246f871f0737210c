import { partitionPoint } from '../../src/collections/partition-point.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { excerpt } from '../../src/wire/text.ts';
import { warn } from '../connection/notifications.ts';
import type { ClientContext } from '../context/context.ts';
import type { CallOptions, ServicesOptions } from '../options.ts';
import { Cached } from '../views/cached.ts';
import { ENDING_FOR_RESTART, endsForRestart } from '../views/denials.ts';
import type { CacheChange } from '../views/view-feed.ts';
import { type Instance, instanceOf, SERVICES_PREFIX, servicePrefix } from './instance.ts';
import { keptListMessage, LastInstances } from './last-instances.ts';

export class Services {
  readonly service: string;
  readonly #cache: Cached;
  /** In the order of their ids. */
  readonly #registered: Instance[] = [];
  /** Set with the option `keepLast`. */
  readonly #last: LastInstances | undefined;
  #isKeepingLast = false;

  constructor(context: ClientContext, service: string, failsOnTimeout = false, options?: ServicesOptions) {
    this.service = service;
    const cacheOptions = endsForRestart(options) ? ENDING_FOR_RESTART : {};
    this.#cache = new Cached(context, servicePrefix(service), failsOnTimeout, cacheOptions);
    this.#cache.onChange(changes => {
      for (const change of changes) this.#apply(change);
    });
    if (!options?.keepLast) return;
    const last = new LastInstances(this.#cache.prefix);
    this.#last = last;
    this.#cache.onChange(changes => {
      last.record(changes, context.clock.now());
      this.#warnOfKeptList();
    });
  }

  /** Resolves when the list is loaded. Rejects like `Cached.ready`. */
  get ready(): Promise<void> {
    return this.#cache.ready;
  }

  /** Resolves when the updates have ended, through `close` or a `failure`. */
  get ended(): Promise<void> {
    return this.#cache.ended;
  }

  /** Whether the watch is connected and caught up. */
  get isCurrent(): boolean {
    return this.#cache.isCurrent;
  }

  /** The latest revision that the list contains. */
  get rev(): number {
    return this.#cache.rev;
  }

  /** The instances, in the order of their ids. */
  list(): readonly Instance[] {
    const instances = this.#registered.length > 0 ? this.#registered : (this.#last?.list() ?? []);
    // The application may modify what it gets. Copying `meta` too would cost as much as parsing it.
    return instances.map(instance => ({ ...instance }));
  }

  /** Calls the listener with the whole list after each change. Returns a function that removes the listener. */
  onChange(listener: (instances: readonly Instance[]) => void): () => void {
    return this.#cache.onChange(() => listener(this.list()));
  }

  /** The error that ended the updates, or a current rejection of the login or permission. */
  get failure(): Error | undefined {
    return this.#cache.failure;
  }

  /** Stops the updates. The list can still be read. */
  close(): void {
    this.#cache.close();
  }

  #apply({ key, entry }: CacheChange): void {
    const [registered, { prefix }] = [this.#registered, this.#cache];
    const id = key.slice(prefix.length);
    const isBefore = (index: number) => byCodePoint((registered[index] as Instance).id, id) < 0;
    const index = partitionPoint(0, registered.length, isBefore);
    registered.splice(index, registered[index]?.id === id ? 1 : 0, ...instanceOf(prefix, entry));
  }

  #warnOfKeptList(): void {
    const keptCount = this.#registered.length > 0 ? 0 : this.list().length;
    const isKeepingLast = keptCount > 0;
    if (isKeepingLast === this.#isKeepingLast) return;
    this.#isKeepingLast = isKeepingLast;
    const name = excerpt(this.service);
    warn(isKeepingLast ? keptListMessage(name, keptCount) : `the service ${name} has instances again`);
  }
}

/** The names of all services that have an instance, in order, with the number of their instances. */
export async function countInstances(
  context: ClientContext,
  options: CallOptions = {},
): Promise<Map<string, number>> {
  const counts = new Map<string, number>();
  let after: string | undefined;
  do {
    const fields = { prefix: SERVICES_PREFIX, values: true, after };
    const page = await context.request('list', fields, options);
    for (const entry of page.entries ?? []) {
      const directory = entry.key.slice(0, entry.key.lastIndexOf('/') + 1);
      const service = directory.slice(SERVICES_PREFIX.length, -1);
      if (service === '' || instanceOf(directory, entry).length === 0) continue;
      counts.set(service, (counts.get(service) ?? 0) + 1);
    }
    after = page.next ?? undefined;
  } while (after !== undefined);
  return counts;
}
