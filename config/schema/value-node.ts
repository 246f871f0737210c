import type { Outline } from '../document/outline.ts';
import type { Shape } from '../document/shape.ts';
import type { Validation } from './work.ts';

/** One path in a document, as the evaluator sees it. `DocumentNode` and `StoredNode` implement it. */
export interface ValueNode {
  readonly key: string;
  readonly shape: Shape;
  readonly text: string | undefined;
  readonly visibleText: string | undefined;
  readonly isTyped: boolean;
  readonly outline: Outline | undefined;
  readonly members: Members | undefined;
  /** Identifies the node in a document that creates a new object for it at each visit. */
  readonly id?: number;
  /** The value of a node that has a `visibleText`. */
  toJSON(): unknown;
  /** Finds the members in steps. Otherwise their first use finds them all at once. */
  indexMembers?(): Validation<void>;
}

export interface Members {
  readonly size: number;
  has(name: string): boolean;
  /** Whether a member has a text and no members. Unlike `get`, this does not read the store. */
  hasLeaf?(name: string): boolean;
  get(name: string): ValueNode | undefined;
  keys(): Iterable<string>;
}

export const NO_MEMBERS: Members = new Map();

/** The names in the order of a JavaScript object, which starts with the array indexes. It decides the first finding. */
export function namesOf(members: Members): Iterable<string> {
  return members instanceof Map && members.size > 1
    ? Object.keys(Object.fromEntries(members))
    : members.keys();
}
