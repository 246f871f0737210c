import type { State } from '../../../src/raft/state.ts';
import type { DecisionStack } from './scene.ts';

/** The `State` methods through which the Raft core changes its own node's state. */
const DECISION_METHODS = ['setTermAndVote', 'truncate', 'commitTo', 'compact', 'restore'] as const;
const SEND_METHODS = ['send', 'sendWhenDurable'] as const;

/**
 * Finds the source line behind each Raft decision by capturing the stack in `DECISION_METHODS`. The web page can then
 * show that line without a manually maintained list.
 */
export class DecisionTracer {
  /** Set while the page displays nothing, because capturing stack traces is expensive. */
  isDisabled = false;
  readonly #stackByMessage = new WeakMap<object, DecisionStack>();
  readonly #stackByNode = new Map<string, DecisionStack>();

  instrument<Core extends { readonly state: State }>(core: Core): Core {
    const { state } = core;
    const methods = state as unknown as Record<string, (...args: unknown[]) => unknown>;
    for (const name of SEND_METHODS) {
      const send = state[name].bind(state) as (...args: unknown[]) => unknown;
      methods[name] = (to, message) => {
        if (!this.isDisabled) this.#stackByMessage.set(message as object, new Error(name) as DecisionStack);
        return send(to, message);
      };
    }
    for (const name of DECISION_METHODS) {
      const decide = (state[name] as (...args: unknown[]) => unknown).bind(state);
      methods[name] = (...args) => {
        if (!this.isDisabled) this.#stackByNode.set(state.id, new Error(name) as DecisionStack);
        return decide(...args);
      };
    }
    this.#instrumentRole(state);
    return core;
  }

  #instrumentRole(state: State): void {
    let { role } = state;
    Object.defineProperty(state, 'role', {
      get: () => role,
      set: (next: State['role']) => {
        if (next !== role && !this.isDisabled)
          this.#stackByNode.set(state.id, new Error('role') as DecisionStack);
        role = next;
      },
    });
  }

  stackOfMessage(message: object): DecisionStack | undefined {
    return this.#stackByMessage.get(message);
  }

  stackOfNode(id: string): DecisionStack | undefined {
    return this.#stackByNode.get(id);
  }
}
