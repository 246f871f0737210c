import { hash } from 'node:crypto';
import type { Client, Policy } from '../../client/client.ts';
import type { PolicyChange } from '../../client/config/policies.ts';
import { reviewPatterns } from '../../client/tooling/policy/policy-change.ts';
import { checkSchemaText } from '../../config/schema/schema-text.ts';
import { runToCompletion } from '../../server/state/work.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { MAX_KEPT_VERSIONS } from '../../src/wire/limits.ts';
import { POLICY_SETTINGS } from '../../src/wire/policy-ops.ts';
import { formatCount } from '../program/output.ts';
import { describeDiscarded } from '../review/lost-protection.ts';
import { policiesOf } from '../review/policies.ts';
import type { PolicyEdit, PolicyReview, PolicyView } from './api.ts';
import { diffOf } from './diffs.ts';
import { describeViolations } from './masks.ts';
import { policyTextsOf } from './policy-texts.ts';
import { remarksOf } from './remarks.ts';
import { parsePatternField } from './request-fields.ts';
import { findRejectedKeys } from './schema-preview.ts';

const EDITED_SETTINGS = ['keepVersions', 'sensitive', 'schema'] as const;

/** The settings of a policy that the form has no field for, and so must leave as they are. */
function otherSettingsOf(policy: Policy | undefined): string[] {
  return POLICY_SETTINGS.filter(
    setting => policy?.[setting] !== undefined && !EDITED_SETTINGS.some(edited => edited === setting),
  );
}

function isBlank(edited: Policy): boolean {
  return EDITED_SETTINGS.every(setting => edited[setting] === undefined);
}

export function viewOf(policy: Policy): PolicyView {
  const { prefix, keepVersions, sensitive = [], schema, legacySchema = false, partial } = policy;
  const { encrypt = [], recipients = [], pinned = [] } = policy;
  return {
    prefix,
    keepVersions,
    sensitive,
    schema,
    partial,
    encrypt,
    recipients,
    pinned,
    hasLegacySchema: legacySchema,
    hasOtherSettings: otherSettingsOf(policy).length > 0,
    etag: etagOf(policy),
  };
}

export async function reviewPolicy(client: Client, edit: PolicyEdit): Promise<PolicyReview> {
  const { prefix } = edit;
  const { policies, stored, edited, changed, problems, notes, ignored } = await readEdit(client, edit);
  if (problems.length > 0) return { changes: [], warnings: [], rejections: problems };
  const [before, after] = [policyTextsOf(stored), policyTextsOf(edited)];
  const changes = changed.map(setting => ({
    setting,
    diff: diffOf({ before: before[setting] || null, after: after[setting] || null }, false),
  }));
  const others = policies.filter(policy => policy !== stored);
  const newPolicies = [...others, edited].sort((a, b) => byCodePoint(a.prefix, b.prefix));
  const discarded = describeDiscarded(prefix, policies, newPolicies);
  const isUpgraded = stored?.legacySchema && changed.includes('schema') && edited.schema !== undefined;
  const remaining = isBlank(edited) ? otherSettingsOf(stored) : [];
  const hasNewSchema = changed.includes('schema') && edited.schema !== undefined;
  const violations = hasNewSchema ? await findRejectedKeys(client, { ...stored, ...edited }, others) : [];
  const warnings = [
    violations.length > 0 &&
      `The schema rejects the current value of ${formatCount(violations.length, 'key')}, which stays until you write or remove it.`,
    ...(await describeViolations(client, violations)),
    ...notes,
    remaining.length > 0 &&
      `The policy keeps its other settings: ${remaining.join(', ')}. To remove them too, use raftline policy remove.`,
    discarded !== undefined && `If you save this, ${discarded}.`,
    isUpgraded && 'The schema was set by version 0.5.0. The new one has the standard meaning of JSON Schema.',
    ignored.length > 0 && `These keywords have no effect: ${ignored.join(', ')}.`,
  ];
  return { changes, warnings: warnings.filter(warning => typeof warning === 'string'), rejections: [] };
}

/**
 * Policy writes cannot be conditional, so `etag` is checked just before the write. Only the changed settings are sent:
 * an untouched legacy schema keeps its meaning, and a concurrent change of another setting is never undone.
 */
export async function savePolicy(client: Client, edit: PolicyEdit): Promise<{ rev: number }> {
  const { stored, edited, changed, problems } = await readEdit(client, edit);
  if (problems.length > 0) rejectRequest('BAD_REQUEST', problems.join('; '));
  if (isBlank(edited) && otherSettingsOf(stored).length === 0)
    return { rev: (await client.removePolicy(edit.prefix)).rev };
  const change: PolicyChange = Object.fromEntries(changed.map(setting => [setting, edited[setting] ?? null]));
  return { rev: (await client.setPolicy(edit.prefix, change)).rev };
}

/** Parses the fields of the form, and compares them with the stored policy. */
async function readEdit(client: Client, edit: PolicyEdit) {
  const { prefix } = edit;
  const policies = await policiesOf(client);
  const stored = policies.find(policy => policy.prefix === prefix);
  if (edit.etag !== (stored === undefined ? '' : etagOf(stored)))
    rejectRequest('CONFLICT', 'the policy has changed since it was read');
  const problems: string[] = [];
  const before = policyTextsOf(stored);

  const count = edit.keepVersions.trim();
  if (count !== '' && !(/^[1-9]\d*$/.test(count) && Number(count) <= MAX_KEPT_VERSIONS))
    problems.push(`The number of kept versions must be an integer from 1 to ${MAX_KEPT_VERSIONS}, or empty.`);

  // A stored pattern may contain a comma. In a line that the user added, commas separate patterns, as in the CLI.
  const sensitive = edit.sensitive
    .split('\n')
    .flatMap(line =>
      stored?.sensitive?.includes(line)
        ? line
        : parsePatternField('the list of sensitive keys', line, [prefix]),
    );
  const { refusals, warnings: notes } = await remarksOf(
    reviewPatterns(
      client,
      prefix,
      { sensitive },
      { isGiven: false, advice: 'use raftline policy set with --yes, or with none for an empty list' },
    ),
  );
  problems.push(...refusals);

  const hasSchema = edit.schema.trim() !== '';
  const isChecked = hasSchema && edit.schema !== before.schema;
  const report = isChecked ? runToCompletion(checkSchemaText(edit.schema)) : { problems: [], ignored: [] };
  problems.push(...report.problems.map(problem => `Schema: ${problem}`));

  const edited: Policy = {
    prefix,
    ...(count !== '' && { keepVersions: Number(count) }),
    ...(sensitive.length > 0 && { sensitive }),
    ...(hasSchema && problems.length === 0 && { schema: JSON.stringify(JSON.parse(edit.schema)) }),
  };
  const after = policyTextsOf(edited);
  const changed = EDITED_SETTINGS.filter(setting => before[setting] !== after[setting]);
  return { policies, stored, edited, changed, problems, notes, ignored: report.ignored };
}

function etagOf({ keepVersions, sensitive, schema }: Policy): string {
  return hash('sha256', JSON.stringify([keepVersions, sensitive, schema]), 'base64url');
}
