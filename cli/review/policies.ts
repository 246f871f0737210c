import type { Client } from '../../client/client.ts';
import type { Policy } from '../../client/config/policies.ts';
import { ignoreUnsupported } from '../../client/errors.ts';
import { readSharedPatterns } from '../../client/tooling/read/environment.ts';
import { readPolicies } from '../../client/tooling/read/reader.ts';
import { rootKeyOf } from '../../config/document/paths.ts';
import { isInDocument } from '../../config/schema/document-validation.ts';
import { type SchemaPolicy, withEncryption } from '../../config/schema/policy-schemas.ts';

/** A policy as the validator takes it. The validator caches schemas by object identity, so reuse these objects. */
export type ClusterPolicy = Policy & SchemaPolicy;

export async function policiesOf(client: Client): Promise<ClusterPolicy[]> {
  return toClusterPolicies((await client.policies().catch(ignoreUnsupported)) ?? []);
}

/**
 * The policies that decide the masks and types of the keys with these prefixes. They are not enough to validate a
 * write, since a schema may cover keys outside the prefixes.
 */
export async function readingPoliciesOf(
  client: Client,
  prefixes: readonly string[],
): Promise<ClusterPolicy[]> {
  const lists = await Promise.all(
    [...new Set(prefixes)].map(prefix => readPolicies(client, rootKeyOf(prefix)).catch(ignoreUnsupported)),
  );
  return toClusterPolicies(lists.flatMap(list => list ?? []));
}

/** `readingPoliciesOf`, plus the secret patterns from the other layers of each chain. Use these for masking. */
export async function maskingPoliciesOf(
  client: Client,
  prefixes: readonly string[],
): Promise<ClusterPolicy[]> {
  const near = readingPoliciesOf(client, prefixes);
  return (await Promise.all([near, readSharedPatterns(client, prefixes, near)])).flat();
}

/** The policies that validate a write of one key: those of the outermost document with a schema that has the key. */
export async function validatingPoliciesOf(client: Client, key: string): Promise<ClusterPolicy[]> {
  const near = await readingPoliciesOf(client, [key]);
  const outermost = near.find(policy => policy.schema !== undefined && isInDocument(policy, key));
  return outermost === undefined ? near : readingPoliciesOf(client, [outermost.prefix]);
}

export function toClusterPolicies(listed: readonly Policy[]): ClusterPolicy[] {
  return listed.map(policy =>
    policy.schema === undefined
      ? policy
      : { ...withEncryption(policy, listed), isStandard: !policy.legacySchema },
  );
}
