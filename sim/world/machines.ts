import { handleNodeRequest } from '../../server/api/lines/status.ts';
import type { Dial } from '../../server/peers/peers.ts';
import type { StatusQuery } from '../../server/replica/cluster/membership.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import { failure } from '../../src/wire/errors.ts';
import { failed } from '../../src/wire/reply.ts';
import type { Rng } from '../core/rng.ts';
import { NetworkPath } from '../network/network-path.ts';
import { type LinkOptions, SimLink } from '../network/sim-link.ts';
import { MS } from './event-loop.ts';
import type { SlowHardware } from './hardware.ts';
import { type NodeEvents, type NodeSettings, SimNode } from './sim-node.ts';

export interface MachinesOptions
  extends Pick<LinkOptions, 'timeline' | 'onSend' | 'onArrival' | 'deliversStaleMessages' | 'hidesRefusals'> {
  readonly rng: Rng;
  readonly drift: number;
  readonly hardware: SlowHardware | undefined;
  readonly settings: NodeSettings;
  readonly events: NodeEvents;
}

/** All machines of a run, with their nodes and the network between them: a path for each pair and direction. */
export class Machines {
  readonly nodes: SimNode[] = [];
  readonly #paths = new Map<string, NetworkPath>();
  readonly #options: MachinesOptions;
  readonly #networkRng: Rng;

  constructor(options: MachinesOptions) {
    this.#options = options;
    this.#networkRng = options.rng.fork();
  }

  get paths(): readonly NetworkPath[] {
    return [...this.#paths.values()];
  }

  path(from: string, to: string): NetworkPath {
    const name = `${from} ${to}`;
    return this.#paths.get(name) ?? this.#addPath(name);
  }

  #addPath(name: string): NetworkPath {
    const { timeline, hardware } = this.#options;
    const path = new NetworkPath(timeline, this.#networkRng.fork());
    path.baseDelayUs = hardware?.linkDelayUs ?? 0;
    this.#paths.set(name, path);
    return path;
  }

  closeConnectionsOf({ id }: SimNode): void {
    for (const [name, path] of this.#paths) if (name.split(' ').includes(id)) path.breakConnection();
  }

  node(id: string): SimNode {
    const node = this.nodes.find(other => other.id === id);
    if (node === undefined) throw new Error(`unknown node ${id}`);
    return node;
  }

  createInitialNodes(size: number): void {
    const list = Array.from({ length: size }, (_, index) => addressOf(index + 1));
    for (const node of list) this.#add(node, list);
  }

  /** Adds a machine whose node stays uninitialised until a leader adds it to the cluster. */
  join(): SimNode {
    return this.#add(addressOf(this.nodes.length + 1), undefined);
  }

  #add(self: NodeAddress, nodes: readonly NodeAddress[] | undefined): SimNode {
    const { timeline, drift, hardware, settings, events } = this.#options;
    const rng = this.#options.rng.fork();
    const node = new SimNode({
      ...settings,
      ...self,
      nodes,
      timeline,
      rng,
      clockRate: 1 + (rng.next() * 2 - 1) * drift,
      dial: from => this.#dialFrom(from),
      queryStatus: from => this.#statusQueryFrom(from),
      events,
    });
    node.disk.throttleUs = hardware?.fsyncsUs[this.nodes.length % hardware.fsyncsUs.length] ?? 0;
    this.nodes.push(node);
    return node;
  }

  #nodeAt(address: string): SimNode | undefined {
    return this.nodes.find(node => node.address === address && !node.isDecommissioned);
  }

  #dialFrom(from: SimNode): Dial {
    return (peer, handshake, events) => {
      const to = this.#nodeAt(peer.address);
      const path = this.path(from.id, to?.id ?? peer.id);
      return new SimLink({ ...this.#options, path, from, to, handshake, events });
    };
  }

  /** Asks another node for its status over a separate connection, as a client does. */
  #statusQueryFrom(from: SimNode): StatusQuery {
    const { timeline } = this.#options;
    const { incarnation } = from;
    return ({ id, address }, timeoutMs, done) => {
      let isFinished = false;
      const finish = (status: Parameters<typeof done>[0]) => {
        if (isFinished || from.incarnation !== incarnation) return;
        isFinished = true;
        from.runIoCallback(() => done(status));
      };
      const message = `${id} at ${address} does not respond; start it, or correct its address`;
      timeline.after(timeoutMs * MS, () =>
        finish(failed(failure('NODE_UNREACHABLE', message, { node: id }))),
      );
      const to = this.#nodeAt(address);
      if (to === undefined) return;
      this.path(from.id, to.id).transmit(false, () => {
        to.runIoCallback(() => {
          if (to.process === undefined) return;
          const server = { connections: 0, uptime: 0 };
          const status = handleNodeRequest({ op: 'status' }, to.process.node.status, server);
          this.path(to.id, from.id).transmit(false, () => finish(status));
        });
      });
    };
  }
}

function addressOf(number: number): NodeAddress {
  return { id: `n${number}`, address: `10.0.0.${number}:7001` };
}
