/*
 * The document of a prefix, read in place. A `Document` has an object for each name of each key, which takes several
 * times the memory of the keys themselves. This class gives the evaluator the same tree, and keeps on the heap only a
 * pointer to each key:
 *
 * - Adding a key records a *path*, which waits at the root.
 * - When the members of a node are first needed, each path that waits there moves down by one name. So the parts of the
 *   document that no rule looks at never become nodes.
 * - Nodes and paths are rows of integers outside the heap. A node becomes an object only while it is visited, and its
 *   text stays in the store.
 *
 * The work limit of a validation bounds the rows, since each key and each visited object is charged. Only `add` is
 * charged here, as building a `Document` is, so that a verdict does not depend on how the document is represented.
 */
import { IntTable } from '../../src/collections/int-table.ts';
import { TextIndex } from '../../src/collections/text-index.ts';
import { TextList } from '../../src/collections/text-list.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import { Document, DocumentNode } from '../document/document.ts';
import { directoryOutlinedBy, type MemberType, type OutlineLookup } from '../document/outline.ts';
import { endOfSegment, type PathStep, pathOf, rootKeyOf, splitKey } from '../document/paths.ts';
import type { Shape } from '../document/shape.ts';
import type { KeyView } from './key-view.ts';
import { StoredMembers, StoredNode, type Tree } from './stored-node.ts';
import { outlinesOf } from './stored-outlines.ts';
import type { ValueNode } from './value-node.ts';
import type { Meter, Validation } from './work.ts';

/** Row 0 of each table is unused, so that a new row refers to nothing. */
const NONE = 0;
const ROOT = 1;

const PATH = {
  /** The index of the stored key from which the path comes. */
  source: 0,
  /** `TEXT`, `OBJECT`, or for a null of an outline its index in `#nullPaths`. */
  kind: 1,
  /** The start of a list of its names that have a slash. */
  firstSlashed: 2,
  /** The offset of the next name in the key. */
  offset: 3,
  /** The next path that waits at the same node. */
  next: 4,
} as const;
/** The path is the stored key, or the object that the stored key is the outline of. */
const [TEXT, OBJECT] = [-1, -2];

/** A name with a slash. Only the schema can find it, so it is recorded. Any other name is one segment of its key. */
const SLASHED = {
  /** The part of the key that spells the name. */
  offset: 0,
  end: 1,
  /** How many slashes the name has before and after that part. */
  leading: 2,
  trailing: 3,
  /** Another such name of the same path. */
  next: 4,
} as const;

const NODE = {
  /** The path that created the node, and the offset of the node's name in its key. */
  path: 0,
  offset: 1,
  /** The path that has the text of the node. */
  textPath: 2,
  flags: 3,
  /** An index of `#types`. */
  type: 4,
  /** The paths that continue below the node, until its members are indexed. */
  firstWaiting: 5,
  lastWaiting: 6,
  /** The members of a node are consecutive rows. */
  firstMember: 7,
  memberCount: 8,
  /** In the row of the nth member that was created: the nth member in the order of `namesOf`. */
  inOrder: 9,
  /** The first member that was read by an outline: its path, and the offset of its name. */
  outlinePath: 10,
  outlineOffset: 11,
} as const;
const [HAS_MEMBERS, IS_EXACT, HAS_ARRAY_INDEX] = [1, 2, 4];

const WORK_PER_NAME = 20;
/** Up to this many members, a linear search is faster than an index. */
const MAX_SCANNED_MEMBERS = 6;
const ARRAY_INDEX = /^(?:0|[1-9]\d{0,9})$/;
const MAX_ARRAY_INDEX = 2 ** 32 - 2;
/**
 * Packs an array index and a position into one double, as index * this + position. The work limit keeps counts lower.
 */
const MAX_MEMBERS = 2 ** 21;

/** A `DocumentNode` needs to know only whether it has members to decide what its text means. */
const SOME_MEMBERS = new Map<string, DocumentNode>();

/** One name of a path. `end` is an offset in its key. */
type Step = Omit<PathStep, 'shape'>;

interface Schema {
  readonly prefix: string;
  readonly shape: Shape;
  readonly meter: Meter;
}

