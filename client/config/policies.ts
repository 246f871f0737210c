import { rejectField } from '../../src/wire/fields.ts';
import { type ListedPolicy, POLICY_SETTINGS, type Violation } from '../../src/wire/policy-ops.ts';
import { recipientProblem } from '../../src/wire/recipients.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import type { Success } from '../../src/wire/reply.ts';
import type { ClientContext } from '../context/context.ts';
import { shortenToValid } from '../keys/prefixes.ts';
import type { CallOptions } from '../options.ts';

/** The settings to change in a policy. An omitted setting stays unchanged, and null or an empty list removes it. */
export interface PolicyChange {
  /** How many versions and deletions of each key to keep, from 1 to 1,000. */
  readonly keepVersions?: number | null | undefined;
  /** Whether `keepVersions` also keeps the changes of keys that have a lease. */
  readonly keepLeased?: boolean | null | undefined;
  /** Globs, relative to the prefix, for the keys whose values tools should mask. This is not encryption. */
  readonly sensitive?: readonly string[] | null | undefined;
  /** A JSON Schema, or its text, for the document that the keys below the prefix form. */
  readonly schema?: object | string | null | undefined;
  /**
   * Whether the prefix is a layer that others complete. The schema of this policy then does not ask for keys that the
   * prefix lacks.
   */
  readonly partial?: boolean | null | undefined;
  /**
   * Globs like `sensitive`, for the keys and JSON members whose values must be encrypted. The policy must also have
   * `recipients`.
   */
  readonly encrypt?: readonly string[] | null | undefined;
  /** The age public keys (`age1…`) for which values are encrypted. */
  readonly recipients?: readonly string[] | null | undefined;
  /** Globs, relative to the prefix, for the keys that a promotion never overwrites. */
  readonly pinned?: readonly string[] | null | undefined;
}

export interface SetPolicyReply extends Success {
  /** The stored keys that violate a new `schema` or `encrypt`, or a schema that is no longer `partial`. */
  readonly violations?: readonly Violation[];
}

export interface Policy extends ListedPolicy {
  /** In the namespace `/app/db/`, the policy of `/app/` has the `prefix` `/` and the `base` `db/`. */
  readonly base?: string;
}

type NewSettings = { [Name in keyof PolicyChange]: NonNullable<PolicyChange[Name]> };

/** Separates the settings that a change sets from those that it removes, with null or an empty list. */
function splitRemovals(change: PolicyChange): { settings: NewSettings; unset: (keyof PolicyChange)[] } {
  const settings = { ...change };
  const isRemoval = (setting: unknown) =>
    setting === null || (Array.isArray(setting) && setting.length === 0);
  const unset = POLICY_SETTINGS.filter(name => isRemoval(settings[name]));
  for (const name of unset) delete settings[name];
  return { settings: settings as NewSettings, unset };
}

export async function setPolicy(
  context: ClientContext,
  prefix: string,
  change: PolicyChange,
  options?: CallOptions,
): Promise<SetPolicyReply> {
  const reply = await sendPolicy(context, prefix, change, options);
  const { schema, encrypt } = splitRemovals(change).settings;
  if (schema === undefined && encrypt === undefined) {
    // A prefix that is no longer partial may lack required keys.
    const isNowComplete = change.partial === false || change.partial === null;
    return isNowComplete ? { ...reply, violations: await validate(context, prefix, options) } : reply;
  }
  const { violations: _, next, ...rest } = reply;
  return { ...rest, violations: await collectViolations(context, prefix, reply, options) };
}

/** Changes a policy with one request, for a caller that does not need the violations of the stored keys. */
export async function sendPolicy(
  context: ClientContext,
  prefix: string,
  change: PolicyChange,
  options?: CallOptions,
): Promise<ReplyOf<'set-policy'>> {
  // The node checks this too, but a secret key must not leave this process.
  for (const [index, recipient] of [change.recipients ?? []].flat().entries()) {
    const problem = recipientProblem(recipient);
    const field = `recipients[${index}]`;
    if (problem !== undefined) rejectField(field, `"${field}" ${problem}`);
  }
  const { settings, unset } = splitRemovals(change);
  const fields = { ...settings, prefix: context.absoluteKey(prefix) };
  // Send the schema as text, so that the nesting limit of a request does not apply to it.
  if (typeof fields.schema === 'object') fields.schema = JSON.stringify(fields.schema);
  return context.request('set-policy', unset.length === 0 ? fields : { ...fields, unset }, options);
}

/** The violations of one value, which is not written, or of all stored keys with a prefix. */
export async function validate(
  context: ClientContext,
  target: string | { readonly key: string; readonly value: string },
  options?: CallOptions,
): Promise<Violation[]> {
  const fields =
    typeof target === 'string'
      ? { prefix: context.absoluteKey(target) }
      : { key: context.absoluteKey(target.key), value: target.value };
  const firstPage = await context.request('validate', fields, options);
  return collectViolations(context, typeof target === 'string' ? target : '', firstPage, options);
}

async function collectViolations(
  context: ClientContext,
  prefix: string,
  firstPage: ReplyOf<'set-policy'>,
  options?: CallOptions,
): Promise<Violation[]> {
  const violations = [...(firstPage.violations ?? [])];
  for (let after = firstPage.next ?? null; after !== null;) {
    const fields = { prefix: context.absoluteKey(prefix), after };
    const page = await context.request('validate', fields, options);
    violations.push(...page.violations);
    after = page.next;
  }
  const namespace = context.absoluteKey('');
  if (namespace === '') return violations;
  return violations.map(({ key, prefix, ...rest }) => ({
    key: `/${key.slice(namespace.length)}`,
    prefix: relativeTo(namespace, { prefix }).prefix,
    ...rest,
  }));
}

/** With a `scope`, it may leave out the policies whose prefix neither begins it nor begins with it. */
export async function listPolicies(
  context: ClientContext,
  options?: CallOptions,
  scope = '',
): Promise<Policy[]> {
  const namespace = context.absoluteKey('');
  const prefix = namespace || shortenToValid(scope);
  const policies: Policy[] = [];
  let after: string | undefined;
  do {
    const page = await context.request('policies', { prefix, after }, options);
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
