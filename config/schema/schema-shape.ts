import { allowsType, type Shape, trimName } from '../document/shape.ts';
import {
  closureOf,
  inPlaceSubschemasOf,
  intersectionOf,
  propertySchemasOf,
  type Subschema,
  spansKeys,
  subschemasRequiredOfObjects,
  type Types,
  unionOf,
} from './subschema.ts';
import type { Meter } from './work.ts';

/** The state that all `SchemaShape` objects of one root schema share. */
interface Context {
  readonly meter: Meter;
  /** The room left in the cache. It is bounded, since a recursive schema describes infinitely many paths. */
  freeCacheSlots: number;
}

/** The subschemas that apply at one path of a document. */
interface Sources {
  /** Every valid document meets these. */
  readonly certain: readonly Subschema[];
  /** These apply under a condition, or are part of one. */
  readonly possible: readonly Subschema[];
  /** Whether a rule of the parent depends on the presence of this member. */
  readonly isPresenceTested: boolean;
}

const OTHER_NAMES = Symbol('other names');
const MAX_CACHED_SHAPES = 10_000;
const WORK_PER_SUBSCHEMA = 10;
/** The memory of `ObjectRules`, and of each name and subschema in them. */
const RULES_BYTES = 1_000;
const NAME_BYTES = 50;
const SUBSCHEMA_BYTES = 16;

/** The constraints of a schema at one path of a document, as far as they are known without the document. */
export class SchemaShape implements Shape {
  readonly types: Types;
  /** The types that the unconditional subschemas allow. If this is undefined, `types` comes from conditional ones. */
  readonly certainTypes: Types;
  readonly #context: Context;
  readonly #sources: Sources;
  /** Whether this shape outlives the validation that created it. */
  #isCached = false;
  #object: ObjectRules | undefined;
  /** By member name. Without patterns, the names that the schema does not mention share the key `OTHER_NAMES`. */
  #cachedMemberShapes: Map<string | symbol, SchemaShape> | undefined;

  static of(root: Subschema, meter: Meter): SchemaShape {
    const context = { meter, freeCacheSlots: MAX_CACHED_SHAPES };
    return new SchemaShape(context, { certain: [root], possible: [], isPresenceTested: false });
  }

  private constructor(context: Context, sources: Sources) {
    this.#context = context;
    this.#sources = sources;
    const { certain, possible } = sources;
    this.certainTypes = intersectionOf(certain.map(({ types }) => types));
    this.types =
      this.certainTypes ?? (possible.length > 0 ? unionOf(possible.map(({ types }) => types)) : undefined);
  }

  /** The subschemas that every valid value here meets. Their `source` has its description, range and choices. */
  get subschemas(): Subschema[] {
    return this.#closureOf(this.#sources.certain, ({ allOf }) => allOf);
  }

  /** Whether the keys below this path must be validated together. */
  get spansKeys(): boolean {
    return this.#objectRules.spansKeys;
  }

  declaredName(trimmedName: string): string | undefined {
    return this.#objectRules.names.get(trimmedName);
  }

  get hasOnlyPlainNames(): boolean {
    return this.#objectRules.hasOnlyPlainNames;
  }

  member(name: string): SchemaShape {
    const context = this.#context;
    const { certain, possible, names, testedNames, testsAllNames, hasPatterns } = this.#objectRules;
    const isNamed = testedNames.has(name) || names.has(name.includes('/') ? trimName(name) : name);
    // Without patterns, all names that the schema does not mention have the same shape.
    const cacheKey = isNamed || hasPatterns ? name : OTHER_NAMES;
    const cached = this.#cachedMemberShapes?.get(cacheKey);
    if (cached !== undefined) return cached;
    const schemasIn = (parents: readonly Subschema[]) => {
      context.meter.charge(WORK_PER_SUBSCHEMA * parents.length);
      return parents.flatMap(parent => propertySchemasOf(parent, name, context.meter));
    };
    const sources = { certain: schemasIn(certain), possible: schemasIn(possible) };
    // If all branches that mention this name forbid it, but another allows unknown names, it can have any type.
    const isOpen = (parent: Subschema) =>
      parent.properties !== undefined && parent.additionalProperties === undefined;
    if (sources.possible.every(({ isFalse }) => isFalse) && possible.some(isOpen)) sources.possible = [];
    if (sources.certain.length === 0)
      sources.possible.push(...certain.flatMap(({ unevaluatedProperties }) => unevaluatedProperties ?? []));
    const member = new SchemaShape(context, {
      ...sources,
      isPresenceTested: testsAllNames || testedNames.has(name),
    });
    if (context.freeCacheSlots > 0 && (isNamed || !hasPatterns)) {
      context.freeCacheSlots -= 1;
      member.#isCached = true;
      this.#cachedMemberShapes ??= new Map();
      this.#cachedMemberShapes.set(cacheKey, member);
    }
    return member;
  }