export class StoredDocument {
  readonly #schema: Schema;
  readonly #view: KeyView;
  readonly #outlines: OutlineLookup;
  readonly #rootKey: string;
  /** The store's own strings. */
  readonly #keys: string[] = [];
  readonly #paths = new IntTable(PATH);
  readonly #slashed = new IntTable(SLASHED);
  readonly #nodes = new IntTable(NODE);
  /** The row of each member of the larger objects, by the row of its parent and its name. */
  readonly #members = new TextIndex(THRESHOLDS.validationCacheCharacters);
  readonly #types: (MemberType | undefined)[] = [undefined];
  #nullPaths: TextList | undefined;
  #hasOutlines = false;

  constructor(schema: Schema, view: KeyView) {
    this.#schema = schema;
    this.#view = view;
    this.#outlines = outlinesOf(view, schema.meter);
    this.#rootKey = rootKeyOf(schema.prefix);
    this.#paths.addRow();
    this.#slashed.addRow();
    this.#nodes.addRow();
    this.#nodes.addRow();
  }

  /** To be used once all keys are added. */
  get root(): ValueNode {
    return this.#visit(ROOT, this.#rootKey, this.#schema.shape);
  }

  /** Adds a key of the view, as `Document.add` does. */
  add(key: string, text: string): void {
    const { prefix } = this.#schema;
    const source = this.#keys.push(key) - 1;
    const directory = directoryOutlinedBy(key);
    const outline = directory === undefined ? undefined : this.#outlines(directory);
    if (directory === undefined || outline === undefined) {
      if (key !== this.#rootKey || this.#isWholeDocument(text)) this.#addPath(source, TEXT);
    } else if (directory === prefix || directory.endsWith('/')) {
      this.#addPath(source, OBJECT);
      for (const [path, { type }] of outline) {
        if (type !== 'null') continue;
        this.#nullPaths ??= new TextList();
        this.#addPath(source, this.#nullPaths.push(path));
      }
    }
  }

  #isWholeDocument(rootText: string): boolean {
    const document = new Document(this.#schema.prefix, this.#schema.shape);
    document.add(this.#rootKey, rootText);
    return document.root.text !== undefined;
  }

  #addPath(source: number, kind: number): void {
    const paths = this.#paths;
    const path = paths.addRow();
    paths.set(path, PATH.source, source);
    paths.set(path, PATH.kind, kind);
    const key = this.#keyOf(path);
    if (key === this.#rootKey) {
      this.#endPath(path, ROOT);
      return;
    }
    const { prefix, shape } = this.#schema;
    const first = key.length - pathOf(prefix, key).length;
    let offset = first;
    for (const { name, end, outline, listed } of splitKey(prefix, key, shape, this.#outlines)) {
      const spelling = key.slice(offset, first + end);
      // If an outline lists the name, it also says how it is spelled.
      const schemaName = listed === undefined ? name : spelling;
      if (schemaName.includes('/')) this.#addSlashed(path, offset, spelling, schemaName);
      this.#hasOutlines ||= outline !== undefined;
      offset = first + end + 1;
    }
    this.#wait(path, first, ROOT);
  }

  #addSlashed(path: number, offset: number, spelling: string, name: string): void {
    const slashed = this.#slashed;
    const row = slashed.addRow();
    const leading = name.indexOf(spelling);
    slashed.set(row, SLASHED.offset, offset);
    slashed.set(row, SLASHED.end, offset + spelling.length);
    slashed.set(row, SLASHED.leading, leading);
    slashed.set(row, SLASHED.trailing, name.length - spelling.length - leading);
    slashed.set(row, SLASHED.next, this.#paths.get(path, PATH.firstSlashed));
    this.#paths.set(path, PATH.firstSlashed, row);
  }

  #keyOf(path: number): string {
    const key = this.#keys[this.#paths.get(path, PATH.source)] as string;
    const kind = this.#paths.get(path, PATH.kind);
    if (kind === TEXT) return key;
    const directory = directoryOutlinedBy(key) as string;
    return kind === OBJECT ? rootKeyOf(directory) : directory + (this.#nullPaths as TextList).at(kind);
  }

  /** The name that starts at an offset of a path's key. */
  #stepAt(path: number, key: string, offset: number): Step {
    const slashed = this.#slashed;
    let row = this.#paths.get(path, PATH.firstSlashed);
    while (row !== NONE && slashed.get(row, SLASHED.offset) !== offset) row = slashed.get(row, SLASHED.next);
    const end = row === NONE ? endOfSegment(key, offset) : slashed.get(row, SLASHED.end);
    const spelling = key.slice(offset, end);
    const outline = this.#hasOutlines ? this.#outlines(key.slice(0, offset)) : undefined;
    const member = outline?.get(spelling);
    const name = member?.name ?? (row === NONE ? spelling : this.#withOuterSlashes(row, spelling));
    return { name, end, outline, listed: member };
  }

  #withOuterSlashes(row: number, spelling: string): string {
    const [leading, trailing] = [
      this.#slashed.get(row, SLASHED.leading),
      this.#slashed.get(row, SLASHED.trailing),
    ];
    return '/'.repeat(leading) + spelling + '/'.repeat(trailing);
  }

  #wait(path: number, offset: number, node: number): void {
    const [paths, nodes] = [this.#paths, this.#nodes];
    paths.set(path, PATH.offset, offset);
    paths.set(path, PATH.next, NONE);
    const last = nodes.get(node, NODE.lastWaiting);
    if (last === NONE) nodes.set(node, NODE.firstWaiting, path);
    else paths.set(last, PATH.next, path);
    nodes.set(node, NODE.lastWaiting, path);
    this.#addFlags(node, HAS_MEMBERS);
  }

  #endPath(path: number, node: number): void {
    const kind = this.#paths.get(path, PATH.kind);
    if (kind === TEXT) this.#nodes.set(node, NODE.textPath, path);
    else if (kind === OBJECT) this.#addFlags(node, HAS_MEMBERS | IS_EXACT);
  }

