/* What the policies say about the keys of a rendering: their types, and which of them are sensitive. */
import type { Client } from '../../../client/client.ts';
import type { ReaderNotes } from '../../../client/views/cache-file.ts';
import type { View } from '../../../client/views/view.ts';
import { isSensitive } from '../../../config/document/sensitive.ts';
import { isOutline } from '../../../config/engine/read.ts';
import { prefixesOverlap } from '../../../src/wire/binary-key.ts';
import { policiesOf } from '../../review/policies.ts';

/** A member is undefined if another reader has written the cache file. */
export type PolicyNotes = Pick<ReaderNotes, 'schemas' | 'sensitive'>;

/** Neither an outage nor an empty cluster may change a type or the mode of a file, so the last policies are used then. */
export class RenderPolicies {
  readonly #client: Client;
  readonly #view: View;
  #lastNotes: PolicyNotes | undefined;

  constructor(client: Client, view: View) {
    this.#client = client;
    this.#view = view;
  }

  /** The policies that concern these keys and prefixes. */
  async read(prefixes: readonly string[]): Promise<PolicyNotes> {
    const { stale, isHeld, notesFromFile: { schemas, sensitive } = {} } = this.#view;
    if (isHeld && this.#lastNotes !== undefined) return this.#lastNotes;
    try {
      this.#lastNotes = stale?.isFromFile ? { schemas, sensitive } : await this.#fetch(prefixes);
    } catch (error) {
      if (this.#lastNotes === undefined) throw error;
    }
    return this.#lastNotes;
  }

  async #fetch(prefixes: readonly string[]): Promise<PolicyNotes> {
    const policies = (await policiesOf(this.#client)).filter(policy =>
      prefixes.some(prefix => prefixesOverlap(prefix, policy.prefix)),
    );
    return {
      schemas: policies.flatMap(({ prefix, schema, isStandard }) =>
        isStandard && schema !== undefined ? { prefix, schema } : [],
      ),
      sensitive: policies
        .map(({ prefix, sensitive = [], encrypt = [] }) => ({
          prefix,
          sensitive: [...sensitive, ...encrypt],
        }))
        .filter(({ sensitive }) => sensitive.length > 0),
    };
  }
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
