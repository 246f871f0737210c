/* Where `apply` keeps the record of a layer, and what the other writers need to know from it. */
import type { PlanPolicy } from '../../config/engine/plan.ts';
import { isObject, parseJson } from '../../src/wire/json.ts';
import type { ListedPolicy } from '../../src/wire/policy-ops.ts';
import type { ClientContext } from '../context/context.ts';
import { ignoring } from '../errors.ts';
import type { CallOptions } from '../options.ts';

export const RECORD_PREFIX = '/.raftline-apply/';

/** Records are arranged like their layers, so that a role can cover those of one team or environment. */
export function recordDirectoryOf(prefix: string): string {
  return RECORD_PREFIX + (prefix.startsWith('/') ? prefix.slice(1) : `./${prefix}`);
}

export function recordKeyOf(prefix: string): string {
  return `${recordDirectoryOf(prefix)}record`;
}

/** The inverse of `recordKeyOf`. Undefined for any other key under `RECORD_PREFIX`. */
export function prefixOfRecord(key: string): string | undefined {
  const path = /^(.+\/)record$/s.exec(key.slice(RECORD_PREFIX.length))?.[1];
  return path && (path.startsWith('./') ? path.slice('./'.length) : `/${path}`);
}

/** It sorts between the record and the lock, so one condition covers all three. */
export function provenanceKeyOf(prefix: string): string {
  return `${recordKeyOf(prefix)}.from`;
}

/** Exists, with a lease, while a run changes policies. */
export function lockKeyOf(prefix: string): string {
  return `${recordKeyOf(prefix)}.lock`;
}

/** The patterns of `encrypt` in the text of a provenance. Undefined if they are missing or malformed. */
export function patternsIn(provenance: string | null | undefined): string[] | undefined {
  const json = parseJson(provenance ?? '');
  const patterns = isObject(json) && 'encrypt' in json ? json.encrypt : undefined;
  return Array.isArray(patterns) && patterns.every(text => typeof text === 'string') ? patterns : undefined;
}

/** `apply` gives each layer a policy that keeps versions. */
export function mayBeApplied({ keepVersions }: ListedPolicy): boolean {
  return keepVersions !== undefined;
}

/**
 * Adds `forbidden` to the policies of the layers without recipients, as far as the user may read their records. Only the
 * layers that may hold a key with one of these prefixes are looked up.
 */
export function withForbiddenSecrets<Policy extends ListedPolicy>(
  context: ClientContext,
  policies: readonly Policy[],
  prefixes: readonly string[],
  options: CallOptions = {},
): Promise<(Policy & PlanPolicy)[]> {
  return Promise.all(
    policies.map(async policy => {
      const { prefix, recipients } = policy;
      const overlaps = prefixes.some(other => other.startsWith(prefix) || prefix.startsWith(other));
      if (recipients !== undefined || !mayBeApplied(policy) || !overlaps) return policy;
      // The key of the record may be too long, and then no run has applied this prefix.
      const provenance = await context
        .request('get', { key: provenanceKeyOf(prefix) }, options)
        .catch(ignoring('DENIED', 'BAD_REQUEST'));
      const forbidden = patternsIn(provenance?.value);
      return forbidden === undefined ? policy : { ...policy, forbidden };
    }),
  );
}
