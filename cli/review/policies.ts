import type { Client } from '../../client/client.ts';
import type { Policy } from '../../client/config/policies.ts';
import { ignoreUnsupported } from '../../client/errors.ts';
import { type SchemaPolicy, withEncryption } from '../../src/schema/policy-schemas.ts';

/** A policy as the validator takes it. The validator caches schemas by object identity, so reuse these objects. */
export type ClusterPolicy = Policy & SchemaPolicy;

export async function policiesOf(client: Client): Promise<ClusterPolicy[]> {
  return toClusterPolicies((await client.policies().catch(ignoreUnsupported)) ?? []);
}

export function toClusterPolicies(listed: readonly Policy[]): ClusterPolicy[] {
  return listed.map(policy =>
    policy.schema === undefined
      ? policy
      : { ...withEncryption(policy, listed), isStandard: !policy.legacySchema },
  );
}
