import type { State } from '../../../src/raft/state.ts';
import type { Decision } from '../../cluster/view-changes.ts';
import type { DecisionStack, DecisionStacks } from './scene.ts';

/**
 * Finds the source line behind each Raft decision and message, by capturing the stack when the core changes its `State`.
 * The web page can then show that line even in a chapter that a student has written.
 */
export class DecisionTracer {
  /** Set while the page displays nothing, because capturing stack traces is expensive. */
  isDisabled = false;
  readonly #stackByMessage = new WeakMap<object, DecisionStack>();
  readonly #stacksByNode = new Map<string, DecisionStacks>();

  instrument<Core extends { readonly state: State }>(core: Core): Core {
    const { state } = core;
    // One step can make several decisions, so each kind keeps its own stack.
    const stacks: DecisionStacks = {};
    this.#stacksByNode.set(state.id, stacks);
    const record = (decision: Decision) => {
      if (!this.isDisabled) stacks[decision] = new Error(decision) as DecisionStack;
    };
    for (const name of ['send', 'sendWhenDurable'] as const)
      beforeEachCall(state, name, (_to, message) => {
        if (!this.isDisabled) this.#stackByMessage.set(message as object, new Error(name) as DecisionStack);
      });
    beforeEachCall(state, 'setTermAndVote', (_term, votedFor) => {
      if (votedFor !== null) record(votedFor === state.id ? 'campaign' : 'vote');
    });
    beforeEachCall(state, 'truncate', () => record('truncate'));
    beforeEachCall(state, 'compact', () => record('take-snapshot'));
    beforeEachCall(state, 'restore', () => record('install-snapshot'));
    beforeRoleChange(state, next => {
      if (state.role === 'leader') record('step-down');
      if (next === 'pre-candidate') record('pre-vote');
      if (next === 'leader') record('become-leader');
    });
    return core;
  }

  stackOfMessage(message: object): DecisionStack | undefined {
    return this.#stackByMessage.get(message);
  }

  stacksOfNode(id: string): DecisionStacks | undefined {
    return this.#stacksByNode.get(id);
  }
}

function beforeEachCall(state: State, name: keyof State, observe: (...args: unknown[]) => void): void {
  const method = (state[name] as (...args: unknown[]) => unknown).bind(state);
  Object.assign(state, {
    [name]: (...args: unknown[]) => {
      observe(...args);
      return method(...args);
    },
  });
}

function beforeRoleChange(state: State, observe: (next: State['role']) => void): void {
  let { role } = state;
  Object.defineProperty(state, 'role', {
    get: () => role,
    set: (next: State['role']) => {
      if (next !== role) observe(next);
      role = next;
    },
  });
}
