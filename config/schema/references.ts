import { NAMING_KEYWORDS, type SchemaObject } from './keywords.ts';
import type { LoadGuard } from './load-guard.ts';
import type { Validation } from './work.ts';

/** Where a value is in the schema: its name or index, and that of each value around it. */
export interface Location {
  readonly parent: Location | undefined;
  readonly name: string;
}

/** A value in the schema. The root has no location. */
export interface Located {
  readonly value: unknown;
  readonly location: Location | undefined;
}

/** The arguments of these keywords are data, in which `$id` is only a name. */
const DATA_KEYWORDS: ReadonlySet<string> = new Set(['const', 'enum', 'default', 'examples']);
const DEFAULT_BASE = 'schema:/';
/** Limits the length of a URI, since each nested relative `$id` can make the base URI longer. */
const MAX_ADDRESS_LENGTH = 2_048;
const WORK_PER_OBJECT = 50;

export function childOf({ value, location }: Located, name: string): Located {
  const isMember = typeof value === 'object' && value !== null && Object.hasOwn(value, name);
  return {
    value: isMember ? (value as SchemaObject)[name] : undefined,
    location: { parent: location, name },
  };
}

export function namesOf(location: Location | undefined): string[] {
  const names: string[] = [];
  for (let step = location; step !== undefined; step = step.parent) names.push(step.name);
  return names.reverse();
}

/** Resolves the references within one schema. Nothing is ever fetched. */
export class References {
  readonly #root: Located;
  /** The targets of references, by absolute URI. The URI of an anchor has a fragment. */
  readonly #targets = new Map<string, Located>();
  readonly #bases = new Map<unknown, string>();
  readonly #guard: LoadGuard;

  constructor(root: unknown, guard: LoadGuard) {
    this.#guard = guard;
    this.#root = { value: root, location: undefined };
    this.#targets.set(DEFAULT_BASE, this.#root);
  }

  /** Finds all identifiers and anchors. Draft 4 has `id` in place of `$id`. */
  *index(idKeyword: 'id' | '$id'): Validation<void> {
    const pending: [Located, base: string, isNameMap: boolean][] = [[this.#root, DEFAULT_BASE, false]];
    for (const [located, outerBase, isNameMap] of pending) {
      const object = located.value as SchemaObject;
      if (this.#bases.has(object)) continue;
      const base = this.#register(located, object[idKeyword], outerBase);
      for (const anchor of [object.$anchor, object.$dynamicAnchor])
        if (typeof anchor === 'string') this.#register(located, `#${anchor}`, base);
      this.#guard.addEntry();
      this.#bases.set(object, base);
      for (const name of Object.keys(object)) {
        const value = object[name];
        if (typeof value !== 'object' || value === null || (!isNameMap && DATA_KEYWORDS.has(name))) continue;
        this.#guard.addPart();
        pending.push([childOf(located, name), base, !isNameMap && NAMING_KEYWORDS.has(name)]);
      }
      yield WORK_PER_OBJECT;
    }
  }

  /** Returns the base address for everything inside the object. */
  #register(located: Located, id: unknown, base: string): string {
    const [address, fragment] = (typeof id === 'string' && splitAddress(id, base)) || [base, ''];
    for (const target of [address, `${address}#${fragment}`]) {
      if (this.#targets.has(target)) continue;
      this.#guard.addPart(target.length);
      this.#targets.set(target, located);
    }
    return address;
  }

  /** The target of the reference that `keyword` has in a schema; `remote` if it is in another file. */
  resolve(source: SchemaObject, keyword: string): Located | 'remote' | undefined {
    const reference = String(source[keyword]);
    const [address, fragment = ''] = splitAddress(reference, this.#bases.get(source) ?? DEFAULT_BASE) ?? [];
    const resource = this.#targets.get(address ?? '');
    if (resource === undefined) return 'remote';
    const isPointer = fragment === '' || fragment.startsWith('/');
    const target = isPointer ? follow(resource, fragment) : this.#targets.get(`${address}#${fragment}`);
    if (target !== undefined) return keyword === '$ref' ? target : this.#outermost(target, fragment);
    // Fall back to the root, with the pointer as written. Some generators put an `$id` on every subschema but still
    // write pointers from the root, and some do not percent-encode names.
    return reference.startsWith('#/') ? follow(this.#root, reference.slice(1)) : undefined;
  }

  /** `$dynamicRef` resolves to the outermost matching anchor. Validation starts at the root, so its anchor wins. */
  #outermost(target: Located, anchor: string): Located {
    const outer = this.#targets.get(`${this.#bases.get(this.#root.value)}#${anchor}`);
    const isDynamic = ({ value }: Located) =>
      (value as SchemaObject).$dynamicAnchor === anchor || (value as SchemaObject).$recursiveAnchor === true;
    return outer !== undefined && target.value !== null && isDynamic(target) && isDynamic(outer)
      ? outer
      : target;
  }
}

/** An absolute address, and its decoded fragment; undefined if the reference is malformed. */
function splitAddress(reference: string, base: string): [address: string, fragment: string] | undefined {
  const [, relative = '', fragment = ''] = /^([^#]*)#?(.*)$/s.exec(reference) ?? [];
  if (relative !== '' && !URL.canParse(relative, base)) return undefined;
  const address = relative === '' ? base : new URL(relative, base).href;
  if (address.length > MAX_ADDRESS_LENGTH) return undefined;
  try {
    return [address, decodeURIComponent(fragment)];
  } catch {
    return [address, fragment];
  }
}

/** Follows a JSON Pointer (RFC 6901). */
function follow(start: Located, pointer: string): Located | undefined {
  const names = pointer.split('/').slice(1);
  const target = names.reduce(
    (parent, name) => childOf(parent, name.replaceAll('~1', '/').replaceAll('~0', '~')),
    start,
  );
  return target.value === undefined ? undefined : target;
}
