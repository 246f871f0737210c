/* The warnings of `policy set` about recipients, with the remedies of a manifest. */
import type { LayerPlan } from '../../../client/tooling/apply/plan-layers.ts';
import { reviewRecipients } from '../../../config/engine/secrets.ts';
import type { ListedPolicy } from '../../../src/wire/policy-ops.ts';

export function describeRecipientChanges(
  plans: readonly LayerPlan[],
  before: readonly ListedPolicy[],
): string[] {
  const changed = plans
    .filter(({ changes }) => changes.settings.some(({ path }) => path === 'recipients'))
    .map(({ layer }) => layer);
  const unchanged = before.filter(old => changed.every(({ prefix }) => prefix !== old.prefix));
  const after = [...unchanged, ...changed.map(({ policy }) => policy)];
  const findings = changed.flatMap(({ prefix, removal }) =>
    removal ? [] : reviewRecipients(prefix, before, after),
  );
  const prefixesWith = (code: (typeof findings)[number]['code']): string =>
    [...new Set(findings.flatMap(finding => (finding.code === code ? finding.keys : [])))].join(', ');
  const dropped = prefixesWith('dropped-recipients');
  const elsewhere = prefixesWith('recipient-elsewhere');
  const mixed = prefixesWith('mixed-recipients');
  return [
    dropped &&
      `a recipient is dropped from ${dropped}, so readers need the key of a current one; the dropped key still reads the old tokens and versions, so change the secrets to lock it out`,
    elsewhere &&
      `a dropped recipient can still read new secrets in ${elsewhere}; to lock it out, replace it there too`,
    mixed &&
      `the secrets of ${mixed} have both post-quantum and classic recipients, so they are not safe from a quantum computer; use recipients of one kind`,
  ].filter(Boolean);
}
