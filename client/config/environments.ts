/* Reads an environment, which is a layer with its bases: now, in the past, or as it would be after a change. */

import { baseKeyOf, isBaseKey, layerOfBaseKey } from '../../config/document/base.ts';
import { directoriesOf } from '../../config/document/outline.ts';
import { findBrokenChain, type LayerTexts, type Texts } from '../../config/engine/environment.ts';
import type { Finding } from '../../config/engine/findings.ts';
import type { Version } from '../../config/engine/plan.ts';
import type { ClientContext } from '../context/context.ts';
import { hasCode, localError } from '../errors.ts';
import { Exclusion } from '../keys/exclusion.ts';
import { baseOf, type KeySelection } from '../keys/key-selection.ts';
import { type KeyState, readPastState, readState } from '../keys/key-state.ts';
import type { CallOptions } from '../options.ts';
import { baseKeysIn, ignoreUnreadable, readChains } from './bases.ts';

/** Reads the unleased keys with a prefix from one state of the store. Rejects if they cannot be read. */
export type LayerSource = (prefix: string) => Promise<Texts>;

/** New texts by key. A null removes its key. */
export type Writes = ReadonlyMap<string, string | null>;

/**
 * The store at a fixed revision or time, which defaults to the revision of the first read. It reads lazily, and caches
 * each result.
 */
export class Snapshot {
  /** The keys with a lease that the reads so far have left out. */
  readonly leased = new Map<string, string>();
  /**
   * If the caller sets this, a compacted key does not fail the read. The key is added here, and keeps its present
   * value.
   */
  lost: Set<string> | undefined;
  /** The revision of the first read. */
  rev: number | undefined;
  readonly #context: ClientContext;
  readonly #options: CallOptions;
  readonly #when: number | Date | undefined;
  readonly #reads = new Map<string, Promise<Texts>>();

  constructor(context: ClientContext, options: CallOptions = {}, when?: number | Date) {
    this.#context = context;
    this.#options = options;
    this.#when = when;
  }

  readonly read = (keys: KeySelection): Promise<Texts> =>
    this.#reads.getOrInsertComputed(JSON.stringify(keys), () => this.#load(keys));

  async #load(keys: KeySelection): Promise<Texts> {
    const [context, options, when, base] = [this.#context, this.#options, this.#when, baseOf(keys)];
    // A base outside the namespace has a path such as `../common/`, which would be read as a prefix inside the
    // namespace.
    if (context.canonicalKey(base) !== base)
      throw localError('BAD_REQUEST', `${base} is outside this namespace`, { op: 'range' });
    const present = await readState(
      context,
      { keys, base },
      options,
      when === undefined ? this.rev : undefined,
    );
    const { rev, entries } = when === undefined ? present : await this.#readPast(present, when);
    this.rev ??= rev;
    const texts = new Map<string, string>();
    for (const { key, value, lease } of entries.values())
      (lease === undefined ? texts : this.leased).set(key, value ?? '');
    return texts;
  }

  async #readPast(present: KeyState, when: number | Date): Promise<KeyState> {
    const read = (exclusion?: Exclusion) =>
      readPastState(this.#context, present, when, this.#options, exclusion);
    try {
      return await read();
    } catch (error) {
      const patterns = hasCode(error, 'COMPACTED') ? error.failure.exclude : undefined;
      if (this.lost === undefined || !Array.isArray(patterns)) throw error;
      const exclusion = new Exclusion(patterns);
      const past = await read(exclusion);
      for (const pattern of patterns) this.lost.add(present.base + pattern);
      const unchanged = [...present.entries].filter(([path]) => exclusion.covers(path));
      return { ...past, entries: new Map([...unchanged, ...past.entries]) };
    }
  }
}

