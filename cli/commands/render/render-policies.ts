/* What the policies say about the keys of a rendering: their types, and which of them are sensitive. */
import type { Client } from '../../../client/client.ts';
import type { ReaderNotes } from '../../../client/views/cache-file.ts';
import type { View } from '../../../client/views/view.ts';
import { isSensitive } from '../../../config/document/sensitive.ts';
import { isOutline } from '../../../config/engine/read.ts';
import { prefixesOverlap } from '../../../src/wire/binary-key.ts';
import { type ClusterPolicy, policiesOf } from '../../review/policies.ts';

/** A member is undefined if the cache file does not tell, as when another reader has written it. */
export type PolicyNotes = Pick<ReaderNotes, 'schemas' | 'sensitive'>;

/** Neither an outage nor an empty cluster may change a type or the mode of a file, so the last policies are used then. */
export class RenderPolicies {
  readonly #client: Client;
  readonly #view: View;
  /** All policies, since the next rendering may read other keys, such as those of a new base. */
  #lastPolicies: readonly ClusterPolicy[] | undefined;
  /** What was read from the cache file. Its notes say nothing about other keys. */
  #prefixesInFile: readonly string[] | undefined;

  constructor(client: Client, view: View) {
    this.#client = client;
    this.#view = view;
  }

  /** The policies that concern these keys and prefixes. */
  async read(prefixes: readonly string[]): Promise<PolicyNotes> {
    const { stale, isHeld, notesFromFile: { schemas, sensitive } = {} } = this.#view;
    const hasNotes = (this.#lastPolicies ?? this.#prefixesInFile) !== undefined;
    if (stale?.isFromFile) this.#prefixesInFile = prefixes;
    else if (!isHeld || !hasNotes)
      try {
        this.#lastPolicies = await policiesOf(this.#client);
      } catch (error) {
        if (!hasNotes) throw error;
      }
    if (this.#lastPolicies !== undefined) return notesOf(this.#lastPolicies, prefixes);
    const isInFile = prefixes.every(prefix => this.#prefixesInFile?.includes(prefix));
    return { schemas, sensitive: isInFile ? sensitive : undefined };
  }
}

function notesOf(all: readonly ClusterPolicy[], prefixes: readonly string[]): PolicyNotes {
  const policies = all.filter(policy => prefixes.some(prefix => prefixesOverlap(prefix, policy.prefix)));
  return {
    schemas: policies.flatMap(({ prefix, schema, isStandard }) =>
      isStandard && schema !== undefined ? { prefix, schema } : [],
    ),
    sensitive: policies
      .map(({ prefix, sensitive = [], encrypt = [] }) => ({ prefix, sensitive: [...sensitive, ...encrypt] }))
      .filter(({ sensitive }) => sensitive.length > 0),
  };
}

export function hasSecretPatterns({ sensitive }: PolicyNotes): boolean | undefined {
  return sensitive && sensitive.length > 0;
}

/** Whether a value must be kept from other users. Without the patterns, any value may be sensitive. */
export function mayBeSensitive(
  { sensitive }: PolicyNotes,
  key: string,
  value: string | null | undefined,
): boolean {
  if (!value || isOutline(key, value)) return false;
  return sensitive === undefined || isSensitive(sensitive, key, value);
}
