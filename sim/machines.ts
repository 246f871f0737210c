import type { HistoryBounds } from '../src/state/history.ts';
import type { Timing } from '../src/raft/core.ts';
import type { CompactionLimits } from '../src/replica/compaction.ts';
import type { AskStatus } from '../src/replica/membership.ts';
import { answerAboutNode } from '../src/api/lines/status.ts';
import type { NodeAddress } from '../src/wire/address.ts';
import { failure } from '../src/wire/errors.ts';
import { failed } from '../src/wire/reply.ts';
import type { Dice } from './core/dice.ts';
import { MS } from './event-loop.ts';
import { type NetworkOptions, SimNetwork } from './sim-network.ts';
import { type NodeEvents, SimNode } from './sim-node.ts';

export interface MachinesOptions
  extends Pick<NetworkOptions, 'timeline' | 'onSend' | 'onArrival' | 'isHaunted'> {
  readonly dice: Dice;
  /** The most by which the clock of a node is too fast or too slow, as a fraction. */
  readonly drift: number;
  readonly segmentBytes: number;
  readonly voteFileBytes: number;
  readonly limits: CompactionLimits | undefined;
  readonly history: HistoryBounds | undefined;
  readonly timing: Timing | undefined;
  readonly events: NodeEvents;
}

/** All machines of a run, with their nodes and the network between them. */
export class Machines {
  readonly nodes: SimNode[] = [];
  readonly network: SimNetwork;
  readonly #options: MachinesOptions;

  constructor(options: MachinesOptions) {
    this.#options = options;
    const at = (address: string) => this.nodes.find(node => node.address === address && !node.isGone);
    this.network = new SimNetwork({ ...options, dice: options.dice.fork(), at });
  }

  node(id: string): SimNode {
    const node = this.nodes.find(other => other.id === id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  /** The machines on which a cluster begins. */
  found(size: number): void {
    const list = Array.from({ length: size }, (_, at) => addressOf(at + 1));
    for (const node of list) this.#add(node, list);
  }

  /** Adds a machine, whose node waits until it is added to the cluster. */
  join(): SimNode {
    return this.#add(addressOf(this.nodes.length + 1), undefined);
  }

  #add(self: NodeAddress, nodes: readonly NodeAddress[] | undefined): SimNode {
    const { timeline, drift, segmentBytes, voteFileBytes, limits, history, timing, events } = this.#options;
    const dice = this.#options.dice.fork();
    const node = new SimNode({
      ...self,
      nodes,
      timeline,
      dice,
      clockRate: 1 + (dice.next() * 2 - 1) * drift,
      segmentBytes,
      voteFileBytes,
      limits,
      history,
      timing,
      dial: from => this.network.dialFrom(from),
      ask: from => this.#askFrom(from),
      events,
    });
    this.nodes.push(node);
    return node;
  }

  /** Asks another node for its status over a separate connection, as a client does. */
  #askFrom(from: SimNode): AskStatus {
    const { timeline } = this.#options;
    const { life } = from;
    return ({ id, address }, patience, done) => {
      let isOver = false;
      const end = (status: Parameters<typeof done>[0]) => {
        if (isOver || from.life !== life) return;
        isOver = true;
        from.arrive(() => done(status));
      };
      const words = `${id} at ${address} does not answer; start it, or correct its address`;
      timeline.after(patience * MS, () => end(failed(failure('NODE_UNREACHABLE', words, { node: id }))));
      const to = this.nodes.find(node => node.address === address && !node.isGone);
      if (to === undefined) return;
      this.network.road(from.id, to.id).carry(false, () => {
        to.arrive(() => {
          if (to.process === undefined) return;
          const server = { connections: 0, uptime: 0 };
          const status = answerAboutNode({ op: 'status' }, to.process.node.status, server);
          this.network.road(to.id, from.id).carry(false, () => end(status));
        });
      });
    };
  }
}

function addressOf(number: number): NodeAddress {
  return { id: `n${number}`, address: `10.0.0.${number}:7001` };
}
