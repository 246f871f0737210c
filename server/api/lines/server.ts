import type { ClientConnection } from '../../net/client-connection.ts';
import { Frontend } from '../../net/frontend.ts';
import { FlushThreshold } from '../../net/output.ts';
import { Connection } from './connection.ts';

const MAX_FLUSHES_PER_TICK = 1_024;

/** Serves the line protocol on the main port, and batches the socket writes of its connections. */
export class LineServer extends Frontend {
  readonly flushThreshold = new FlushThreshold();
  readonly #flushQueue: Connection[] = [];

  protected override acceptLines(connection: ClientConnection): Connection {
    return new Connection(this, connection);
  }

  /** Flushes the connection at the end of this event-loop iteration, so that its replies share a few writes. */
  flushLater(connection: Connection): void {
    if (this.#flushQueue.length === 0) this.clock.sendSoon(this.#flush);
    this.#flushQueue.push(connection);
  }

  /** Bounded per event-loop iteration, so that an event with very many watchers does not stall other clients. */
  readonly #flush = (): void => {
    const connections = this.#flushQueue.splice(0, MAX_FLUSHES_PER_TICK);
    if (this.#flushQueue.length > 0) this.clock.sendSoon(this.#flush);
    for (const connection of connections) connection.flush();
  };
}
