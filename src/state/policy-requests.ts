import { MAX_PAGE_BYTES } from '../kv/list.ts';
import { hasPrefix } from '../wire/binary-key.ts';
import { jsonBytesOf } from '../wire/json.ts';
import { byCodePoint } from '../wire/key-order.ts';
import { LIMITS } from '../wire/limits.ts';
import type { RequestOf } from '../wire/ops.ts';
import { POLICY_SETTINGS } from '../wire/policy-ops.ts';
import { type ApplyResult, rejection } from '../wire/rejection.ts';
import type { Outcome } from '../wire/reply.ts';
import { clusterFull } from './access.ts';
import type { Policy, PolicyRequest } from './policies.ts';
import type { Store } from './store.ts';

const MAX_POLICIES = 1_000;

/** Like a permission change, a policy change gets its own revision and a record in the audit log. */
export function changePolicy(store: Store, request: PolicyRequest): ApplyResult {
  const { prefix } = request;
  const existing = store.policies.get(prefix);
  const policy = request.op === 'set-policy' ? mergeSettings(existing, request) : undefined;
  if (existing === undefined) {
    if (policy === undefined)
      return rejection('BAD_REQUEST', 'unknownPolicy', { prefix }, { field: 'prefix' });
    if (store.policies.size >= MAX_POLICIES) return clusterFull('policies', MAX_POLICIES);
  }
  store.policies = store.policies.with(prefix, policy);
  const rev = store.commit();
  store.accessLog = store.accessLog.withAccessChange(request, rev, store.attribution);
  return { ok: true, rev };
}

function mergeSettings(existing: Policy | undefined, request: RequestOf<'set-policy'>): Policy {
  const settings = POLICY_SETTINGS.filter(name => !request.unset?.includes(name))
    .map(name => [name, request[name] ?? existing?.[name]])
    .filter(([, setting]) => setting !== undefined);
  return { prefix: request.prefix, ...Object.fromEntries(settings) };
}

/** A page of the policies that apply to some key that has the requested prefix, and that the user may read. */
export function listPolicies(store: Store, query: RequestOf<'policies'>, login: number | undefined): Outcome {
  const { prefix = '', after, limit = LIMITS.listDefault } = query;
  const permissions = store.access.isOn ? store.access.permissionsOf(login) : undefined;
  const readable = permissions?.all === false ? [...permissions.read, ...permissions.write] : [''];
  const visible = readable.filter(granted => overlap(granted, prefix));
  const policies: Policy[] = [];
  let bytesLeft = MAX_PAGE_BYTES;
  for (const policy of store.policies.all()) {
    if (after !== undefined && byCodePoint(policy.prefix, after) <= 0) continue;
    if (!overlap(policy.prefix, prefix) || !visible.some(granted => overlap(granted, policy.prefix)))
      continue;
    bytesLeft -= jsonBytesOf(policy) + 1;
    const last = policies.at(-1);
    if (last !== undefined && (policies.length === limit || bytesLeft < 0))
      return { ok: true, rev: store.rev, policies, next: last.prefix };
    policies.push(policy);
  }
  return { ok: true, rev: store.rev, policies, next: null };
}

/** Whether some key has both prefixes. */
function overlap(a: string, b: string): boolean {
  return hasPrefix(a, b) || hasPrefix(b, a);
}
