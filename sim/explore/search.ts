import { CoreCluster, type MakeCore } from '../core/core-cluster.ts';
import type { Bounds } from './bounds.ts';
import { getOrCreate, IDS, Interner, type Numbers } from './equality.ts';
import { StateSet } from './state-set.ts';
import { type LocalEvent, runStep, type Step, subsetsOf } from './steps.ts';
import { type InFlight, type NodeState, outlineOf, Transitions } from './transitions.ts';

export interface SearchResult {
  readonly states: number;
  /** Every history of up to this many steps was searched. */
  readonly depth: number;
  /** Whether longer histories reach no other state within the bounds. */
  readonly isExhausted: boolean;
  /** A shortest history that violates an invariant, or in which a node throws. */
  readonly failingHistory?: readonly Step[];
}

type Counts = Pick<Bounds, NonNullable<LocalEvent['uses']>>;

/** How many of the limited events a history has left. */
type Budget = Counts & { readonly numbers: Numbers };

interface ClusterState {
  readonly nodes: readonly NodeState[];
  /** What the last step sent. Each of these messages arrives in the next step, becomes late, or is lost. */
  readonly sent: InFlight;
  readonly late: InFlight;
  readonly budget: Budget;
  readonly history: History | undefined;
}

interface History {
  readonly last: Step;
  readonly before: History | undefined;
}

/**
 * Searches every history of three real cores within some bounds. It goes breadth first, so the first failing history
 * that it finds is a shortest one.
 */
export class Search {
  readonly #make: MakeCore;
  readonly #bounds: Bounds;
  readonly #transitions: Transitions;
  readonly #budgets = new Interner<Budget>();
  readonly #lateChoices = new Map<InFlight, Map<InFlight, readonly InFlight[]>>();
  readonly #visited = new StateSet(IDS.length + 3);
  readonly #visitedWithoutSent = new StateSet(IDS.length + 2);
  readonly #checkedOutlines = new StateSet(IDS.length);
  #nextLevel: ClusterState[] = [];
  #failure: History | undefined;

  /** `make` must come from `loadOpenCore`. */
  constructor(make: MakeCore, bounds: Bounds) {
    this.#make = make;
    this.#bounds = bounds;
    this.#transitions = new Transitions(make);
  }

  run(onLevel: (progress: SearchResult) => void = () => {}): SearchResult {
    const nodes = IDS.map(id => this.#transitions.initialState(id));
    const none = this.#transitions.inFlight([]);
    this.#visit({ nodes, sent: none, late: none, budget: this.#budgetOf(this.#bounds), history: undefined });
    for (let depth = 0; ; depth += 1) {
      const progress = () => ({ states: this.#visited.size, depth, isExhausted: false });
      const level = this.#nextLevel;
      this.#nextLevel = [];
      onLevel(progress());
      for (const state of level) {
        this.#expand(state);
        if (this.#failure !== undefined) return { ...progress(), failingHistory: stepsOf(this.#failure) };
        if (this.#visited.size >= this.#bounds.states) return progress();
      }
      if (this.#nextLevel.length === 0) return { ...progress(), isExhausted: true };
    }
  }

  /** Takes every step that is possible in a state. */
  #expand(state: ClusterState): void {
    const { nodes, sent, budget } = state;
    for (const late of this.#lateChoicesIn(state)) {
      for (const delivery of sent.deliveries) this.#take(state, delivery, late, budget);
      for (const delivery of state.late.deliveries) this.#take(state, delivery, late, budget);
      // An event loses the messages that are not late, so states that differ only in those need to try it only once.
      if (!this.#visitedWithoutSent.add([...nodes, late, budget])) continue;
      for (const { events } of nodes) {
        for (const event of events) {
          const { uses } = event;
          if (uses === undefined) this.#take(state, event, late, budget);
          else if (budget[uses] > 0)
            this.#take(state, event, late, this.#budgetOf({ ...budget, [uses]: budget[uses] - 1 }));
        }
      }
    }
  }

  /** The sets of messages that can outlast the next step. A late message need not arrive, so only the largest matter. */
  #lateChoicesIn({ sent, late }: ClusterState): readonly InFlight[] {
    const choicesByLate = getOrCreate(this.#lateChoices, sent, () => new Map());
    return getOrCreate(choicesByLate, late, () => {
      const all = [...new Set([...late.deliveries, ...sent.deliveries])];
      return subsetsOf(all, Math.min(this.#bounds.late, all.length)).map(set =>
        this.#transitions.inFlight(set),
      );
    });
  }

  #take(state: ClusterState, step: Step, late: InFlight, budget: Budget): void {
    const position = IDS.indexOf(step.node);
    const node = state.nodes[position] as NodeState;
    const transition = this.#transitions.follow(node, step);
    const history = { last: step, before: state.history };
    if (transition === 'throws') {
      this.#failure ??= history;
      return;
    }
    const { next, sent } = transition;
    if (next.term > this.#bounds.terms || (next === node && sent.deliveries.length === 0)) return;
    const nodes = state.nodes.map(other => (other === node ? next : other));
    if (nodes.filter(({ isContender }) => isContender).length > this.#bounds.contenders) return;
    const isNew = this.#visit({ nodes, sent, late, budget, history });
    if (isNew && next.outline !== node.outline) this.#check(nodes, history);
  }

  #visit(state: ClusterState): boolean {
    const isNew = this.#visited.add([...state.nodes, state.sent, state.late, state.budget]);
    if (isNew) this.#nextLevel.push(state);
    return isNew;
  }

  /**
   * Each new combination of leaders, terms, logs and commit indexes is checked by replaying its history in a whole
   * `CoreCluster`, which has the invariants. The replay also tests the assumptions of equality.ts.
   */
  #check(nodes: readonly NodeState[], history: History): void {
    if (!this.#checkedOutlines.add(nodes.map(({ outline }) => outline))) return;
    const cluster = new CoreCluster({ nodes: IDS, make: this.#make });
    try {
      for (const step of stepsOf(history)) runStep(cluster, step);
    } catch {
      this.#failure ??= history;
      return;
    }
    if (IDS.some((id, position) => outlineOf(cluster, id) !== nodes[position]?.outline.key))
      throw new ReplayError();
  }

  #budgetOf({ writes, snapshots, changes }: Counts): Budget {
    return this.#budgets.intern(
      () => `${writes} ${snapshots} ${changes}`,
      numbers => ({ writes, snapshots, changes, numbers }),
    );
  }
}

export class ReplayError extends Error {
  constructor() {
    super('a history does not replay: the core depends on a field that sim/explore/equality.ts ignores');
  }
}

function stepsOf(history: History | undefined): Step[] {
  return history === undefined ? [] : [...stepsOf(history.before), history.last];
}

export function describeExtent({ states, depth, isExhausted }: SearchResult): string {
  const histories = isExhausted ? 'every history' : `every history of up to ${depth} steps`;
  return `${histories}, ${states.toLocaleString('en-US')} states`;
}
