import { useState } from 'preact/hooks';
import { escapeInvisible, truncateText } from '../../../src/wire/text.ts';
import type { PolicyEdit, PolicyTexts, PolicyView } from '../api.ts';
import { policyTextsOf } from '../policy-texts.ts';
import { isCovered, useConsole } from './context.ts';
import { useQuery } from './hooks.ts';
import { useDraft } from './kept-state.ts';
import { useFullReload } from './live-keys.ts';
import { ErrorNotice, formatCount, Notice, PrefixName, Remarks } from './parts.tsx';
import { PolicyDialog, SETTING_LABELS } from './policy-dialog.tsx';
import { linkTo } from './routes.ts';
import { ValueField } from './value-field.tsx';

/** The length of a classic recipient. A post-quantum one is shortened. */
const MAX_RECIPIENT_CHARS = 62;
const SETTINGS = Object.keys(SETTING_LABELS) as (keyof PolicyTexts)[];

/** The policy of exactly this prefix, and links to those above and below it. */
export function PolicyTab({ prefix }: { prefix: string }) {
  const { policies, readable, canSetPolicies } = useConsole().session;
  const own = policies.find(policy => policy.prefix === prefix);
  const related = policies.filter(
    policy => prefix.startsWith(policy.prefix) || policy.prefix.startsWith(prefix),
  );
  const others = related.filter(policy => policy !== own);
  const isValidated = isCovered(readable, prefix) && related.some(({ schema }) => schema !== undefined);
  return (
    <>
      {isValidated && <Violations prefix={prefix} />}
      {own === undefined && !canSetPolicies ? (
        <p class="placeholder">This prefix has no policy of its own.</p>
      ) : (
        <PolicyForm prefix={prefix} policy={own} />
      )}
      {others.length > 0 && <h2>Policies above and below this prefix</h2>}
      <PolicyList policies={others} />
    </>
  );
}

export function PolicyList({ policies }: { policies: readonly PolicyView[] }) {
  if (policies.length === 0) return null;
  return (
    <ul class="policies">
      {policies.map(policy => (
        <li key={policy.prefix}>
          <a href={linkTo({ path: policy.prefix, isPrefix: true }, 'policy')}>
            Policy of <PrefixName prefix={policy.prefix} />
          </a>
          : {summarise(policy)}
        </li>
      ))}
    </ul>
  );
}

function summarise({ keepVersions, schema, sensitive, encrypt, pinned }: PolicyView): string {
  const rules = [
    keepVersions !== undefined && `keeps ${formatCount(keepVersions, 'version')}`,
    schema !== undefined && 'validates values',
    sensitive.length > 0 && 'masks sensitive values',
    encrypt.length > 0 && 'encrypts values',
    pinned.length > 0 && 'pins keys',
  ];
  return rules.filter(Boolean).join(', ') || 'no rules';
}

function Violations({ prefix }: { prefix: string }) {
  const { data, error, reload } = useQuery('violations', { prefix });
  useFullReload(reload);
  const heading = 'Stored keys violate a schema. They stay until you write or remove them.';
  return (
    <>
      <ErrorNotice error={error} />
      <Remarks tone="warning" heading={heading} remarks={data?.violations ?? []} />
    </>
  );
}

const COMMAND_LINE_SETTINGS = [
  {
    name: 'encrypt',
    label: 'Encrypted keys',
    flag: '--encrypt',
    about: 'Clients encrypt their values, and nodes reject plain text.',
  },
  {
    name: 'recipients',
    label: 'Recipients',
    flag: '--recipient',
    about: 'The public keys for which values are encrypted.',
  },
  { name: 'pinned', label: 'Pinned keys', flag: '--pinned', about: 'A promotion never overwrites them.' },
] as const;

/** The lists that the form shows, but cannot change. */
function CommandLineSettings({ policy }: { policy: PolicyView }) {
  return (
    <>
      {COMMAND_LINE_SETTINGS.filter(({ name }) => policy[name].length > 0).map(
        ({ name, label, flag, about }) => (
          <section key={name} class="field" aria-label={label}>
            {label}
            <ul class="patterns">
              {policy[name].map(item => (
                <li key={item}>
                  <code>
                    {escapeInvisible(name === 'recipients' ? truncateText(item, MAX_RECIPIENT_CHARS) : item)}
                  </code>
                </li>
              ))}
            </ul>
            <small>
              {about} Change the list with <code>raftline policy set {flag}</code>.
            </small>
          </section>
        ),
      )}
    </>
  );
}

