import type { Rng } from '../core/rng.ts';
import { HEALTHY_NETWORK, type NetworkConditions, type NetworkPath } from '../network/network-path.ts';
import { MS } from './event-loop.ts';
import type { SimNode } from './sim-node.ts';
import type { World } from './world.ts';

const FAULT_WEIGHTS = {
  kill: 4,
  'lose power': 4,
  'lose all power': 0.6,
  'kill all': 0.4,
  pause: 4,
  stall: 6,
  'cut off': 4,
  split: 4,
  'one way': 4,
  mesh: 2,
  'break links': 3,
  'refusing proxy': 3,
  'false signal': 4,
  'network conditions': 4,
  'slow link': 3,
  'slow disk': 3,
  'stalled disk': 3,
  'failing disk': 1.5,
  'full disk': 2,
  'full heap': 2,
  'hand over': 3,
} as const;

/** Long enough for the nodes to report a stall. */
const LONG_FAULT_MS = 8_000;

export type Fault = keyof typeof FAULT_WEIGHTS;
export const ALL_FAULTS = Object.keys(FAULT_WEIGHTS) as Fault[];

export interface FaultMix {
  readonly faults: readonly Fault[];
  /** The mean interval between two faults of a burst. */
  readonly meanIntervalMs: number;
  /** The share of faults that last `LONG_FAULT_MS`. */
  readonly longShare: number;
}

function randomMix(rng: Rng): FaultMix {
  const meanIntervalMs = rng.pick([150, 400, 1_000, 2_500]);
  const shuffled = rng.shuffled(ALL_FAULTS);
  const count = rng.between(2, rng.pick([6, ALL_FAULTS.length, ALL_FAULTS.length]));
  return { faults: shuffled.slice(0, count), meanIntervalMs, longShare: 0.05 };
}

/**
 * Injects faults in bursts, with quiet periods in between. Half of the faults target the leader. Each seed has its
 * own mix of faults.
 */
export class FaultSchedule {
  readonly counts = new Map<Fault, number>();
  readonly #world: World;
  readonly #rng: Rng;
  readonly #weightedFaults: readonly Fault[];
  readonly #mix: FaultMix;
  #isStopped = false;

