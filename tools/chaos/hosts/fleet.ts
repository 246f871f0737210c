import { type CpuWaits, readCpuWaits } from '../cpu-wait.ts';
import type { Application } from './applications.ts';
import type { Host } from './host.ts';
import { Instance } from './instance.ts';
import type { Store } from './store.ts';

/** The applications on a host, each with the instance that is to live through the next fault. */
export class Fleet {
  readonly store: Store;
  readonly host: Host;
  readonly applications: readonly Application[];
  readonly #current = new Map<string, Instance>();
  readonly #started: Instance[] = [];

  constructor(store: Store, host: Host, applications: readonly Application[]) {
    this.store = store;
    this.host = host;
    this.applications = applications;
    process.on('exit', this.kill);
  }

  get instances(): Instance[] {
    return [...this.#current.values()];
  }

  instanceOf(name: string): Instance {
    const instance = this.#current.get(name);
    if (instance === undefined) throw new Error(`${name} has not been started`);
    return instance;
  }

  startTwin({ name, launch }: Application): Instance {
    const twin = new Instance(`${name.replace(' ', '-')}-${this.#started.length + 1}`, this.host, launch);
    this.#started.push(twin);
    twin.start();
    return twin;
  }

  /** Kills the current instance of an application, and continues with its twin. */
  replace({ name }: Application, twin: Instance): void {
    this.#current.get(name)?.signal('SIGKILL');
    this.#current.set(name, twin);
  }

  /** How long the nodes and these instances have waited for a CPU. */
  readCpuWaits(instances = this.instances): CpuWaits {
    return readCpuWaits([...this.store.nodes, ...instances]);
  }

  async stop(): Promise<void> {
    this.kill();
    await Promise.all(this.#started.map(({ logReader }) => logReader?.close()));
  }

  readonly kill = (): void => {
    process.off('exit', this.kill);
    for (const instance of this.#started) instance.signal('SIGKILL');
  };
}