/** Shows the stored policy until the user types. `original` separates the user's edits from concurrent ones. */
function PolicyForm({ prefix, policy }: { prefix: string; policy: PolicyView | undefined }) {
  const isReadOnly = !useConsole().session.canSetPolicies;
  const { draft, setDraft, clearSubmitted } = useDraft<{ original: PolicyTexts; edit: PolicyEdit }>(
    `policy ${prefix}`,
  );
  const [reviewed, setReviewed] = useState<PolicyEdit>();
  const storedTexts = policyTextsOf(policy);
  const stored = { prefix, etag: policy?.etag ?? '', ...storedTexts };
  const { original, edit } = draft ?? { original: storedTexts, edit: stored };
  const hasConflict = edit.etag !== stored.etag;
  const canSave = draft !== undefined && !hasConflict;
  const update = (next: PolicyEdit, base = original) =>
    setDraft(SETTINGS.every(name => next[name] === base[name]) ? undefined : { original: base, edit: next });
  const keepChanges = () => {
    const changed = SETTINGS.filter(name => edit[name] !== original[name]);
    update({ ...stored, ...Object.fromEntries(changed.map(name => [name, edit[name]])) }, storedTexts);
  };
  const review = () => canSave && setReviewed(edit);
  return (
    <>
      {(isReadOnly || policy === undefined || policy.hasLegacySchema || policy.partial) && (
        <ul class="facts">
          {policy === undefined && <li>This prefix has no policy of its own yet.</li>}
          {policy?.hasLegacySchema && (
            <li>The schema keeps the meaning that it had in version 0.5.0 until you change it.</li>
          )}
          {policy?.partial && (
            <li>This prefix is a partial document, so it need not have the required keys.</li>
          )}
          {isReadOnly && <li class="tag">Read-only</li>}
        </ul>
      )}
      {hasConflict && reviewed === undefined && (
        <Notice tone="warning">
          <p>
            <strong>This policy was changed while you were editing it.</strong> Your changes have not been
            saved.
          </p>
          <button type="button" onClick={keepChanges}>
            Keep my changes
          </button>
        </Notice>
      )}
      <label class="field">
        {SETTING_LABELS.keepVersions}
        <input
          class="number"
          inputMode="numeric"
          placeholder="none"
          readOnly={isReadOnly}
          value={edit.keepVersions}
          onInput={event => update({ ...edit, keepVersions: event.currentTarget.value })}
        />
        <small>How many versions of each key stay available for rollback, however busy the cluster is.</small>
      </label>
      <label class="field">
        {SETTING_LABELS.sensitive}
        <textarea
          rows={3}
          spellcheck={false}
          autocapitalize="off"
          placeholder="none"
          readOnly={isReadOnly}
          value={edit.sensitive}
          onInput={event => update({ ...edit, sensitive: event.currentTarget.value })}
        />
        <small>
          One pattern on each line, relative to the prefix, such as db/password or tls/*. Their values are
          masked, not encrypted.
        </small>
      </label>
      {policy !== undefined && <CommandLineSettings policy={policy} />}
      <div class="field schema">
        {SETTING_LABELS.schema}
        <ValueField
          path="schema.json"
          label={SETTING_LABELS.schema}
          status="JSON Schema"
          value={edit.schema}
          isReadOnly={isReadOnly}
          onChange={schema => update({ ...edit, schema })}
          onSave={review}
        />
      </div>
      {!isReadOnly && (
        <div class="actions pinned">
          <button type="button" class="primary" disabled={!canSave} onClick={review}>
            Review and save…
          </button>
          <button type="button" disabled={draft === undefined} onClick={() => setDraft(undefined)}>
            Discard
          </button>
          <span class="grow" />
          {policy !== undefined && (
            <button
              type="button"
              class="quiet-danger"
              onClick={() => setReviewed({ ...stored, ...policyTextsOf() })}
            >
              Remove…
            </button>
          )}
        </div>
      )}
      {reviewed && (
        <PolicyDialog
          edit={reviewed}
          isRemovable={reviewed.etag !== '' && !policy?.hasOtherSettings}
          onSaved={() => clearSubmitted(draft)}
          onClose={() => setReviewed(undefined)}
        />
      )}
    </>
  );
}
