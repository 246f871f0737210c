import type { Client } from '../../client/client.ts';
import type { Policy } from '../../client/config/policies.ts';
import { ignoreUnsupported } from '../../client/errors.ts';
import { type SchemaPolicy, withEncryption } from '../../src/schema/policy-schemas.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import { hasFeatureLevel } from '../program/feature-level.ts';

/** A policy as the validator takes it. The validator caches schemas by object identity, so reuse these objects. */
export type ClusterPolicy = Policy & SchemaPolicy;

export async function policiesOf(client: Client): Promise<ClusterPolicy[]> {
  return toClusterPolicies(client, (await client.policies().catch(ignoreUnsupported)) ?? []);
}

export async function toClusterPolicies(client: Client, listed: readonly Policy[]): Promise<ClusterPolicy[]> {
  const policies = listed.map(policy =>
    policy.schema === undefined ? policy : withEncryption(policy, listed),
  );
  const mayBeStandard = ({ schema, legacySchema }: Policy) => schema !== undefined && !legacySchema;
  // A node of version 0.5.0 has only legacy schemas, but does not mark them with `legacySchema`.
  if (!policies.some(mayBeStandard) || !(await hasFeatureLevel(client, FEATURE_LEVEL.standardSchemas)))
    return policies;
  return policies.map(policy => ({ ...policy, isStandard: mayBeStandard(policy) }));
}
