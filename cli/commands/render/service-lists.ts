/* What a template gets for a service that has lost all its instances, and the warnings about that. */
import type { Client } from '../../../client/client.ts';
import { type Instance, servicePrefix } from '../../../client/coordination/instance.ts';
import { keptListMessage, LastInstances } from '../../../client/coordination/last-instances.ts';
import { readCacheNotes } from '../../../client/tooling/read/reader.ts';
import type { ReaderNotes } from '../../../client/views/cache-file.ts';
import type { View } from '../../../client/views/view.ts';
import type { CacheChange } from '../../../client/views/view-feed.ts';
import { monotonicNow } from '../../program/clock.ts';
import { printError, quoteIfNeeded } from '../../program/output.ts';

/** The registered instances of the services that a rendering has read, by name. */
type Registered = ReadonlyMap<string, readonly Instance[]>;

interface ServiceListOptions {
  readonly keepsLast: boolean;
  readonly cacheFile: string | undefined;
}

export class ServiceLists {
  readonly #keepsLast: boolean;
  readonly #savedNotes: ReaderNotes | undefined;
  readonly #lastInstances = new Map<string, LastInstances>();
  /** The services with decrypted values, which must not reach the cache file. */
  readonly #encrypted = new Set<string>();
  /** The services that have had instances, and those whose loss has been reported. */
  readonly #states = new Map<string, 'registered' | 'lost'>();

  constructor(view: View, client: Client, { keepsLast, cacheFile }: ServiceListOptions) {
    this.#keepsLast = keepsLast;
    if (!keepsLast) return;
    this.#savedNotes = cacheFile === undefined ? undefined : readCacheNotes(client, cacheFile);
    // Renderings skip revisions, and are late while a hook runs. So departures are recorded when they arrive.
    view.onChange(changes => this.#record(changes, view.decryptedKeys));
  }

  /** The instances to render for a service. From the first call on, its departures are recorded. */
  listOf(name: string, registered: readonly Instance[]): readonly Instance[] {
    if (!this.#keepsLast) return registered;
    const saved = this.#savedNotes?.services?.find(service => service.name === name)?.instances;
    const last = this.#lastInstances.get(name) ?? new LastInstances(servicePrefix(name), saved as Instance[]);
    this.#lastInstances.set(name, last);
    return registered.length > 0 ? registered : last.list();
  }

  /** Warns when a service has lost all its instances, and when it has one again. */
  warnOfChanges(services: Registered): void {
    for (const [name, registered] of services) {
      const [state, quoted] = [this.#states.get(name), quoteIfNeeded(name)];
      const { length } = this.listOf(name, registered);
      if (registered.length > 0) {
        if (state === 'lost') printError(`render: the service ${quoted} has instances again`);
        this.#states.set(name, 'registered');
      } else if (state === 'registered' || (state === undefined && length > 0)) {
        const emptyMessage = `the service ${quoted} has no instances left; --keep-last would keep its last ones`;
        printError(`render: warning: ${length > 0 ? keptListMessage(quoted, length) : emptyMessage}`);
        this.#states.set(name, 'lost');
      }
    }
  }

  /** What the cache file keeps of a rendering, besides its keys. */
  notesFor(services: Registered): ReaderNotes | undefined {
    if (!this.#keepsLast) return undefined;
    const plain = [...services].filter(([name]) => !this.#encrypted.has(name));
    return {
      services: plain.map(([name, registered]) => ({ name, instances: this.listOf(name, registered) })),
    };
  }

  #record(changes: readonly CacheChange[], decryptedKeys: readonly string[]): void {
    for (const [name, last] of this.#lastInstances) {
      last.record(changes, monotonicNow());
      if (decryptedKeys.some(key => key.startsWith(servicePrefix(name)))) this.#encrypted.add(name);
    }
  }
}
