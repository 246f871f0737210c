import type { NodeMessage } from '../src/peers/codec.ts';
import type { Dial } from '../src/peers/peers.ts';
import type { Rng } from './core/rng.ts';
import type { Timeline } from './core/timeline.ts';
import { NetworkPath } from './network-path.ts';
import { type LinkEnd, SimLink } from './sim-link.ts';

export interface NetworkOptions {
  readonly timeline: Timeline;
  readonly rng: Rng;
  readonly nodeAt: (address: string) => LinkEnd | undefined;
  readonly onSend: (from: string, to: string, message: NodeMessage) => void;
  readonly onArrival: (from: string, to: string, message: NodeMessage) => boolean;
  readonly deliversStaleMessages: boolean;
}

/** The network between all machines. Each pair of machines has a path for each direction. */
export class SimNetwork {
  readonly #options: NetworkOptions;
  readonly #paths = new Map<string, NetworkPath>();

  constructor(options: NetworkOptions) {
    this.#options = options;
  }

  get paths(): readonly NetworkPath[] {
    return [...this.#paths.values()];
  }

  path(from: string, to: string): NetworkPath {
    const name = `${from} ${to}`;
    const existing = this.#paths.get(name);
    if (existing !== undefined) return existing;
    const { timeline, rng } = this.#options;
    const path = new NetworkPath(timeline, rng.fork());
    this.#paths.set(name, path);
    return path;
  }

  /** Creates the links of a process. */
  dialFrom(from: LinkEnd): Dial {
    const { timeline, nodeAt, onSend, onArrival, deliversStaleMessages } = this.#options;
    return (peer, handshake, events) => {
      const to = nodeAt(peer.address);
      const path = this.path(from.id, to?.id ?? peer.id);
      return new SimLink({
        timeline,
        path,
        from,
        to,
        handshake,
        events,
        onSend,
        onArrival,
        deliversStaleMessages,
      });
    };
  }

  /** Called when a process has exited: closes its connections. */
  closeConnectionsOf(end: LinkEnd): void {
    for (const [name, path] of this.#paths) if (name.split(' ').includes(end.id)) path.breakConnection();
  }
}
