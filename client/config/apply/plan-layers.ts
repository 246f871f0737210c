/* Compares layers with what their files want, and with the records of the last `apply`. It writes nothing. */
import { type Plan, plan, type Target, type Write } from '../../../src/config/plan.ts';
import type { JsonParser } from '../../../src/document/tree.ts';
import type { ListedPolicy } from '../../../src/wire/policy-ops.ts';
import type { Client } from '../../client.ts';
import { backOff } from '../../recipes/context.ts';
import type { Entry } from '../../results.ts';
import { contextOfClient, loadPolicies, loadTarget } from '../target.ts';
import {
  changesBetween,
  type FlatMembers,
  flatMembersOf,
  flatSettingsOf,
  type LayerChanges,
} from './members.ts';
import { driftOf, isRecorded, lockKeyOf, recordKeyOf, recordWriteOf } from './record.ts';

export interface WantedLayer {
  readonly prefix: string;
  /** The layers that it has been validated over. */
  readonly bases: readonly { readonly prefix: string }[];
  readonly policy: ListedPolicy;
  /** By key, with the outlines. */
  readonly values: ReadonlyMap<string, string>;
}

export interface LayerPlan<Layer extends WantedLayer = WantedLayer> extends Plan {
  readonly layer: Layer;
  readonly storedSettings: FlatMembers;
  readonly changes: LayerChanges;
  /** Those of `changes` that undo a change made in the store. */
  readonly drift: LayerChanges;
  /** The revision of the last `apply`, or 0. */
  readonly appliedRev: number;
  /** Undefined if the layer, its policy and its record all stay as they are. */
  readonly recordWrite: Write | undefined;
  /** Holds until another run locks or records this layer. */
  readonly noOtherRun: Plan['conditions'][number];
}

/** If another run is changing policies, this waits until that ends or its lock expires. */
export async function planLayers<Layer extends WantedLayer>(
  client: Client,
  layers: readonly Layer[],
  parseJson: JsonParser,
  onWait: () => void,
): Promise<{ readonly plans: readonly LayerPlan<Layer>[]; readonly policies: readonly ListedPolicy[] }> {
  const context = contextOfClient(client);
  const readAll = (keyOf: (prefix: string) => string): Promise<Entry[]> =>
    Promise.all(layers.map(({ prefix }) => client.get(keyOf(prefix))));
  for (let attempt = 1; ; attempt += 1) {
    const { rev } = await client.get(recordKeyOf((layers[0] as Layer).prefix));
    const policies = await loadPolicies(context);
    const targets = await Promise.all(layers.map(({ prefix }) => loadTarget(context, prefix, policies)));
    // A run replaces its locks by records in one revision. So in this order, any run since `rev` shows in one of them.
    const [locks, records] = [await readAll(lockKeyOf), await readAll(recordKeyOf)];
    if (locks.every(({ lease }) => lease === undefined) && records.every(({ mod }) => mod <= rev))
      return {
        policies,
        plans: layers.map((layer, index) =>
          planLayer(layer, targets[index] as Target, records[index] as Entry, rev, parseJson),
        ),
      };
    if (attempt === 1) onWait();
    await backOff(context, attempt);
  }
}

function planLayer<Layer extends WantedLayer>(
  layer: Layer,
  target: Target,
  record: Entry,
  rev: number,
  parseJson: JsonParser,
): LayerPlan<Layer> {
  const { prefix, policy } = layer;
  const isInLayer = (key: string): boolean => key.startsWith(prefix);
  const storedPolicy = target.policies.find(other => other.prefix === prefix) as ListedPolicy | undefined;
  const policies = [
    ...target.policies.filter(other => other !== storedPolicy),
    { ...policy, sensitive: storedPolicy?.sensitive },
  ];
  const values = new Map([...layer.values].map(([key, value]) => [key, { value }]));
  const planned = plan({ ...target, policies }, { kind: 'apply', values, removes: isInLayer });
  const writes = planned.writes.filter(({ key }) => isInLayer(key));

  const texts = new Map<string, string>();
  for (const [key, { value, lease }] of target.entries)
    if (isInLayer(key) && lease === undefined) texts.set(key, value ?? '');
  const stored = { members: flatMembersOf(prefix, texts, parseJson), settings: flatSettingsOf(storedPolicy) };
  for (const { key, after } of writes) {
    if (after === undefined) texts.delete(key);
    else texts.set(key, after.value ?? '');
  }
  const wanted = { members: flatMembersOf(prefix, texts, parseJson), settings: flatSettingsOf(policy) };

  const changes = changesBetween(stored, wanted);
  const isUpToDate = writes.length === 0 && changes.settings.length === 0 && isRecorded(record, wanted);
  return {
    ...planned,
    writes,
    layer,
    storedSettings: stored.settings,
    changes,
    drift: driftOf(record, stored, wanted),
    appliedRev: record.mod,
    recordWrite: isUpToDate ? undefined : recordWriteOf(record, wanted),
    noOtherRun: { key: record.key, to: `${lockKeyOf(prefix)}\0`, is: '<', mod: rev + 1 },
  };
}
