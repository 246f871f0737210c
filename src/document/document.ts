/*
 * A prefix is a nested document. This file turns keys into the document, and `flatten.ts` a document into keys.
 *
 * - An object is the keys below its path: `db: {host: x}` is `db/host`. A slash in a name is stored as it is.
 * - A string is its text. A number, a boolean and a whole list are one JSON text.
 * - A null and an empty object have no key, unless a rule depends on them. Then they are `null` and `{}`.
 * - An object, even the whole document, may also be one JSON value at its path. A value hides the keys below its
 *   path, unless it is `null` or `{}`.
 *
 * Several documents can thus have the same keys. A `Shape` decides between them.
 */
import { isObject } from '../wire/json.ts';
import { flatten } from './flatten.ts';
import { pathOf, rootKeyOf, splitPath } from './paths.ts';
import { ANY_SHAPE, allowsType, jsonTypeOf, readValue, type Shape } from './shape.ts';
import { type ConfigMap, type ConfigNode, DocumentError, treeOf, unquotedValue } from './tree.ts';

type ListParser = (json: string) => ConfigNode;

function hidesKeysBelow(text: string | undefined): boolean {
  return text !== 'null' && text !== '{}';
}

/** Whether the text of `/app` is meant as the document of `/app/`. Otherwise it is an unrelated value, such as a title. */
function canBeDocument(text: string, { types }: Shape): boolean {
  if (/^\s*[[{]/.test(text) || !allowsType(types, 'object')) return true;
  return allowsType(types, jsonTypeOf(readValue(text, types)));
}

/** One path in a document. It has a stored text, keys below it, or both. Only the root can have neither. */
export class DocumentNode {
  readonly key: string;
  readonly shape: Shape;
  text: string | undefined;
  members: Map<string, DocumentNode> | undefined;

  constructor(key: string, shape: Shape) {
    this.key = key;
    this.shape = shape;
  }

  /** The stored text, if it is the value of this node. Otherwise the value is the object of the members. */
  get visibleText(): string | undefined {
    const { text } = this;
    return this.members !== undefined && !hidesKeysBelow(text) ? undefined : text;
  }

  /** The value as an application sees it. */
  toJSON(): unknown {
    const text = this.visibleText;
    if (text !== undefined) return readValue(text, this.shape.types);
    return Object.fromEntries([...(this.members ?? [])].map(([name, member]) => [name, member.toJSON()]));
  }
}

/** The nested document that is built from keys with a common prefix. */
export class Document {
  readonly root: DocumentNode;
  readonly #prefix: string;

  constructor(prefix: string, shape: Shape = ANY_SHAPE) {
    this.#prefix = prefix;
    this.root = new DocumentNode(rootKeyOf(prefix), shape);
  }

  /** Adds a key that has the prefix, or is its `rootKeyOf`. */
  add(key: string, text: string): DocumentNode {
    let node = this.root;
    if (key === node.key && !key.startsWith(this.#prefix) && !canBeDocument(text, node.shape)) return node;
    if (key !== node.key) {
      const path = pathOf(this.#prefix, key);
      for (const { name, shape, end } of splitPath(path, node.shape)) {
        node.members ??= new Map();
        const member =
          node.members.get(name) ?? new DocumentNode(key.slice(0, key.length - path.length + end), shape);
        node.members.set(name, member);
        node = member;
      }
    }
    node.text = text;
    return node;
  }

  /**
   * Converts the document to the tree of a file, from which `flatten` with the same shape returns the same keys:
   * - A stored JSON object stays a string.
   * - If `db` has both a value and keys below it, those keys are listed under the name `db/`.
   * - A list such as `[1.0]` stays a string, unless `parseList` preserves its spelling.
   *
   * A file cannot represent the root key, or a path whose first segment is empty.
   */
  toTree(parseList: ListParser = json => treeOf(JSON.parse(json))): ConfigMap {
    return treeOfMembers(this.root, 0, parseList);
  }
}

/**
 * The paths that one key covers: those of the members if its value is a JSON object, and otherwise its own. Patterns
 * and diffs use them to treat both ways of storing an object alike.
 */
export function expandValue(path: string, text: string): ReadonlyMap<string, string> {
  const value = readValue(text, new Set(['object']));
  const members =
    isObject(value) &&
    (unlessTooComplex(() => flatten([treeOf(value) as ConfigMap]).values) ?? leavesOf(value, text));
  if (!members || members.size === 0) return new Map([[path, text]]);
  return new Map([...members].map(([name, member]) => [path === '' ? name : `${path}/${name}`, member]));
}

/**
 * The leaf paths of an object that cannot be stored as keys. Each maps to the whole text, so a change anywhere in the
 * object counts as a change of every leaf.
 */
function leavesOf(object: object, text: string): Map<string, string> {
  const leaves = new Map<string, string>();
  const pending: [path: string, value: unknown][] = Object.entries(object);
  for (const [path, value] of pending)
    if (!isObject(value)) leaves.set(path, text);
    else for (const [name, member] of Object.entries(value)) pending.push([`${path}/${name}`, member]);
  return leaves;
}

function treeOfMembers({ members }: DocumentNode, depth: number, parseList: ListParser): ConfigMap {
  const tree: ConfigMap = new Map();
  for (const [name, member] of members ?? []) {
    const { text, shape } = member;
    if (text !== undefined) tree.set(name, treeOfText(text, shape, depth, parseList));
    if (member.members !== undefined)
      tree.set(text === undefined ? name : `${name}/`, treeOfMembers(member, depth + 1, parseList));
  }
  return tree;
}

/** Converts a stored text to a number, boolean, list or empty value only if `flatten` would return the same text. */
function treeOfText(text: string, shape: Shape, depth: number, parseList: ListParser): ConfigNode {
  const value = readValue(text, shape.types);
  if (typeof value === 'string') return text;
  if (text === 'null' && shape.whenEmpty('null') === 'store') return null;
  if (text === '{}' && shape.whenEmpty('object') === 'store') return new Map();
  if (!Array.isArray(value)) return unquotedValue(text);
  const list = unlessTooComplex(() => {
    // Throws unless the list fits at this depth of a file, whose parser counts two more levels.
    treeOf(value, depth + 2);
    const items = parseList(text);
    return flatten([new Map([['list', items]])]).values.get('list') === text ? items : undefined;
  });
  return list ?? text;
}

function unlessTooComplex<Result>(convert: () => Result): Result | undefined {
  try {
    return convert();
  } catch (error) {
    if (error instanceof DocumentError) return undefined;
    throw error;
  }
}
