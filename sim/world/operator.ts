import type { Configuration } from '../../src/raft/configuration.ts';
import type { Request } from '../../src/wire/ops.ts';
import { isQuorum } from '../checks/invariants.ts';
import type { Rng } from '../core/rng.ts';
import { MS } from './event-loop.ts';
import type { SimNode } from './sim-node.ts';
import type { World } from './world.ts';

/** The actions of an operator, with their relative frequencies. */
const ACTION_WEIGHTS = { add: 4, change: 5, remove: 2, 'turn off': 2, lose: 1, wipe: 1 } as const;

export type OperatorAction = keyof typeof ACTION_WEIGHTS;
export const ALL_OPERATOR_ACTIONS = Object.keys(ACTION_WEIGHTS) as OperatorAction[];

/** Limits on the number of machines that run at once, and that a whole run creates. */
const MAX_RUNNING_NODES = 7;
const MAX_TOTAL_NODES = 14;
const MAX_ATTEMPTS = 6;
const ATTEMPT_TIMEOUT_MS = 12_000;

/**
 * Simulates an operator who adds, removes and loses machines during the faults. Every configuration in any log keeps a
 * majority. A disk is wiped only after all nodes know its data-directory id, since they could not detect the wipe otherwise.
 */
export class Operator {
  readonly counts = new Map<OperatorAction, number>();
  readonly #world: World;
  readonly #rng: Rng;
  readonly #actionMix: readonly OperatorAction[];
  readonly #meanIntervalMs: number;
  #isStopped = false;
  /** A membership change may be pending until this time. */
  #busyUntil = 0;

  constructor(world: World, rng: Rng) {
    this.#world = world;
    this.#rng = rng;
    this.#meanIntervalMs = rng.pick([400, 1_500, 4_000]);
    const enabled = new Set(
      rng.shuffled(ALL_OPERATOR_ACTIONS).slice(0, rng.between(3, ALL_OPERATOR_ACTIONS.length)),
    );
    this.#actionMix = ALL_OPERATOR_ACTIONS.flatMap(action =>
      Array<OperatorAction>(enabled.has(action) ? ACTION_WEIGHTS[action] : 0).fill(action),
    );
    this.#scheduleNext();
  }

  stop(): void {
    this.#isStopped = true;
  }

  #after(delayMs: number, run: () => void): void {
    this.#world.timeline.after(delayMs * MS, () => {
      if (!this.#isStopped) run();
    });
  }

  #scheduleNext(): void {
    this.#after(this.#rng.exponential(this.#meanIntervalMs) + 10, () => {
      const action = this.#rng.pick(this.#actionMix);
      this.counts.set(action, (this.counts.get(action) ?? 0) + 1);
      this.#perform(action);
      this.#scheduleNext();
    });
  }

  /** The machines that have not lost their data. */
  get #intactNodes(): readonly SimNode[] {
    return this.#world.nodes.filter(({ isDecommissioned, isWiped }) => !isDecommissioned && !isWiped);
  }

  #perform(action: OperatorAction): void {
    const rng = this.#rng;
    const { configuration } = this.#world.invariants;
    // Until some log has a configuration, it is unknown which machines are needed.
    if (configuration.voters.length === 0) return;
    const members = this.#intactNodes.filter(({ id }) => Object.hasOwn(configuration.nodes, id));
    switch (action) {
      case 'add':
        this.#addNode();
        return;
      case 'change': {
        const voters = rng.shuffled(members).slice(0, rng.between(1, 5));
        if (voters.length > 0)
          this.#sendWithRetries({ op: 'change-membership', members: voters.map(({ id }) => id) });
        return;
      }
      case 'remove': {
        const lost = Object.keys(configuration.nodes).filter(id => !members.some(node => node.id === id));
        const node = lost.length > 0 && rng.chance(0.7) ? rng.pick(lost) : rng.pick(this.#world.nodes).id;
        this.#sendWithRetries({ op: 'remove-node', node });
        return;
      }
      default:
        this.#removeMachine(action);
    }
  }

  #addNode(): void {
    const { machines, nodes } = this.#world;
    const waiting = this.#intactNodes.filter(({ raft }) => raft === undefined || raft.membership.isRemoved);
    const isFull = this.#intactNodes.length >= MAX_RUNNING_NODES || nodes.length >= MAX_TOTAL_NODES;
    const node = isFull || this.#rng.chance(0.3) ? waiting[0] : machines.join();
    if (node === undefined) return;
    this.#world.start(node);
    const { id, address } = node;
    this.#after(this.#rng.exponential(300), () =>
      this.#sendWithRetries({ op: 'add-learner', node: { id, address } }),
    );
  }

  /** Tries one node after another until the request succeeds or fails permanently. */
  #sendWithRetries(request: Request, attemptsLeft = MAX_ATTEMPTS): void {
    const { timeline } = this.#world;
    this.#busyUntil = timeline.now + ATTEMPT_TIMEOUT_MS * MS;
    const node = this.#rng.pick(this.#intactNodes);
    const timeout = this.#rng.pick([1_000, 4_000]);
    this.#world.request(node, { ...request, timeout } as Request, outcome => {
      if (outcome.ok || !outcome.error.retry || attemptsLeft === 1) return;
      this.#after(this.#rng.exponential(400), () => this.#sendWithRetries(request, attemptsLeft - 1));
    });
  }

  /**
   * `turn off` retires a non-member. `lose` destroys a machine that no quorum needs, and `wipe` erases such a machine's
   * disk.
   */
  #removeMachine(action: 'turn off' | 'lose' | 'wipe'): void {
    const world = this.#world;
    const node = this.#rng.pick(this.#intactNodes);
    if (action === 'turn off') {
      if (this.#configurations.some(({ nodes }) => Object.hasOwn(nodes, node.id))) return;
      world.decommission(node);
      return;
    }
    // A pending membership change that is not in any log yet may need this machine.
    if (world.timeline.now < this.#busyUntil || !this.#canSpare(node)) return;
    if (action === 'lose') world.decommission(node);
    else if (this.#intactNodes.every(other => other === node || other.knowsInstanceOf(node)))
      world.wipe(node);
  }

  /** Every configuration that is in effect or may still take effect. */
  get #configurations(): readonly Configuration[] {
    return [this.#world.invariants.configuration, ...this.#world.invariants.uncommittedConfigurations];
  }

  #canSpare(node: SimNode): boolean {
    const remaining = this.#intactNodes.filter(other => other !== node);
    // Empty nodes rightly wait for a missing one, which may have the only copy. Only `init` would end that wait.
    if (remaining.every(({ durable }) => durable.last === 0)) return false;
    const ids = remaining.map(({ id }) => id);
    return this.#configurations.every(configuration => isQuorum(ids, configuration));
  }
}
