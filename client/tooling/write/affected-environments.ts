/*
 * The environments that a change of stored keys affects. A node validates each layer alone, so the client must review
 * the merged result.
 */

import { layerOfBaseKey } from '../../../config/document/base.ts';
import { directoriesOf, isOutline } from '../../../config/document/outline.ts';
import { parsePlainJson } from '../../../config/document/tree.ts';
import { mergedMembersOf } from '../../../config/engine/environment.ts';
import type { Finding } from '../../../config/engine/findings.ts';
import type { ListedPolicy } from '../../../src/wire/policy-ops.ts';
import type { Client } from '../../client.ts';
import { baseKeysIn, ignoreUnreadable, readChainsThrough } from '../../config/bases.ts';
import {
  afterChange,
  type ChangedEnvironment,
  readChangedEnvironments,
  Snapshot,
  topOf,
  type Writes,
} from '../../config/environments.ts';
import { Excerpts } from '../../config/excerpts.ts';
import { mayBeLayer } from '../../config/layer-records.ts';
import { listPolicies } from '../../config/policies.ts';
import { contextOfClient } from '../../config/target.ts';
import type { ClientContext } from '../../context/context.ts';
import { commonPrefixOf } from '../../keys/prefixes.ts';

/** With more layers in one directory, a write waits for their base keys, and then reads only the related layers. */
const MAX_PREFETCHED_LAYERS = 64;

export class AffectedEnvironments {
  readonly snapshot: Snapshot;
  readonly #context: ClientContext;
  readonly #schemas = new Map<string, Promise<string | undefined>>();
  /** The layers whose environments may change, each with its policy. */
  #layers = new Map<string, ListedPolicy | undefined>();

  constructor(client: Client) {
    this.#context = contextOfClient(client);
    this.snapshot = new Snapshot(this.#context);
  }

  /**
   * Prefetches the sibling layers, which usually belong to the same application. That saves the round trip after
   * `find`. Errors are ignored here. The promises are cached, so a later caller gets the error.
   */
  prefetchAround(layers: readonly string[], policies: readonly ListedPolicy[]): void {
    const parent = directoriesOf(layers.map(layer => layer.slice(0, -1)).reduce(commonPrefixOf)).at(-1) ?? '';
    const siblings = policies.filter(policy => policy.prefix.startsWith(parent) && mayBeLayer(policy));
    if (siblings.length > MAX_PREFETCHED_LAYERS || !siblings.some(({ partial }) => partial)) return;
    for (const policy of siblings)
      void Promise.allSettled([this.snapshot.read(policy.prefix), policy.partial && this.#schemaOf(policy)]);
  }

  /** Finds the environments that have keys with these prefixes. `policies` has those of all layers. */
  async find(prefixes: readonly string[], policies: readonly ListedPolicy[]): Promise<void> {
    const chains = await readChainsThrough(prefixes, policies, baseKeysIn(this.#context));
    const layers = [...chains.map(topOf), ...prefixes.flatMap(key => layerOfBaseKey(key) ?? [])];
    this.#layers = new Map(layers.map(layer => [layer, policies.find(({ prefix }) => prefix === layer)]));
  }

  /**
   * The environments that `find` has found, before and after these writes. Those that the user may not read are left
   * out.
   */
  async after(writes: Writes, removes?: (key: string) => boolean): Promise<ChangedEnvironment[]> {
    const { read } = this.snapshot;
    const environments = await readChangedEnvironments(
      this.#layers.keys(),
      read,
      afterChange(read, writes, removes),
    );
    return Promise.all(
      environments.map(async environment => ({
        ...environment,
        schema: await this.#schemaOf(this.#layers.get(environment.layer)),
      })),
    );
  }

  async #schemaOf(policy: ListedPolicy | undefined): Promise<string | undefined> {
    if (policy === undefined || policy.legacySchema) return undefined;
    if (!policy.hasSchema) return policy.schema;
    return this.#schemas.getOrInsertComputed(policy.prefix, async layer => {
      const policies = await listPolicies(this.#context, {}, layer).catch(ignoreUnreadable);
      return policies?.find(({ prefix }) => prefix === layer)?.schema;
    });
  }
}

/** The environments whose applications do not get a value that is written to one of their bases. */
export function findOverrides(environments: readonly ChangedEnvironment[], writes: Writes): Finding[] {
  const keys = [...writes].flatMap(([key, text]) => (text === null || isOutline(key, text) ? [] : key));
  return environments.flatMap(({ layer, after }) => {
    const paths = new Map<string, string>();
    for (const { prefix } of after.slice(0, -1))
      for (const key of keys.filter(key => key.startsWith(prefix))) paths.set(key, key.slice(prefix.length));
    if (paths.size === 0) return [];
    const excerpts = new Excerpts([...paths.values()]);
    const members = mergedMembersOf(
      after.map(texts => excerpts.of(texts)),
      parsePlainJson,
    );
    const winners = new Set([...members.values()].map(({ key }) => key));
    return [...paths.keys()].flatMap(key =>
      winners.has(key) ? [] : { code: 'overridden', keys: [layer], key },
    );
  });
}