/** The same store after a change. `removes` applies before `writes`. */
export function afterChange(
  source: LayerSource,
  writes: Writes,
  removes: (key: string) => boolean = () => false,
): LayerSource {
  return async prefix => {
    const texts = new Map([...(await source(prefix))].filter(([key]) => !removes(key)));
    for (const [key, text] of writes)
      if (text === null) texts.delete(key);
      else if (key.startsWith(prefix)) texts.set(key, text);
    return texts;
  };
}

/** A layer over its bases, lowest first. */
export async function readStack(layer: string, source: LayerSource): Promise<LayerTexts[]> {
  const stack: LayerTexts[] = [];
  await readChains([layer], async ([prefix = '']) => {
    const texts = await source(prefix);
    stack.unshift({ prefix, texts });
    return texts;
  });
  return stack;
}

/** Reads the keys of all bases that these base keys lead to. A base that the user may not read ends its chain. */
export async function readBaseEntries(baseKeys: Texts, source: LayerSource): Promise<Map<string, Version>> {
  const texts = new Map(baseKeys);
  const layers = [...baseKeys.keys()].flatMap(key => layerOfBaseKey(key) ?? []);
  const read = new Set<string>();
  const add = async (prefixes: readonly string[]): Promise<Texts> => {
    for (const prefix of prefixes) read.add(prefix);
    for (const found of await Promise.all(prefixes.map(prefix => source(prefix).catch(ignoreUnreadable))))
      for (const [key, text] of found ?? []) texts.set(key, text);
    return texts;
  };
  const chains = await readChains(layers, next => add(next.filter(prefix => !layers.includes(prefix))));
  await add(chains.flatMap(chain => chain.slice(0, -1)).filter(prefix => !read.has(prefix)));
  return new Map([...texts].map(([key, value]) => [key, { value }]));
}

/** Reads the keys of the bases of all layers that contain `prefix`, or whose base key is among `entries`. */
export async function readBasesOf(
  context: ClientContext,
  prefix: string,
  entries: ReadonlyMap<string, Version>,
  options: CallOptions = {},
): Promise<Map<string, Version>> {
  const own = [...entries].flatMap(([key, { value }]) =>
    isBaseKey(key) ? [[key, value ?? ''] as const] : [],
  );
  const outer = await baseKeysIn(
    context,
    options,
  )(directoriesOf(prefix).filter(layer => !entries.has(baseKeyOf(layer))));
  return readBaseEntries(new Map([...outer, ...own]), new Snapshot(context, options).read);
}

/** A layer over its bases, before and after a change. */
export interface ChangedEnvironment {
  readonly layer: string;
  readonly before: readonly LayerTexts[];
  readonly after: readonly LayerTexts[];
  /** The schema of the layer's policy, if the caller has read it. */
  readonly schema?: string | undefined;
}

/** Leaves out the environments that the user may not read. */
export async function readChangedEnvironments(
  layers: Iterable<string>,
  now: LayerSource,
  next: LayerSource,
): Promise<ChangedEnvironment[]> {
  const environments = await Promise.all(
    [...new Set(layers)].map(layer =>
      Promise.all([readStack(layer, now), readStack(layer, next)]).then(
        ([before, after]) => ({ layer, before, after }),
        ignoreUnreadable,
      ),
    ),
  );
  return environments.filter(environment => environment !== undefined);
}

/**
 * The chains that a change would break, so that no reader could start. A chain that was already broken in that way does
 * not count.
 */
export function findNewlyBrokenChains(environments: readonly ChangedEnvironment[]): Finding[] {
  // Each layer of a cycle reports the same keys in a different order.
  const idOf = (finding: Finding | undefined) =>
    JSON.stringify(finding && { ...finding, keys: finding.keys.toSorted() });
  const known = new Set(environments.map(({ before }) => idOf(findBrokenChain(before))));
  return environments
    .flatMap(({ after }) => findBrokenChain(after) ?? [])
    .filter(finding => !known.has(idOf(finding)));
}

export function topOf(chain: readonly string[]): string {
  return chain.at(-1) as string;
}