  item(index: number): SchemaShape {
    const schemasIn = (parents: readonly Subschema[]) =>
      parents.flatMap(({ prefixItems, items }) => prefixItems?.[index] ?? items ?? []);
    const { certain, possible } = this.#sources;
    return new SchemaShape(this.#context, {
      certain: schemasIn(this.subschemas),
      possible: schemasIn(this.#closureOf([...certain, ...possible], inPlaceSubschemasOf)),
      isPresenceTested: false,
    });
  }

  whenEmpty(type: 'null' | 'object'): 'omit' | 'store' | 'reject' {
    if (!allowsType(this.certainTypes, type)) return 'reject';
    const { isPresenceTested, possible } = this.#sources;
    const matters = isPresenceTested || possible.length > 0 || (type === 'object' && this.spansKeys);
    return matters && allowsType(this.types, type) ? 'store' : 'omit';
  }

  get #objectRules(): ObjectRules {
    if (this.#object !== undefined) return this.#object;
    const certain = this.#closureOf(this.#sources.certain, subschemasRequiredOfObjects);
    const isCertain = new Set(certain);
    const all = this.#closureOf([...certain, ...this.#sources.possible], inPlaceSubschemasOf);
    const possible = all.filter(schema => !isCertain.has(schema) && allowsType(schema.types, 'object'));
    const declared = all.flatMap(({ properties }) => [...(properties?.keys() ?? [])]);
    const tested = all.flatMap(testedNamesOf);
    this.#context.meter.charge(WORK_PER_SUBSCHEMA * (declared.length + tested.length));
    if (this.#isCached) {
      const nameBytes = NAME_BYTES * (declared.length + tested.length);
      this.#context.meter.parts.add(
        RULES_BYTES + nameBytes + SUBSCHEMA_BYTES * all.length,
        this.#dropRules.bind(this),
      );
    }
    this.#object = {
      certain,
      possible,
      spansKeys: certain.some(spansKeys),
      names: new Map(declared.map(name => [trimName(name), name])),
      hasOnlyPlainNames: !declared.some(name => name.includes('/')),
      testedNames: new Set(tested),
      testsAllNames: all.some(testsAllNames),
      hasPatterns: all.some(({ patternProperties }) => patternProperties !== undefined),
    };
    return this.#object;
  }

  /** A method, since a closure would keep the variables of `#objectRules` alive. */
  #dropRules(): void {
    this.#object = undefined;
  }

  #closureOf(start: readonly Subschema[], next: (schema: Subschema) => Subschema[]): Subschema[] {
    return closureOf(start, schema => {
      const children = next(schema);
      this.#context.meter.charge(WORK_PER_SUBSCHEMA + children.length);
      return children;
    });
  }
}

/** The subschemas that apply if the value at a place is an object, and what they say about its names. */
interface ObjectRules {
  readonly certain: readonly Subschema[];
  readonly possible: readonly Subschema[];
  readonly spansKeys: boolean;
  /** The declared names, by their trimmed form. */
  readonly names: ReadonlyMap<string, string>;
  readonly hasOnlyPlainNames: boolean;
  readonly testedNames: ReadonlySet<string>;
  readonly testsAllNames: boolean;
  readonly hasPatterns: boolean;
}

/** The names whose presence a subschema tests. */
function testedNamesOf({ assertions = {}, dependentSchemas = [] }: Subschema): string[] {
  return [...((assertions.required ?? []) as string[]), ...dependentSchemas.map(([name]) => name)];
}

function testsAllNames({ assertions = {}, propertyNames, types }: Subschema): boolean {
  const keywords = ['minProperties', 'maxProperties', 'enum', 'const'];
  return (
    allowsType(types, 'object') && (propertyNames !== undefined || keywords.some(name => name in assertions))
  );
}
