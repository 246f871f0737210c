/* The keys in which `apply` records what it last wrote to a layer, and what other writers read from them. */

import { baseKeyOf } from '../../config/document/base.ts';
import type { PlanPolicy } from '../../config/engine/plan.ts';
import { isObject, parseJson } from '../../src/wire/json.ts';
import type { ListedPolicy } from '../../src/wire/policy-ops.ts';
import type { ClientContext } from '../context/context.ts';
import { ignoring } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { Entry } from '../results.ts';

export const RECORD_PREFIX = '/.raftline-apply/';

/** 48 bits. The digests detect accidents, and a record must fit in one revision with the data. */
const DIGEST_CHARS = 8;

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

/**
 * The key that names the manifest and commit. It sorts between the record and the lock, so one range condition covers
 * all three.
 */
export function provenanceKeyOf(prefix: string): string {
  return `${recordKeyOf(prefix)}.from`;
}

/** The leased key that `apply` holds while it changes the layer's policy. */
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

/** Whether a policy's prefix may have a base, or be the base of another layer. */
export function mayBeLayer(policy: ListedPolicy): boolean {
  return mayBeApplied(policy) || policy.partial === true;
}

/** A record stores this digest in place of each path and value. */
export function digestOf(text: string): string {
  const hash = process.getBuiltinModule('node:crypto').createHash('sha256');
  return hash.update(text).digest('base64url').slice(0, DIGEST_CHARS);
}

/**
 * Adds what the records of `apply` say to the policies of their layers, as far as the user may read them. Only the layers
 * that may hold a key with one of these prefixes are looked up.
 */
export function withRecords<Policy extends ListedPolicy>(
  context: ClientContext,
  policies: readonly Policy[],
  prefixes: readonly string[],
  options: CallOptions = {},
): Promise<(Policy & PlanPolicy)[]> {
  // BAD_REQUEST means that the record's key would be too long, so `apply` cannot have written this prefix.
  const ignoreUnreadable = ignoring('DENIED', 'BAD_REQUEST');
  const get = (key: string) => context.request('get', { key }, options).catch(ignoreUnreadable);
  return Promise.all(
    policies.map(async policy => {
      const { prefix, recipients, partial } = policy;
      const overlaps = prefixes.some(other => other.startsWith(prefix) || prefix.startsWith(other));
      if (!mayBeApplied(policy) || !overlaps) return policy;
      // A record may be large, so this checks only that it exists. Its value is read only if the base key is missing.
      const [records, provenance, baseKey] = await Promise.all([
        context
          .request('range', { key: recordKeyOf(prefix), only: 'count' }, options)
          .catch(ignoreUnreadable),
        recipients === undefined ? get(provenanceKeyOf(prefix)) : undefined,
        partial ? get(baseKeyOf(prefix)) : undefined,
      ]);
      if (records?.count === 0) return { ...policy, isApplied: false };
      const forbidden = patternsIn(provenance?.value);
      const hasLostBase = baseKey?.value === null && recordsBase(await get(recordKeyOf(prefix)));
      // Only `apply` writes a base key.
      const isApplied = records !== undefined || typeof baseKey?.value === 'string' || undefined;
      return { ...policy, isApplied, forbidden, hasLostBase };
    }),
  );
}

/**
 * Whether the record lists a base among the layer's members. A record that another command has overwritten does not
 * count.
 */
function recordsBase(record: Pick<Entry, 'value' | 'version'> | undefined): boolean {
  const json = parseJson(record?.value ?? '');
  const { members, version } = (isObject(json) ? json : {}) as Record<string, unknown>;
  const base = digestOf(baseKeyOf(''));
  return (
    version === record?.version && Array.isArray(members) && members.some(member => member?.[0] === base)
  );
}

/** Clears `hasLostBase` for the layers whose base keys a change restores, perhaps only in a later batch. */
export function withRestoredBases<Policy extends PlanPolicy>(
  policies: readonly Policy[],
  baseKeys: ReadonlySet<string>,
): Policy[] {
  return policies.map(policy =>
    policy.hasLostBase && baseKeys.has(baseKeyOf(policy.prefix)) ? { ...policy, hasLostBase: false } : policy,
  );
}