  #addFlags(node: number, flags: number): void {
    this.#nodes.set(node, NODE.flags, this.#nodes.get(node, NODE.flags) | flags);
  }

  #hasFlag(node: number, flag: number): boolean {
    return (this.#nodes.get(node, NODE.flags) & flag) !== 0;
  }

  /** Moves each path that waits at a node to the member that it names. Pauses whenever a step is due. */
  *#index(parent: number, pauses: boolean): Validation<void> {
    const [paths, nodes, { meter }] = [this.#paths, this.#nodes, this.#schema];
    let path = nodes.get(parent, NODE.firstWaiting);
    if (path === NONE) return;
    nodes.set(parent, NODE.firstMember, nodes.size);
    // The keys of one member are mostly adjacent.
    let [lastName, member] = ['', NONE];
    while (path !== NONE) {
      const [key, offset, next] = [
        this.#keyOf(path),
        paths.get(path, PATH.offset),
        paths.get(path, PATH.next),
      ];
      const step = this.#stepAt(path, key, offset);
      if (member === NONE || step.name !== lastName)
        member = this.#findMember(parent, step.name) ?? this.#addMember(parent, step.name, path, offset);
      lastName = step.name;
      if (step.outline !== undefined) this.#noteOutline(parent, member, path, step.listed?.type);
      if (step.end === key.length) this.#endPath(path, member);
      else this.#wait(path, step.end + 1, member);
      path = next;
      meter.spend(WORK_PER_NAME);
      if (pauses && meter.isDue) yield meter.take();
    }
    nodes.set(parent, NODE.firstWaiting, NONE);
    if (this.#hasFlag(parent, HAS_ARRAY_INDEX)) yield* this.#sortMembers(parent, pauses);
  }

  #findMember(parent: number, name: string): number | undefined {
    const first = this.#nodes.get(parent, NODE.firstMember);
    const count = this.#nodes.get(parent, NODE.memberCount);
    if (count > MAX_SCANNED_MEMBERS) return this.#members.get(`${parent}/${name}`);
    for (let member = first; member < first + count; member += 1)
      if (this.#nameOf(member).name === name) return member;
    return undefined;
  }

  #addMember(parent: number, name: string, path: number, offset: number): number {
    const nodes = this.#nodes;
    const member = nodes.addRow();
    nodes.set(member, NODE.path, path);
    nodes.set(member, NODE.offset, offset);
    nodes.set(member, NODE.inOrder, member);
    const count = nodes.get(parent, NODE.memberCount) + 1;
    nodes.set(parent, NODE.memberCount, count);
    if (count > MAX_SCANNED_MEMBERS) this.#members.set(`${parent}/${name}`, member);
    if (count === MAX_SCANNED_MEMBERS + 1)
      for (let earlier = member - MAX_SCANNED_MEMBERS; earlier < member; earlier += 1)
        this.#members.set(`${parent}/${this.#nameOf(earlier).name}`, earlier);
    if (isArrayIndex(name)) this.#addFlags(parent, HAS_ARRAY_INDEX);
    return member;
  }

  /** The first outline and the first type count, as in `Document.nodeAt`. */
  #noteOutline(parent: number, member: number, path: number, type: MemberType | undefined): void {
    const nodes = this.#nodes;
    this.#addFlags(member, IS_EXACT);
    if (!this.#types.includes(type)) this.#types.push(type);
    if (nodes.get(member, NODE.type) === NONE) nodes.set(member, NODE.type, this.#types.indexOf(type));
    if (nodes.get(parent, NODE.outlinePath) !== NONE) return;
    nodes.set(parent, NODE.outlinePath, path);
    nodes.set(parent, NODE.outlineOffset, this.#paths.get(path, PATH.offset));
  }

  /** Puts the array indexes first, in ascending order. The other members keep their order. */
  *#sortMembers(parent: number, pauses: boolean): Validation<void> {
    const [nodes, { meter }] = [this.#nodes, this.#schema];
    const first = nodes.get(parent, NODE.firstMember);
    const ranks = new Float64Array(nodes.get(parent, NODE.memberCount));
    for (let position = 0; position < ranks.length; position += 1) {
      const { name } = this.#nameOf(first + position);
      ranks[position] = (isArrayIndex(name) ? Number(name) : MAX_ARRAY_INDEX + 1) * MAX_MEMBERS + position;
      meter.spend(WORK_PER_NAME);
      if (pauses && meter.isDue) yield meter.take();
    }
    for (const [position, rank] of ranks.sort().entries())
      nodes.set(first + position, NODE.inOrder, first + (rank % MAX_MEMBERS));
  }

  #nameOf(node: number): { readonly name: string; readonly key: string } {
    const path = this.#nodes.get(node, NODE.path);
    const key = this.#keyOf(path);
    const { name, end } = this.#stepAt(path, key, this.#nodes.get(node, NODE.offset));
    return { name, key: key.slice(0, end) };
  }

  #visit(node: number, key: string, shape: Shape): ValueNode {
    const nodes = this.#nodes;
    const textPath = nodes.get(node, NODE.textPath);
    const hasMembers = this.#hasFlag(node, HAS_MEMBERS);
    const value = new DocumentNode(key, shape);
    value.text = textPath === NONE ? undefined : this.#view.get(this.#keyOf(textPath))?.value;
    value.type = this.#types[nodes.get(node, NODE.type)];
    value.isExact = this.#hasFlag(node, IS_EXACT);
    value.members = hasMembers ? SOME_MEMBERS : undefined;
    return new StoredNode(node, value, hasMembers ? new StoredMembers(this.#tree, node, shape) : undefined);
  }

  readonly #tree: Tree = {
    index: (node, pauses) => this.#index(node, pauses),
    isIndexed: node => this.#nodes.get(node, NODE.firstWaiting) === NONE,
    isLeaf: node => this.#nodes.get(node, NODE.textPath) !== NONE && !this.#hasFlag(node, HAS_MEMBERS),
    memberCountOf: node => this.#nodes.get(node, NODE.memberCount),
    memberAt: (node, position) => {
      const member = this.#nodes.get(this.#nodes.get(node, NODE.firstMember) + position, NODE.inOrder);
      const { name, key } = this.#nameOf(member);
      return { member, name, key };
    },
    memberNamed: (node, name) => {
      const member = this.#findMember(node, name);
      return member === undefined ? undefined : { member, name, key: this.#nameOf(member).key };
    },
    visit: ({ member, name, key }, parentShape) =>
      this.#visit(
        member,
        key,
        this.#schema.meter.repeat(() => parentShape.member(name)),
      ),
    outlineOf: node => {
      const path = this.#nodes.get(node, NODE.outlinePath);
      if (path === NONE) return undefined;
      return this.#stepAt(path, this.#keyOf(path), this.#nodes.get(node, NODE.outlineOffset)).outline;
    },
  };
}

function isArrayIndex(name: string): boolean {
  return ARRAY_INDEX.test(name) && Number(name) <= MAX_ARRAY_INDEX;
}
