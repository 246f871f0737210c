import type { Rng } from '../core/rng.ts';
import { HEALTHY_NETWORK, type NetworkConditions, type NetworkPath } from '../network/network-path.ts';
import { type Activity, type ActivityListener, ALL_ACTIVITIES } from './activities.ts';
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
  'take over': 1.5,
  'lose majority': 1.5,
} as const;

/** Long enough for the nodes to report a stall. */
const LONG_FAULT_MS = 8_000;

export type Fault = keyof typeof FAULT_WEIGHTS;
export const ALL_FAULTS = Object.keys(FAULT_WEIGHTS) as Fault[];

/** Rare activities, with the faults that matter most to them. Other faults come from the mix of the seed. */
const FAULTS_DURING: Partial<Record<Activity, readonly Fault[]>> = {
  'joint configuration': ['lose majority', 'lose majority', 'lose majority', 'kill', 'hand over'],
  'catch-up of voters': ['lose majority', 'hand over'],
  'snapshot transfer': ['break links', 'hand over', 'kill'],
  'snapshot load': ['take over', 'take over', 'lose power'],
};
/** The share of seeds that aim at an activity. Only half of them change the membership at all. */
const AIM_SHARES: Partial<Record<Activity, number>> = {
  'joint configuration': 0.9,
  'catch-up of voters': 0.4,
  'snapshot transfer': 0.3,
  'snapshot load': 0.5,
};
/** The pause between two aimed faults, in which the cluster gets to do something else. */
const MEAN_AIMED_FAULT_INTERVAL_MS = 4_000;

export interface FaultMix {
  readonly faults: readonly Fault[];
  /** The mean interval between two faults of a burst. */
  readonly meanIntervalMs: number;
  /** The share of faults that last `LONG_FAULT_MS`. */
  readonly longShare: number;
  /** The activities during which further faults strike. */
  readonly targets?: readonly Activity[];
}

function randomMix(rng: Rng): FaultMix {
  const meanIntervalMs = rng.pick([150, 400, 1_000, 2_500]);
  const shuffled = rng.shuffled(ALL_FAULTS);
  const count = rng.between(2, rng.pick([6, ALL_FAULTS.length, ALL_FAULTS.length]));
  const targets = ALL_ACTIVITIES.filter(activity => rng.chance(AIM_SHARES[activity] ?? 0.15));
  return { faults: shuffled.slice(0, count), meanIntervalMs, longShare: 0.05, targets };
}

/**
 * Injects faults in bursts, with quiet periods in between. Half of the faults target the leader. Each seed has its
 * own mix of faults, and aims some more at nodes that are in the middle of certain activities.
 */
export class FaultSchedule implements ActivityListener {
  readonly counts = new Map<Fault, number>();
  readonly #world: World;
  readonly #rng: Rng;
  readonly #weightedFaults: readonly Fault[];
  readonly #mix: FaultMix;
  /** When each activity may next be the target of a fault. */
  readonly #nextAimAt = new Map<Activity, number>();
  #isStopped = false;

