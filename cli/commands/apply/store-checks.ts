/* The reasons to stop that the files alone do not show. */
import type { Client } from '../../../client/client.ts';
import { ignoring } from '../../../client/errors.ts';
import {
  fitInOneRevision,
  MAX_LAYERS_PER_RUN,
  requiredLayersOf,
} from '../../../client/tooling/apply/commit-layers.ts';
import { BASE_PATH } from '../../../client/tooling/apply/members.ts';
import type { LayerPlan } from '../../../client/tooling/apply/plan-layers.ts';
import { unencryptedKeysOf } from '../../../client/tooling/apply/tokens.ts';
import type { LayerFile } from '../../manifest/layer-files.ts';
import type { Layer } from '../../manifest/manifest.ts';
import type { Problems } from '../../manifest/problems.ts';
import { describeViolation, mergedViolationsOf } from '../../manifest/schema-checks.ts';
import { listEntries } from '../../options/prefix.ts';
import { UsageError } from '../../program/command-spec.ts';
import { formatCount } from '../../program/output.ts';
import type { ClusterPolicy } from '../../review/policies.ts';
import { findViolations } from '../../review/violations.ts';
import { hasFile, locateIn, type SelectedPlan } from './selection.ts';

type Plans = readonly LayerPlan<LayerFile>[];

export function checkSize(client: Client, plans: readonly SelectedPlan[], problems: Problems): void {
  const count = requiredLayersOf(plans).length;
  if (count > MAX_LAYERS_PER_RUN)
    throw new UsageError(
      `apply: one revision can have ${MAX_LAYERS_PER_RUN} layers, but the changed layers and their bases are ${count}; name fewer prefixes in each run`,
    );
  if (fitInOneRevision(client, plans)) return;
  for (const { layer, writes } of plans.filter(({ recordWrite }) => recordWrite !== undefined))
    problems.add(
      'file' in layer ? layer.file : layer.prefix,
      `with ${formatCount(writes.length, 'changed key')} here, the change exceeds the limit of about 1 MB for one revision; apply one PREFIX at a time, or change the file in several steps`,
    );
}

/** A failed command such as `generate > production.yaml` leaves a blank file. */
export function checkBlankFiles(plans: Plans, problems: Problems): void {
  for (const { layer, changes } of plans)
    if (layer.source.isBlank && changes.members.some(({ path }) => path !== BASE_PATH))
      problems.add(
        layer.file,
        `the file is blank, which would remove everything under ${layer.prefix}; if you mean that, write a comment in it, or {} in JSON`,
      );
}

/** An administrator may have set policies above or inside a layer. */
export async function checkOtherPolicies(
  client: Client,
  plans: readonly SelectedPlan[],
  policies: readonly ClusterPolicy[],
  problems: Problems,
): Promise<void> {
  const removed = plans.filter(plan => !hasFile(plan)).map(({ layer }) => layer.prefix);
  for (const { layer, writes } of plans) {
    const others = policies.filter(({ prefix }) => prefix !== layer.prefix && !removed.includes(prefix));
    for (const key of writes.flatMap(({ key, after }) =>
      after ? unencryptedKeysOf(others, key, after.value ?? '') : [],
    ))
      problems.add(
        locateIn(layer, key),
        `the policy of another prefix encrypts ${key}; add it to "encrypt", and replace it with a token`,
      );
    // The next check may send values to a node.
    problems.stopIfAny();
    const planned = writes.map(({ key, after }) => ({ key, value: after?.value ?? null }));
    for (const violation of await findViolations(client, others, planned))
      if (others.some(({ prefix }) => prefix === violation.prefix))
        problems.add(
          locateIn(layer, violation.key),
          `${describeViolation(violation)}; correct the file, or the schema in the policy of ${violation.prefix}`,
        );
  }
}

/** If only some layers are applied, readers merge them with what the others have in the store, and not in their files. */
export async function checkUnselectedLayers(
  client: Client,
  plans: Plans,
  layers: readonly Layer[],
  problems: Problems,
): Promise<void> {
  const wanted = new Map(plans.map(({ layer }) => [layer.prefix, layer.values]));
  for (const layer of layers.filter(({ isPartial, policy }) => !isPartial && policy.schema !== undefined)) {
    const stack = [...layer.bases, layer].map(({ prefix }) => prefix);
    const unselected = stack.filter(prefix => !wanted.has(prefix));
    if (unselected.length === 0 || unselected.length === stack.length) continue;
    const stored = await readLayers(client, stack).catch(ignoring('DENIED'));
    const isSelected = wanted.has(layer.prefix);
    if (stored === undefined || (!isSelected && stored.get(layer.prefix)?.size === 0)) continue;
    // An unselected layer may lag behind its file's schema, as long as this run makes that no worse.
    const known = isSelected
      ? []
      : mergedViolationsOf(layer, prefix => stored.get(prefix)).map(describeViolation);
    for (const text of mergedViolationsOf(layer, prefix => wanted.get(prefix) ?? stored.get(prefix)).map(
      describeViolation,
    ))
      if (!known.includes(text))
        problems.add(
          layer.location,
          `with ${unselected.join(' and ')} as in the store, ${text}; apply these layers together`,
        );
  }
}

async function readLayers(
  client: Client,
  prefixes: readonly string[],
): Promise<Map<string, Map<string, string>>> {
  const layers = new Map<string, Map<string, string>>();
  for (const prefix of prefixes) {
    const entries = (await listEntries(client, prefix)).filter(({ lease }) => lease === undefined);
    layers.set(prefix, new Map(entries.map(({ key, value }) => [key, value ?? ''])));
  }
  return layers;
}
