import type { RequestOf } from '../../src/wire/ops.ts';
import { compareStrings, startsWithBytes } from './keys.ts';
import { type Fields, Rejection } from './replies.ts';
import { allows } from './schemas.ts';

interface ModelPolicy {
  prefix: string;
  keepVersions?: number;
  sensitive?: readonly string[];
  schema?: string;
  partial?: true;
  keepLeased?: boolean;
  encrypt?: readonly string[];
  recipients?: readonly string[];
  pinned?: readonly string[];
  /** The schema was set at level 9 or later. */
  isStandard?: boolean;
}

const DEFAULT_PAGE_LIMIT = 1_000;

/** The policies of prefixes. */
export class Policies {
  readonly byPrefix = new Map<string, ModelPolicy>();
  hasStandardSchemas = false;
  hasEverEncrypted = false;
  /** The prefixes that have ever kept versions. */
  readonly keptPrefixes = new Set<string>();

  change(request: RequestOf<'set-policy'> | RequestOf<'remove-policy'>): void {
    const { prefix } = request;
    if (request.op === 'remove-policy') {
      if (!this.byPrefix.delete(prefix)) throw new Rejection('BAD_REQUEST');
      return;
    }
    const policy = { ...this.byPrefix.get(prefix), prefix };
    if (request.keepVersions !== undefined) policy.keepVersions = request.keepVersions;
    if (request.sensitive !== undefined) policy.sensitive = request.sensitive;
    if (request.schema !== undefined)
      Object.assign(policy, { schema: request.schema, isStandard: this.hasStandardSchemas });
    if (request.keepLeased !== undefined) policy.keepLeased = request.keepLeased;
    for (const name of ['encrypt', 'recipients', 'pinned'] as const)
      if (request[name] !== undefined) policy[name] = request[name];
    if (request.partial) policy.partial = true;
    else if (request.partial === false) delete policy.partial;
    for (const name of request.unset ?? []) delete policy[name];
    if (policy.encrypt !== undefined && policy.recipients === undefined) throw new Rejection('BAD_REQUEST');
    if (policy.keepVersions !== undefined) this.keptPrefixes.add(prefix);
    this.hasEverEncrypted ||= policy.encrypt !== undefined;
    this.byPrefix.set(prefix, policy);
  }

  /** The policies that keep versions of the keys with a prefix, longest prefix first. */
  keeping(prefix: string): ModelPolicy[] {
    return [...this.byPrefix.values()]
      .filter(policy => policy.keepVersions !== undefined && prefix.startsWith(policy.prefix))
      .sort((a, b) => b.prefix.length - a.prefix.length);
  }

  /** The `keepLeased` of the longest prefix of the key that has one. */
  keepsLeased(key: string): boolean {
    const [longest] = [...this.byPrefix.values()]
      .filter(policy => policy.keepLeased !== undefined && key.startsWith(policy.prefix))
      .sort((a, b) => b.prefix.length - a.prefix.length);
    return longest?.keepLeased === true;
  }

  /** Rejects a value that a schema does not allow. `isSum`: the value is the result of an `add`. */
  checkValue(key: string, value: string, isSum: boolean): void {
    for (const { prefix, schema, isStandard = false } of this.byPrefix.values()) {
      if (schema === undefined) continue;
      // No generated value is a JSON object, so the key `/app` is unrelated to the document of `/app/`.
      if (!key.startsWith(prefix)) continue;
      // A prefix without a final slash names the key that holds the whole document.
      if (isStandard && key === prefix && !prefix.endsWith('/')) throw new Rejection('BAD_REQUEST', { key });
      const hasSeparator = !prefix.endsWith('/') && key[prefix.length] === '/';
      const path = key.slice(prefix.length + (hasSeparator ? 1 : 0));
      if (!allows(JSON.parse(schema), path, { value, isSum, isStandard }))
        throw new Rejection('BAD_REQUEST', { key });
    }
  }

  /** `readable`: the prefixes that the user may read. */
  list(request: RequestOf<'policies'>, readable: readonly string[]): Fields {
    const { prefix: requested = '', after, limit = DEFAULT_PAGE_LIMIT } = request;
    const policies = [...this.byPrefix.values()]
      .filter(({ prefix }) => readable.some(granted => haveCommonKey([granted, requested, prefix])))
      .filter(({ prefix }) => after === undefined || compareStrings(prefix, after) > 0)
      .sort((a, b) => compareStrings(a.prefix, b.prefix));
    return {
      policies: policies.slice(0, limit).map(({ isStandard, schema, ...policy }) => {
        if (schema === undefined) return policy;
        const listed = request.omitSchemas ? { ...policy, hasSchema: true } : { ...policy, schema };
        return this.hasStandardSchemas && !isStandard ? { ...listed, legacySchema: true } : listed;
      }),
      next: policies.length > limit ? policies[limit - 1]?.prefix : null,
    };
  }
}

function haveCommonKey(prefixes: readonly string[]): boolean {
  return prefixes.some(longest => prefixes.every(prefix => startsWithBytes(longest, prefix)));
}
