import type { ListedPolicy } from '../../src/wire/policy-ops.ts';
import type { FieldsOf } from '../../src/wire/request-fields.ts';
import type { ClientContext } from '../context/context.ts';
import { ignoreUnsupported } from '../errors.ts';
import { commonPrefixOf, shortenToValid } from '../keys/prefixes.ts';
import type { CallOptions } from '../options.ts';
import type { EncryptedPrefixes } from './encrypted-prefixes.ts';

/** Reads the policies of given keys, and few others, so that the cost of a write does not grow with the cluster. */
export class PolicyLoader {
  readonly #context: Pick<ClientContext, 'request'>;
  readonly #prefixes: EncryptedPrefixes;

  constructor(context: Pick<ClientContext, 'request'>, prefixes: EncryptedPrefixes) {
    this.#context = context;
    this.#prefixes = prefixes;
  }

  /** A policy in the result may have `hasSchema` instead of its schema. */
  withoutSchemas(keys: readonly string[], options: CallOptions): Promise<ListedPolicy[]> {
    return this.#load(keys, { omitSchemas: true }, options);
  }

  withSchemas(keys: readonly string[], options: CallOptions): Promise<ListedPolicy[]> {
    return this.#load(keys, {}, options);
  }

  /** Sends one request for the keys of each encrypting prefix. */
  async #load(
    keys: readonly string[],
    fields: FieldsOf<'policies'>,
    options: CallOptions,
  ): Promise<ListedPolicy[]> {
    const commonPrefixes = new Map<string | undefined, string>();
    for (const key of keys) {
      const group = this.#prefixes.prefixOf(key);
      commonPrefixes.set(group, commonPrefixOf(commonPrefixes.get(group) ?? key, key));
    }
    const lists = await Promise.all(
      [...commonPrefixes.values()].map(prefix =>
        this.#list({ ...fields, prefix: shortenToValid(prefix) }, options),
      ),
    );
    return distinctPolicies(lists.flat());
  }

  async #list(fields: FieldsOf<'policies'>, options: CallOptions): Promise<ListedPolicy[]> {
    const policies: ListedPolicy[] = [];
    let after: string | undefined;
    do {
      const page = await this.#context
        .request('policies', { ...fields, after }, options)
        .catch(ignoreUnsupported);
      this.#prefixes.confirmRevision(page?.rev ?? 0);
      policies.push(...(page?.policies ?? []));
      after = page?.next ?? undefined;
    } while (after !== undefined);
    return policies;
  }
}

/** Keeps the last policy of each prefix. */
export function distinctPolicies(policies: readonly ListedPolicy[]): ListedPolicy[] {
  return [...new Map(policies.map(policy => [policy.prefix, policy])).values()];
}
