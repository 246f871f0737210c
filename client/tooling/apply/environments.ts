/* What a run changes in each environment, which is a layer as its readers get it: merged over its bases. */

import type { JsonParser } from '../../../config/document/tree.ts';
import type { ListedPolicy } from '../../../src/wire/policy-ops.ts';
import { type LayerPlan, stackOf, type WantedLayer } from './plan-layers.ts';
import { diffStacks, type Stack, type StackDiff } from './stack-diff.ts';
import type { Moment, StoredLayers } from './stored-layers.ts';

interface DeclaredLayer extends Pick<WantedLayer, 'prefix' | 'bases'> {
  /** Whether the manifest sets `partial`. A layer with a base gets a partial policy in any case. */
  readonly isPartial: boolean;
}

interface StoredEnvironment<Layer extends DeclaredLayer> extends Stack {
  readonly layer: Layer;
  /** The prefixes that its readers merge before or after the run. */
  readonly prefixes: readonly string[];
}

export type Environment<Layer extends DeclaredLayer = DeclaredLayer> = StoredEnvironment<Layer> & StackDiff;

export interface Run<Layer extends DeclaredLayer = DeclaredLayer> {
  /** All layers of the manifest. */
  readonly layers: readonly Layer[];
  readonly plans: readonly LayerPlan[];
  readonly policies: readonly ListedPolicy[];
  readonly stored: StoredLayers;
  readonly parseJson: JsonParser;
}

/** Leaves out the layers that are new or have no base, and those that the user may not read with their bases. */
export async function compareEnvironments<Layer extends DeclaredLayer>(
  run: Run<Layer>,
): Promise<Environment<Layer>[]> {
  const { layers, plans, stored, parseJson } = run;
  const written = plans.filter(({ writes }) => writes.length > 0);
  if (written.length === 0) return [];
  const isAffected = (prefixes: readonly string[]): boolean =>
    prefixes.length > 1 && written.some(({ layer }) => prefixes.includes(layer.prefix));
  const names = layers.map(({ prefix }) => prefix);
  const chainsAt = (moment: Moment) => stored.readChains(names, moment, prefix => impliedBaseOf(run, prefix));
  // The stored bases are usually those in the manifest, so prefetching those saves a round trip.
  const declared = layers.map(stackOf).filter(isAffected).flat();
  const [oldChains, nextChains] = await Promise.all([
    chainsAt('before'),
    chainsAt('after'),
    stored.readStack([...new Set(declared)], 'before'),
  ]);

  async function read(layer: Layer, index: number): Promise<StoredEnvironment<Layer> | undefined> {
    const [old = [], next = []] = [oldChains[index], nextChains[index]];
    const prefixes = [...new Set([...old, ...next])];
    if (!isAffected(prefixes)) return undefined;
    const [before, after] = await Promise.all([
      stored.readStack(old, 'before'),
      stored.readStack(next, 'after'),
    ]);
    if (before === undefined || after === undefined || before.at(-1)?.texts.size === 0) return undefined;
    return { layer, prefixes, before, after };
  }

  return diffStacks(
    (await Promise.all(layers.map(read))).filter(environment => environment !== undefined),
    written.map(({ layer, texts, changes }) => ({ prefix: layer.prefix, texts, changes: changes.members })),
    parseJson,
  );
}

/**
 * The base of a layer that 0.15.0 applied. That release gave such a layer a partial policy but no base key, and its
 * readers name the base themselves. So the diff must not show the base's values as newly inherited.
 */
function impliedBaseOf({ layers, policies }: Run, prefix: string): string | undefined {
  const layer = layers.find(other => other.prefix === prefix);
  const hadBase = !layer?.isPartial && policies.some(policy => policy.prefix === prefix && policy.partial);
  return hadBase ? layer?.bases.at(-1)?.prefix : undefined;
}
