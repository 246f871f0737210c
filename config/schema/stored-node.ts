/* The objects that stand for a node of a `StoredDocument` while the evaluator visits it. */
import type { DocumentNode } from '../document/document.ts';
import type { Outline } from '../document/outline.ts';
import type { Shape } from '../document/shape.ts';
import type { Members, ValueNode } from './value-node.ts';
import type { Validation } from './work.ts';

interface NamedMember {
  readonly member: number;
  readonly name: string;
  readonly key: string;
}

/** The nodes of a `StoredDocument`, by their row numbers. */
export interface Tree {
  index(node: number, pauses: boolean): Validation<void>;
  isIndexed(node: number): boolean;
  isLeaf(node: number): boolean;
  memberCountOf(node: number): number;
  memberAt(node: number, position: number): NamedMember;
  memberNamed(node: number, name: string): NamedMember | undefined;
  visit(member: NamedMember, parentShape: Shape): ValueNode;
  outlineOf(node: number): Outline | undefined;
}

export class StoredNode implements ValueNode {
  readonly id: number;
  readonly key: string;
  readonly shape: Shape;
  readonly text: string | undefined;
  readonly visibleText: string | undefined;
  readonly isTyped: boolean;
  readonly members: StoredMembers | undefined;
  readonly #value: DocumentNode;

  constructor(id: number, value: DocumentNode, members: StoredMembers | undefined) {
    this.id = id;
    this.key = value.key;
    this.shape = value.shape;
    this.text = value.text;
    this.visibleText = value.visibleText;
    this.isTyped = value.isTyped;
    this.members = members;
    this.#value = value;
  }

  get outline(): Outline | undefined {
    return this.members?.outline;
  }

  toJSON(): unknown {
    return this.#value.toJSON();
  }

  *indexMembers(): Validation<void> {
    if (this.members !== undefined) yield* this.members.index();
  }
}

export class StoredMembers implements Members {
  readonly #tree: Tree;
  readonly #parent: number;
  readonly #shape: Shape;
  /** The member that `keys` has yielded last, which is the one that `get` is usually asked for. */
  #current: NamedMember | undefined;

  constructor(tree: Tree, parent: number, shape: Shape) {
    this.#tree = tree;
    this.#parent = parent;
    this.#shape = shape;
  }

  index(): Validation<void> {
    return this.#tree.index(this.#parent, true);
  }

  #indexedTree(): Tree {
    if (!this.#tree.isIndexed(this.#parent)) this.#tree.index(this.#parent, false).next();
    return this.#tree;
  }

  get size(): number {
    return this.#indexedTree().memberCountOf(this.#parent);
  }

  get outline(): Outline | undefined {
    return this.#indexedTree().outlineOf(this.#parent);
  }

  has(name: string): boolean {
    return this.#find(name) !== undefined;
  }

  hasLeaf(name: string): boolean {
    const found = this.#find(name);
    return found !== undefined && this.#tree.isLeaf(found.member);
  }

  get(name: string): ValueNode | undefined {
    const member = this.#find(name);
    return member && this.#tree.visit(member, this.#shape);
  }

  #find(name: string): NamedMember | undefined {
    return this.#current?.name === name ? this.#current : this.#indexedTree().memberNamed(this.#parent, name);
  }

  *keys(): Generator<string> {
    for (let position = 0, { size } = this; position < size; position += 1) {
      this.#current = this.#tree.memberAt(this.#parent, position);
      yield this.#current.name;
    }
  }
}
