/*
 * What a layer inherits, under the keys that would override it. The nearest layer decides: a value or a null replaces
 * all that the bases have at its path and below it, and a section replaces a value unless that is an object too.
 *
 *   /common/db/host   pg        ->   /prod/db/host   pg
 *   /common/db/pool   5              (nothing, if /prod/ has its own db/pool)
 */

import { chainOf, isBaseKey, layerAround } from '../../document/base.ts';
import { expandValue } from '../../document/document.ts';
import { isJsonObject } from '../../document/json-members.ts';
import { type MemberType, outlineKeyOf } from '../../document/outline.ts';
import { type ListedMember, OutlineIndex } from '../../document/outline-index.ts';
import { policiesNear } from '../../document/policy-index.ts';
import type { PlanPolicy, Target, Version } from './goals.ts';
import { nullsOf } from './merge-outlines.ts';

interface InheritedValue extends Version {
  /** The key of the base that holds it, or the JSON object that it is a member of. */
  readonly key: string;
  readonly value: string;
  /** Whether a layer can override single members of it. Those are inherited values too. */
  readonly isObject: boolean;
}

interface InheritedMember extends ListedMember {
  /** The outline of the base that lists it. */
  readonly listedBy: string;
}

export class Inheritance {
  readonly values = new Map<string, InheritedValue>();
  readonly members = new Map<string, InheritedMember>();
  /** The directories that have an outline in a base. */
  readonly directories = new Set<string>();
  /** The policies of the target, and the patterns of each base as if its layer had them. */
  readonly policies: PlanPolicy[];
  readonly #nulls = new Set<string>();

  /** Covers the layers around `keys`. */
  constructor({ entries, policies, baseEntries = new Map() }: Omit<Target, 'base'>, keys: Iterable<string>) {
    this.policies = [...policies];
    if (baseEntries.size === 0) return;
    const textOf = (key: string) => baseEntries.get(key)?.value;
    for (const layer of new Set([...keys].flatMap(key => layerAround(key, textOf) ?? []))) {
      const nearer = [new NearerLayer(indexAt(layer, layer, entries))];
      for (const base of chainOf(layer, textOf).slice(0, -1).reverse()) {
        const index = indexAt(layer, base, baseEntries);
        this.#add(index, nearer, key => base + key.slice(layer.length));
        this.policies.push(...patternsAt(layer, base, policies));
        nearer.push(new NearerLayer(index));
      }
    }
  }

  /** What a reader gets from the bases. An object has only its members. */
  memberAt(key: string): { text?: string; type?: MemberType | undefined; isNull?: true } {
    const [value, type] = [this.values.get(key), this.members.get(key)?.type];
    if (value === undefined) return this.#nulls.has(key) ? { isNull: true } : {};
    return value.isObject && isJsonObject(value.value) ? {} : { text: value.value, type };
  }

  #add(index: OutlineIndex, nearer: readonly NearerLayer[], sourceOf: (key: string) => string): void {
    const isVisible = (key: string, isObject: boolean) =>
      !nearer.some(layer => layer.replaces(key, isObject));
    for (const directory of index.directories)
      if (isVisible(directory.slice(0, -1), true)) this.directories.add(directory);
    for (const [key, member] of index.members)
      if (!this.members.has(key) && !nearer.some(layer => layer.replacesParentOf(key)))
        this.members.set(key, { ...member, listedBy: sourceOf(outlineKeyOf(member.directory)) });
    for (const key of nullsOf(index)) if (isVisible(key, false)) this.#nulls.add(key);
    for (const [key, text] of index.values) {
      const type = index.members.get(key)?.type;
      const isObject = type === 'object' || (type !== 'string' && isJsonObject(text));
      if (!isVisible(key, isObject)) continue;
      for (const [member, value] of isObject ? expandValue(key, text) : [])
        if (isVisible(member, false)) this.values.set(member, { key: sourceOf(key), value, isObject: false });
      this.values.set(key, { key: sourceOf(key), value: text, isObject });
    }
  }
}

/** The keys of the bases that make these layers inherit something else with `after` than with `before`, at a selected key. */
export function findChangedInheritance(
  entries: Target['entries'],
  layers: readonly string[],
  before: Target['entries'],
  after: Target['entries'],
  selects: (key: string) => boolean,
): Set<string> {
  const [old, next] = [before, after].map(
    baseEntries => new Inheritance({ entries, policies: [], baseEntries }, layers),
  ) as [Inheritance, Inheritance];
  const sources: (string | undefined)[] = [];
  const keys = [old, next].flatMap(({ values, members }) => [...values.keys(), ...members.keys()]);
  for (const key of new Set(keys.filter(selects))) {
    const [was, is] = [old.memberAt(key), next.memberAt(key)];
    if (was.text !== is.text) sources.push(old.values.get(key)?.key, next.values.get(key)?.key);
    // An outline may record the type of an old value for the first time.
    const isRetyped = was.type !== is.type && [was.type, is.type].every(type => type !== undefined);
    if (isRetyped || was.isNull !== is.isNull)
      sources.push(old.members.get(key)?.listedBy, next.members.get(key)?.listedBy);
  }
  if (sources.length > 0) sources.push(...[...after.keys()].filter(isBaseKey));
  const hasChanged = (key: string) => before.get(key)?.value !== after.get(key)?.value;
  return new Set(sources.flatMap(key => (key !== undefined && hasChanged(key) ? key : [])));
}

/** A layer, as far as it hides the ones below it. */
class NearerLayer {
  readonly #index: OutlineIndex;
  readonly #nulls: ReadonlySet<string>;

  constructor(index: OutlineIndex) {
    this.#index = index;
    this.#nulls = nullsOf(index);
  }

  replaces(key: string, isObject: boolean): boolean {
    return (
      this.#hasValueAt(key, isObject) ||
      this.replacesParentOf(key) ||
      (!isObject && this.#index.directories.has(`${key}/`))
    );
  }

  replacesParentOf(key: string): boolean {
    return [...this.#index.parentsOf(key)].some(parent => this.#hasValueAt(parent, true));
  }

  /** A YAML name without a value leaves an object alone. */
  #hasValueAt(key: string, isOverObject: boolean): boolean {
    const { values, members } = this.#index;
    return values.has(key) || (this.#nulls.has(key) && !(isOverObject && members.get(key)?.blank));
  }
}

/** The document of `prefix`, under the keys of `layer`. */
function indexAt(layer: string, prefix: string, entries: ReadonlyMap<string, Version>): OutlineIndex {
  const own = [...entries].filter(([key]) => key.startsWith(prefix) && !isBaseKey(key));
  return new OutlineIndex(own.map(([key, { value }]) => [layer + key.slice(prefix.length), value ?? '']));
}

/** They only tell which values are secrets, so none of them encrypts. */
function patternsAt(layer: string, base: string, policies: readonly PlanPolicy[]): PlanPolicy[] {
  return policiesNear(policies, base).flatMap(({ prefix, sensitive = [], encrypt = [] }) =>
    sensitive.length + encrypt.length === 0
      ? []
      : {
          prefix: layer + prefix.slice(base.length),
          base: base.slice(prefix.length),
          sensitive: [...sensitive, ...encrypt],
        },
  );
}
