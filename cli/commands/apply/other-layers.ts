import {
  type ChangedEnvironment,
  findNewlyBrokenChains,
  topOf,
} from '../../../client/config/environments.ts';
import type { Run } from '../../../client/tooling/apply/environments.ts';
import { describeFindings } from '../../../config/engine/findings.ts';
import type { Layer } from '../../manifest/manifest.ts';
import { type Problems, warn } from '../../manifest/problems.ts';
import { describeViolation } from '../../manifest/schema-checks.ts';
import { findNewViolations } from '../../review/environment-schemas.ts';
import type { ApplyInvocation } from './flags.ts';
import type { Objection } from './objections.ts';

/** The environments that have both a layer that the run writes, and one that it does not select. */
export async function readMixedEnvironments({
  layers,
  plans,
  policies,
  stored,
}: Run<Layer>): Promise<ChangedEnvironment[]> {
  const written = plans.flatMap(({ layer, writes }) => (writes.length > 0 ? layer.prefix : []));
  if (written.length === 0) return [];
  const selected = new Set(plans.flatMap(({ layer }) => (layer.removal ? [] : layer.prefix)));
  const candidates = [...policies, ...layers.map(({ policy }) => policy)].flatMap(({ prefix, partial }) =>
    partial ? prefix : [],
  );
  const chains = (await stored.readChains([...new Set(candidates)], 'after')).filter(
    chain =>
      chain.length > 1 &&
      chain.some(prefix => written.includes(prefix)) &&
      chain.some(prefix => !selected.has(prefix)),
  );
  const environments = await Promise.all(
    chains.map(async chain => {
      const layer = topOf(chain);
      const [old = []] = await stored.readChains([layer], 'before');
      const [before, after] = await Promise.all([
        stored.readStack(old, 'before'),
        stored.readStack(chain, 'after'),
      ]);
      return before && after ? { layer, before, after } : [];
    }),
  );
  return environments.flat();
}

/** Checks the schemas of layers outside the manifest. `checkUnselectedLayers` covers the layers of the manifest. */
export function checkForeignSchemas(
  { layers, policies }: Run<Layer>,
  environments: readonly ChangedEnvironment[],
  problems: Problems,
): void {
  for (const environment of environments) {
    const { layer: prefix, after } = environment;
    const schema = policies.find(policy => policy.prefix === prefix)?.schema;
    const base = layers.findLast(layer => after.some(other => other.prefix === layer.prefix));
    if (base === undefined || layers.some(layer => layer.prefix === prefix)) continue;
    for (const violation of findNewViolations({ ...environment, schema }))
      problems.add(
        base.location,
        `${prefix} inherits from this layer, and ${describeViolation(violation)}; change or prune that layer first`,
      );
  }
}

/** Objects if the run would break a chain of bases. With --dry-run or --overwrite, it only warns. */
export function reviewChains(
  { flags }: ApplyInvocation,
  environments: readonly ChangedEnvironment[],
): Objection[] {
  const reasons = describeFindings(findNewlyBrokenChains(environments), 'cli');
  if (!flags['dry-run'] && !flags.overwrite)
    return reasons.map(remedy => ({ override: 'overwrite', remedy, undoes: false }));
  for (const reason of reasons) warn(reason);
  return [];
}
