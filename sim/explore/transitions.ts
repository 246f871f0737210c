import { CoreCluster, type MakeCore } from '../core/core-cluster.ts';
import { getOrCreate, IDS, Interner, keyOf, type Numbers, RENAMINGS, UNUSED_FIELDS } from './equality.ts';
import { type Delivery, eventsAt, type LocalEvent, runStep, type Step, takeDeliveries } from './steps.ts';

/** A state of one node: its core and its disk. */
export interface NodeState {
  readonly numbers: Numbers;
  readonly term: number;
  readonly isContender: boolean;
  /** The part of the state that the invariants are about. */
  readonly outline: { readonly key: string; readonly numbers: Numbers };
  /** Steps that take a new node to this state. */
  readonly history: readonly Step[];
  readonly events: readonly LocalEvent[];
  readonly transitions: Map<Step, Transition>;
}

export type NumberedDelivery = Delivery & { readonly numbers: Numbers };

/** A set of messages in flight. */
export interface InFlight {
  readonly numbers: Numbers;
  readonly deliveries: readonly NumberedDelivery[];
}

export type Transition = { readonly next: NodeState; readonly sent: InFlight } | 'throws';

export function outlineOf(cluster: CoreCluster, id: string, names = IDS): string {
  const { role, term, commitIndex, log } = cluster.core(id).state;
  return keyOf([role === 'leader', term, commitIndex, log.base, cluster.entries(id)], [], names);
}

/**
 * What each step does to a node. A node is deterministic, and has far fewer states than a cluster. So the real core runs
 * only once for each pair of a state and a step, and the search looks up the result from then on.
 */
export class Transitions {
  readonly #make: MakeCore;
  readonly #states = new Interner<NodeState>();
  readonly #outlines = new Interner<NodeState['outline']>();
  readonly #deliveries = new Interner<NumberedDelivery>();
  readonly #sets = new Interner<InFlight>();
  readonly #events = new Map<string, LocalEvent>();

  constructor(make: MakeCore) {
    this.#make = make;
  }

  initialState(id: string): NodeState {
    return this.#stateOf(this.#replay(id, []), id, []);
  }

  follow(state: NodeState, step: Step): Transition {
    return getOrCreate(state.transitions, step, () => this.#run(state, step));
  }

  inFlight(deliveries: readonly NumberedDelivery[]): InFlight {
    return this.#sets.intern(
      renaming => String(deliveries.map(({ numbers }) => numbers[renaming]).sort()),
      numbers => ({ numbers, deliveries }),
    );
  }

  #run({ history }: NodeState, step: Step): Transition {
    const cluster = this.#replay(step.node, history);
    try {
      runStep(cluster, step);
    } catch {
      return 'throws';
    }
    const sent = takeDeliveries(cluster, step.node).map(delivery =>
      this.#deliveries.intern(
        renaming => keyOf(delivery, [], RENAMINGS[renaming]),
        numbers => ({ ...delivery, numbers }),
      ),
    );
    return { next: this.#stateOf(cluster, step.node, [...history, step]), sent: this.inFlight(sent) };
  }

  /** A core has closures, and cannot be copied. So a new one repeats the steps. */
  #replay(id: string, history: readonly Step[]): CoreCluster {
    const cluster = new CoreCluster({ nodes: [id], members: IDS, make: this.#make, isPartial: true });
    for (const step of history) runStep(cluster, step);
    for (const peer of IDS) cluster.drop(id, peer);
    return cluster;
  }

  #stateOf(cluster: CoreCluster, id: string, history: readonly Step[]): NodeState {
    const core = cluster.core(id);
    const { role, term } = core.state;
    return this.#states.intern(
      renaming => keyOf([core, cluster.durable(id)], UNUSED_FIELDS[role], RENAMINGS[renaming]),
      numbers => ({
        numbers,
        term,
        isContender: role !== 'follower',
        outline: this.#outlines.intern(
          renaming => outlineOf(cluster, id, RENAMINGS[renaming]),
          outlineNumbers => ({ key: outlineOf(cluster, id), numbers: outlineNumbers }),
        ),
        history,
        events: eventsAt(cluster, id).map(event => getOrCreate(this.#events, event.command, () => event)),
        transitions: new Map(),
      }),
    );
  }
}
