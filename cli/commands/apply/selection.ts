/* Chooses the layers of a run: those of the manifest, and with --prune those that have left it. */
import type { Client } from '../../../client/client.ts';
import type { LayerPlan } from '../../../client/tooling/apply/plan-layers.ts';
import { findRemovedLayers, type RemovedLayer } from '../../../client/tooling/apply/removed-layers.ts';
import { quoteForShell } from '../../../src/wire/shell.ts';
import { type LayerFile, locateKey } from '../../manifest/layer-files.ts';
import type { Layer, Manifest } from '../../manifest/manifest.ts';
import { warn } from '../../manifest/problems.ts';
import { directoryPrefix } from '../../options/prefix.ts';
import { UsageError } from '../../program/command-spec.ts';
import { quoteIfNeeded } from '../../program/output.ts';
import type { ApplyInvocation } from './flags.ts';

/** The location of a removed layer is the manifest that it has left. */
export type SelectedLayer = LayerFile | (RemovedLayer & Pick<Layer, 'location'>);
export type SelectedPlan = LayerPlan<SelectedLayer>;

export function hasFile(plan: SelectedPlan): plan is LayerPlan<LayerFile> {
  return 'file' in plan.layer;
}

export function locateIn(layer: SelectedLayer, key: string): string {
  return 'file' in layer ? locateKey(layer, key) : layer.location;
}

export function selectDeclaredLayers(invocation: ApplyInvocation, { path, name, layers }: Manifest): Layer[] {
  // With --prune, a PREFIX may also be a layer that only the store knows.
  if (!invocation.flags.prune) checkPrefixes(invocation, layers);
  else if (name === undefined)
    throw new UsageError(
      `apply: --prune removes only the layers that were applied under this manifest's name; add a "name" to ${path}, and apply it before you remove a layer`,
    );
  return layers.filter(({ prefix }) => isSelected(invocation, prefix));
}

/** Warns of each removed layer that stays. */
export async function selectRemovedLayers(
  invocation: ApplyInvocation,
  client: Client,
  { path, name, layers }: Manifest,
): Promise<SelectedLayer[]> {
  if (name === undefined) return [];
  const removed = await findRemovedLayers(
    client,
    name,
    layers.map(({ prefix }) => prefix),
  );
  checkPrefixes(invocation, [...layers, ...removed]);
  const pruned = removed.filter(({ prefix }) => invocation.flags.prune && isSelected(invocation, prefix));
  for (const { prefix } of removed.filter(layer => !pruned.includes(layer)))
    warn(
      `${prefix} has left ${path}, but is still in the store; if it has moved to another manifest, run raftline apply ${quoteForShell(prefix)} --overwrite there; otherwise remove it with --prune, unless this checkout is old or another manifest also has the name ${JSON.stringify(name)}`,
    );
  for (const { prefix, removal } of pruned)
    for (const other of removal.except)
      warn(`${prefix} overlaps the layer ${other}, whose keys are not removed with it`);
  return pruned.map(layer => ({ ...layer, location: path }));
}

function isSelected({ args }: ApplyInvocation, prefix: string): boolean {
  return args.length === 0 || args.map(directoryPrefix).includes(prefix);
}

function checkPrefixes({ args }: ApplyInvocation, layers: readonly Pick<Layer, 'prefix'>[]): void {
  const known = layers.map(({ prefix }) => prefix);
  const unknown = args.map(directoryPrefix).find(prefix => !known.includes(prefix));
  if (unknown !== undefined)
    throw new UsageError(`apply: ${quoteIfNeeded(unknown)} is not one of the layers ${known.join(', ')}`);
}
