/*
 * The phase of a run in which only a majority is repaired, as in TigerBeetle's liveness mode. Repairing everything would
 * hide whatever is stuck behind a node that is half broken.
 */
import { quorumOf } from '../../src/raft/configuration.ts';
import type { Rng } from '../core/rng.ts';
import { MS } from './event-loop.ts';
import type { FaultSchedule } from './fault-schedule.ts';
import { injectLastingFaults } from './lasting-faults.ts';
import { ServiceProbes } from './service-probes.ts';
import type { SimNode } from './sim-node.ts';
import type { World } from './world.ts';

export class MajorityPhase {
  readonly #world: World;
  readonly #rng: Rng;
  readonly #healthy: readonly SimNode[];
  #isOver = false;

  constructor(world: World, rng: Rng) {
    this.#world = world;
    this.#rng = rng;
    this.#healthy = this.#chooseMajority();
  }

  /**
   * Returns the longest time for which no node of the majority served writes, or reads. Undefined if these nodes ceased
   * to be a majority, through a membership change that was in flight.
   */
  play(faultSchedule: FaultSchedule, promisedGapMs: number): number | undefined {
    const [world, rng, healthy] = [this.#world, this.#rng, this.#healthy];
    faultSchedule.stopAndRepair(healthy);
    for (const node of world.members)
      if (!healthy.includes(node)) injectLastingFaults(world, node, rng, this.#every);
    if (rng.chance(0.4)) this.#repairOneLate();
    world.report(`the majority ${healthy.map(({ id }) => id).join(', ')} is healthy`);
    const probes = new ServiceProbes(world, healthy, promisedGapMs);
    probes.runUntil(() => probes.isSteady || !this.#isMajority(healthy));
    this.#isOver = true;
    return probes.isSteady ? probes.longestGapMs : undefined;
  }

  /** The smallest one, often without the leader. */
  #chooseMajority(): readonly SimNode[] {
    const { members, leader } = this.#world;
    let healthy = this.#rng.shuffled(members);
    for (const node of this.#rng.chance(0.5) ? [leader, ...healthy] : healthy) {
      const others = healthy.filter(other => other !== node);
      if (this.#isMajority(others)) healthy = others;
    }
    return healthy;
  }

  /** In the committed configuration, and in each that may yet be committed. */
  #isMajority(nodes: readonly SimNode[]): boolean {
    const { invariants, members, ledger } = this.#world;
    const uncommitted = members.flatMap(({ raft }) =>
      raft !== undefined && raft.state.configurationIndex > ledger.lastIndex
        ? [raft.state.configuration]
        : [],
    );
    return [invariants.configuration, ...uncommitted].every(configuration =>
      quorumOf(configuration).hasMajority(id => nodes.some(node => node.id === id)),
    );
  }

  /** Meanwhile the others depend on the broken nodes, and their back-offs grow. One of them may restart. */
  #repairOneLate(): void {
    const [world, rng] = [this.#world, this.#rng];
    const late = rng.pick(this.#healthy);
    world.kill(late);
    world.run(rng.below(2_000));
    const { leader } = world;
    if (leader !== undefined && rng.chance(0.7)) {
      world.kill(leader);
      world.start(leader);
    }
    world.run(rng.between(1_000, 20_000));
    world.start(late);
  }

  readonly #every = (intervalMs: number, action: () => void): void => {
    this.#world.timeline.after(intervalMs * MS, () => {
      if (this.#isOver) return;
      action();
      this.#every(intervalMs, action);
    });
  };
}