  constructor(world: World, rng: Rng, mix: FaultMix = randomMix(rng)) {
    this.#world = world;
    this.#rng = rng;
    this.#mix = mix;
    this.#weightedFaults = ALL_FAULTS.flatMap(fault =>
      Array<Fault>(mix.faults.includes(fault) ? Math.round(FAULT_WEIGHTS[fault] * 10) : 0).fill(fault),
    );
    world.onFatal = node => this.#onFatal(node);
    this.#scheduleQuietPeriod();
  }

  stopAndHeal(): void {
    this.#isStopped = true;
    const { nodes, machines } = this.#world;
    for (const link of machines.paths) {
      link.conditions = HEALTHY_NETWORK;
      link.heal();
    }
    for (const node of nodes) {
      node.repairDisk();
      node.heap.fill(0);
      node.process?.loop.resume();
      this.#world.start(node);
    }
  }

  #after(delayMs: number, run: () => void): void {
    this.#world.timeline.after(delayMs * MS, () => {
      if (!this.#isStopped) run();
    });
  }

  #scheduleQuietPeriod(): void {
    this.#after(this.#rng.between(1_000, 4_000), () =>
      this.#injectUntil(this.#world.timeline.now + this.#rng.between(2_000, 12_000) * MS),
    );
  }

  #injectUntil(until: number): void {
    this.#after(this.#rng.exponential(this.#mix.meanIntervalMs) + 1, () => {
      if (this.#world.timeline.now > until) {
        this.#scheduleQuietPeriod();
        return;
      }
      const fault = this.#rng.pick(this.#weightedFaults);
      this.counts.set(fault, (this.counts.get(fault) ?? 0) + 1);
      this.#inject(fault);
      this.#injectUntil(until);
    });
  }

  #inject(fault: Fault): void {
    const world = this.#world;
    const rng = this.#rng;
    const node = (rng.chance(0.5) ? world.leader : undefined) ?? rng.pick(world.nodes);
    const durationMs =
      (rng.chance(this.#mix.longShare) ? LONG_FAULT_MS : rng.pick([50, 200, 600, 1_500, 4_000])) +
      rng.exponential(100);
    world.report(`fault: ${fault} at ${node.id} for ${durationMs} ms`);
    switch (fault) {
      case 'kill':
        world.kill(node);
        this.#startLater(node, durationMs);
        return;
      case 'lose power':
        world.losePower(node);
        this.#startLater(node, durationMs);
        return;
      case 'lose all power':
      case 'kill all':
        for (const member of world.nodes) {
          if (fault === 'kill all') world.kill(member);
          else world.losePower(member);
          this.#startLater(member, rng.exponential(300));
        }
        return;
      case 'pause':
        world.pause(node, durationMs);
        return;
      case 'stall':
        world.pause(node, rng.between(1, 40));
        return;
      case 'hand over':
        world.request(node, { op: 'transfer-leader', to: rng.pick(world.nodes).id });
        return;
      case 'false signal':
        this.#suspect(node);
        return;
      case 'slow disk':
        node.disk.syncLatencyUs = rng.pick([5, 30, 200]) * MS;
        this.#after(durationMs, () => node.repairDisk());
        return;
      case 'stalled disk':
        node.disk.stalls = () => true;
        this.#after(durationMs, () => node.repairDisk());
        return;
      case 'full disk':
        node.disk.freeBytes = rng.below(1_000);
        this.#after(durationMs, () => node.repairDisk());
        return;
      case 'full heap':
        node.heap.fill(rng.pick([0.7, 0.8, 0.87, 0.94]));
        this.#after(durationMs, () => node.heap.fill(0));
        return;
      case 'failing disk':
        node.disk.failsNextSync = true;
        return;
      default:
        this.#injectNetworkFault(fault, node, durationMs);
    }
  }

  #injectNetworkFault(fault: Fault, node: SimNode, durationMs: number): void {
    const { nodes, machines } = this.#world;
    const links = machines.paths;
    const rng = this.#rng;
    const others = nodes.filter(other => other !== node);
    const pathsBetween = (from: readonly SimNode[], to: readonly SimNode[]) =>
      from.flatMap(source =>
        to.flatMap(other => (source === other ? [] : [this.#world.path(source.id, other.id)])),
      );
    const cut = (cuts: ReturnType<typeof pathsBetween>) => {
      const buffersMessages = rng.chance(0.3);
      for (const link of cuts) link.cut(buffersMessages);
      this.#after(durationMs, () => {
        for (const link of cuts) link.heal();
      });
      if (!rng.chance(0.3)) return;
      this.#after(rng.below(durationMs), () => {
        for (const link of cuts) link.breakConnection();
      });
    };
    switch (fault) {
      case 'cut off':
        cut([...pathsBetween([node], others), ...pathsBetween(others, [node])]);
        return;
      case 'split': {
        const shuffled = rng.shuffled(nodes);
        const [sideA, sideB] = [shuffled.slice(0, nodes.length >> 1), shuffled.slice(nodes.length >> 1)];
        cut([...pathsBetween(sideA, sideB), ...pathsBetween(sideB, sideA)]);
        return;
      }
      case 'one way':
        cut(rng.chance(0.5) ? pathsBetween([node], others) : pathsBetween(others, [node]));
        return;
      case 'mesh':
        cut(links.filter(() => rng.chance(0.4)));
        return;
      case 'break links':
        for (const link of links) if (rng.chance(0.5)) link.breakConnection();
        return;
      case 'refusing proxy':
        this.#refuse(
          [...pathsBetween(others, [node]), ...(rng.chance(0.7) ? pathsBetween([node], others) : [])],
          durationMs,
        );
        return;
      case 'slow link':
        this.#degradeNetwork(rng.pick([pathsBetween([node], others), [rng.pick(links)]]), durationMs, {
          ...HEALTHY_NETWORK,
          delayUs: 150 * MS,
        });
        return;
      case 'network conditions':
        this.#degradeNetwork(links, durationMs, {
          delayUs: rng.pick([400, 3 * MS, 20 * MS]),
          loss: rng.pick([0, 0.02, 0.2]),
          duplication: rng.pick([0, 0.05, 0.3]),
          reordering: rng.pick([0, 0.1, 0.5]),
        });
        return;
      default:
        throw new Error(`${fault} is not a network fault`);
    }
  }

  /** Tells most nodes that this one has crashed, while it goes on serving and all its messages arrive. */
  #suspect({ id }: SimNode): void {
    for (const other of this.#world.nodes) {
      if (other.id === id || this.#rng.chance(0.2)) continue;
      this.#after(this.#rng.exponential(2), () =>
        other.runIoCallback(() => other.replica?.onPeerSuspected(id)),
      );
    }
  }

  #refuse(links: readonly NetworkPath[], durationMs: number): void {
    for (const link of links) {
      link.isRefusing = true;
      link.breakConnection();
    }
    this.#after(durationMs, () => {
      for (const link of links) link.isRefusing = false;
    });
  }

  #degradeNetwork(links: readonly NetworkPath[], durationMs: number, conditions: NetworkConditions): void {
    for (const link of links) link.conditions = conditions;
    this.#after(durationMs, () => {
      for (const link of links) link.conditions = HEALTHY_NETWORK;
    });
  }

  #startLater(node: SimNode, delayMs: number): void {
    this.#after(delayMs, () => this.#world.start(node));
  }

  /** A node stops when its disk fails. Unsynced data may be lost, as after a power loss. */
  #onFatal(node: SimNode): void {
    const { incarnation } = node;
    this.#world.timeline.after(0, () => {
      if (node.incarnation !== incarnation) return;
      this.#world.losePower(node);
      this.#startLater(node, 1_000);
      if (this.#isStopped) this.#world.start(node);
    });
  }
}
