import { POLICY_SETTINGS, type PolicySettings } from '../../src/wire/policy-ops.ts';
import type { Success } from '../../src/wire/reply.ts';
import type { CallOptions } from '../options.ts';
import type { ClientContext } from './context.ts';

/** The settings to change in a policy. An omitted setting stays unchanged, and null or an empty list removes it. */
export interface PolicyChange {
  /** How many versions and deletions of each key to keep, from 1 to 1,000. */
  readonly keepVersions?: number | null;
  /** Globs, relative to the prefix, for the keys whose values tools should mask. This is not encryption. */
  readonly sensitive?: readonly string[] | null;
}

/** The policy of a prefix, as `client.policies` lists it. */
export interface Policy extends PolicySettings {
  readonly prefix: string;
  /**
   * Set only in a namespace, for a policy whose prefix encloses the namespace. `prefix` is then `/`, and `base` is the
   * path from the policy's own prefix to the namespace: the globs apply to `base` followed by the rest of the key.
   */
  readonly base?: string;
}

export interface PoliciesReply extends Success {
  readonly policies: readonly Policy[];
  /** The value of `after` for the next page, or null after the last one. */
  readonly next: string | null;
}

export function setPolicy(
  context: ClientContext,
  prefix: string,
  change: PolicyChange,
  options?: CallOptions,
): Promise<Success> {
  const fields: Record<string, unknown> = { ...change, prefix: context.absoluteKey(prefix) };
  const isRemoval = (setting: unknown) =>
    setting === null || (Array.isArray(setting) && setting.length === 0);
  const unset = POLICY_SETTINGS.filter(name => isRemoval(fields[name]));
  for (const name of unset) fields[name] = undefined;
  return context.request('set-policy', unset.length === 0 ? fields : { ...fields, unset }, options);
}

export async function listPolicies(context: ClientContext, options?: CallOptions): Promise<Policy[]> {
  const namespace = context.absoluteKey('');
  const policies: Policy[] = [];
  let after: string | undefined;
  do {
    const page = (await context.request('policies', { prefix: namespace, after }, options)) as PoliciesReply;
    policies.push(...page.policies);
    after = page.next ?? undefined;
  } while (after !== undefined);
  return namespace === '' ? policies : policies.map(policy => relativeTo(namespace, policy));
}

function relativeTo(namespace: string, policy: Policy): Policy {
  const { prefix } = policy;
  return prefix.startsWith(namespace)
    ? { ...policy, prefix: `/${prefix.slice(namespace.length)}` }
    : { ...policy, prefix: '/', base: namespace.slice(prefix.length) };
}
