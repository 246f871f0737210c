import { ConsoleServer } from '../../cli/console/server.ts';
import { type Client, connect } from '../../client/client.ts';
import type { Cluster } from './cluster.ts';

/** The console of `raftline ui`, for the nodes of a lab. It connects when a page first uses it. */
export class LabConsole {
  readonly #cluster: Cluster;
  readonly #server = new ConsoleServer(() => this.#currentClient());
  #client: Client | undefined;
  #addresses = '';

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Resolves with the URL to open. */
  open(): Promise<string> {
    return this.#server.open();
  }

  async close(): Promise<void> {
    await this.#server.close();
    await this.#client?.close();
  }

  /** A client has fixed addresses, so it is replaced when nodes are added or removed. */
  #currentClient(): Client {
    const addresses = this.#cluster.addresses.join();
    if (this.#client === undefined || addresses !== this.#addresses) {
      void this.#client?.close();
      this.#client = connect(addresses, { failFast: true });
      this.#addresses = addresses;
    }
    return this.#client;
  }
}