  constructor(world: World, rng: Rng, mix: FaultMix = randomMix(rng)) {
    this.#world = world;
    this.#rng = rng;
    this.#mix = mix;
    this.#weightedFaults = ALL_FAULTS.flatMap(fault =>
      Array<Fault>(mix.faults.includes(fault) ? Math.round(FAULT_WEIGHTS[fault] * 10) : 0).fill(fault),
    );
    world.onFatal = node => this.#onFatal(node);
    world.activities.listeners.push(this);
    this.#scheduleQuietPeriod();
  }

  onStarted(activity: Activity, node: SimNode): void {
    const rng = this.#rng;
    const { now } = this.#world.timeline;
    if (!this.#mix.targets?.includes(activity) || now < (this.#nextAimAt.get(activity) ?? 0)) return;
    this.#nextAimAt.set(activity, now + (1_000 + rng.exponential(MEAN_AIMED_FAULT_INTERVAL_MS)) * MS);
    const fault = rng.pick((rng.chance(0.8) ? FAULTS_DURING[activity] : undefined) ?? this.#weightedFaults);
    this.#after(rng.pick([0, 0, 3 * rng.next()]), () => {
      this.#world.report(`${node.id} is busy with: ${activity}`);
      this.#inject(fault, node);
    });
  }

  stopAndHeal(): void {
    this.stopAndRepair(this.#world.nodes, this.#world.machines.paths);
  }

  /** Repairs these nodes, and by default the paths between them. All other faults last. */
  stopAndRepair(
    nodes: readonly SimNode[],
    paths: readonly NetworkPath[] = this.#pathsBetween(nodes, nodes),
  ): void {
    this.#isStopped = true;
    for (const path of paths) {
      path.conditions = HEALTHY_NETWORK;
      path.heal();
    }
    for (const node of nodes) {
      node.repairDisk();
      node.heap.fill(0);
      node.process?.loop.resume();
      this.#world.start(node);
    }
  }

  #pathsBetween(from: readonly SimNode[], to: readonly SimNode[]): NetworkPath[] {
    return from.flatMap(source =>
      to.flatMap(other => (source === other ? [] : [this.#world.path(source.id, other.id)])),
    );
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
      const [rng, { leader, nodes }] = [this.#rng, this.#world];
      this.#inject(rng.pick(this.#weightedFaults), (rng.chance(0.5) ? leader : undefined) ?? rng.pick(nodes));
      this.#injectUntil(until);
    });
  }

  #inject(fault: Fault, node: SimNode): void {
    const world = this.#world;
    const rng = this.#rng;
    this.counts.set(fault, (this.counts.get(fault) ?? 0) + 1);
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
      case 'take over':
        world.request(world.leader ?? node, { op: 'transfer-leader', to: node.id });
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
    const cut = (cuts: readonly NetworkPath[], cutMs = durationMs) => {
      const buffersMessages = rng.chance(0.3);
      for (const link of cuts) link.cut(buffersMessages);
      this.#after(cutMs, () => {
        for (const link of cuts) link.heal();
      });
      if (!rng.chance(0.3)) return;
      this.#after(rng.below(cutMs), () => {
        for (const link of cuts) link.breakConnection();
      });
    };
    switch (fault) {
      case 'cut off':
        cut([...this.#pathsBetween([node], others), ...this.#pathsBetween(others, [node])]);
        return;
      case 'split': {
        const shuffled = rng.shuffled(nodes);
        const [sideA, sideB] = [shuffled.slice(0, nodes.length >> 1), shuffled.slice(nodes.length >> 1)];
        cut([...this.#pathsBetween(sideA, sideB), ...this.#pathsBetween(sideB, sideA)]);
        return;
      }
      case 'lose majority': {
        const lost = this.#blockingMinorityOf(node);
        const rest = nodes.filter(other => !lost.includes(other));
        // A leader needs up to two election timeouts to notice.
        cut(
          [...this.#pathsBetween(lost, rest), ...this.#pathsBetween(rest, lost)],
          durationMs + rng.pick([0, 1_000, 1_000]),
        );
        return;
      }
      case 'one way':
        cut(rng.chance(0.5) ? this.#pathsBetween([node], others) : this.#pathsBetween(others, [node]));
        return;
      case 'mesh':
        cut(links.filter(() => rng.chance(0.4)));
        return;
      case 'break links':
        for (const link of links) if (rng.chance(0.5)) link.breakConnection();
        return;
      case 'refusing proxy':
        this.#refuse(
          [
            ...this.#pathsBetween(others, [node]),
            ...(rng.chance(0.7) ? this.#pathsBetween([node], others) : []),
          ],
          durationMs,
        );
        return;
      case 'slow link':
        this.#degradeNetwork(rng.pick([this.#pathsBetween([node], others), [rng.pick(links)]]), durationMs, {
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

  /** Just enough voters to leave a node without a majority. In a joint configuration, of only one of its two sets. */
  #blockingMinorityOf({ id, raft }: SimNode): SimNode[] {
    const { voters = [], old = voters } = raft?.state.configuration ?? {};
    const set = this.#rng.pick([voters, old]);
    const others = this.#rng.shuffled(set.filter(voter => voter !== id));
    return others.slice(0, Math.ceil(set.length / 2)).map(voter => this.#world.node(voter));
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
      if (!this.#isStopped) this.#startLater(node, 1_000);
      // A node whose disk stays full may fail at each start.
      else if (!Number.isFinite(node.disk.freeBytes)) this.#world.start(node);
    });
  }
}
