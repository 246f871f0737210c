/* What each finding does to each kind of change. No command decides that. */

import type { Goal } from '../planning/goals.ts';
import type { PlanFinding } from '../planning/warnings.ts';
import type { ReadFinding } from '../reading/warnings.ts';

/** `export` is the import of an export. `policy` is `policy set`, and `edit-policy` the console's form. */
export type ChangeKind = Goal['kind'] | 'export' | 'policy' | 'edit-policy';

/** `confirm` refuses without --yes. A `note` is routine, so nobody has to act. */
export type Verdict = 'refuse' | 'confirm' | 'warn' | 'note' | 'off';

type Code = (PlanFinding | ReadFinding)['code'];
type Row = { readonly default: Verdict } & { readonly [Kind in ChangeKind]?: Verdict };

const WARN = { default: 'warn' } as const;
/** A slip in a write of single keys. `set --yes` is the way through in an emergency. */
const SLIP = { set: 'confirm', 'edit-key': 'confirm' } as const;
/** These store what was stored before. */
const COPIES = { export: 'off', promote: 'off', rollback: 'off', move: 'off', rotate: 'off' } as const;

const VERDICTS: Readonly<Record<Code, Row>> = {
  // A write of single keys keeps the document's shape.
  retyped: { default: 'off', ...SLIP },
  'hides-section': { default: 'off', ...SLIP },
  'below-value': { default: 'off', ...SLIP },
  'below-inherited': { default: 'off', ...SLIP },
  'new-spelling': { default: 'off', ...SLIP },

  // A secret is replaced only by a secret. An import keeps the secret in place of a blank.
  'secret-blanked': { default: 'off', ...SLIP, edit: 'refuse' },
  'secret-garbled': { default: 'refuse', ...SLIP, ...COPIES, update: 'off' },
  'secret-unwrapped': { default: 'off', ...SLIP },
  'secret-in-invalid-json': { default: 'off', set: 'confirm', edit: 'refuse', 'edit-key': 'refuse' },
  'secret-exposed': { default: 'off', edit: 'refuse', 'edit-key': 'refuse' },
  'secret-orphaned': { default: 'refuse', export: 'off' },
  'secret-hidden': { default: 'refuse', update: 'off', edit: 'off', apply: 'off', move: 'off' },
  'secret-covered': { default: 'off', import: 'refuse' },
  'secret-split': { default: 'refuse' },
  'no-recipients': { default: 'refuse', rotate: 'off' },
  'unusable-token': { default: 'refuse', ...COPIES, update: 'off', apply: 'off' },
  'copied-token': { default: 'off', export: 'warn' },
  'secret-lost': { default: 'warn', import: 'off', export: 'off', apply: 'off', rotate: 'off' },
  'secret-replaced': { default: 'off', import: 'warn' },
  'secret-empty': { default: 'off', import: 'warn' },
  'secret-newline': { default: 'off', set: 'warn', edit: 'warn', 'edit-key': 'warn' },
  'foreign-ciphertext': { default: 'warn', apply: 'off', rotate: 'off' },
  'secret-kept': { default: 'note' },
  'secret-unmatched': WARN,
  'secret-misplaced': WARN,
  'secret-missing': WARN,
  'secret-copied': { default: 'off', edit: 'warn', 'edit-key': 'warn' },

  // A pattern protects what its author meant.
  'near-miss': { default: 'refuse', ...SLIP, ...COPIES },
  'pattern-misses': { default: 'refuse', policy: 'confirm', 'edit-policy': 'confirm' },
  'pattern-unmatched': { default: 'off', 'edit-policy': 'note' },
  'secret-unprotected': { default: 'confirm', move: 'refuse' },
  'pin-lost': { default: 'confirm' },
  // `apply` names the line of its file instead.
  'plain-secret': { default: 'warn', apply: 'off' },
  'plain-source': WARN,
  'pin-missing': WARN,
  withheld: WARN,

  // No command leaves an environment half changed.
  'rollback-incomplete': { default: 'refuse' },
  'rollback-unchecked': WARN,
  'other-base': { default: 'refuse' },
  'breaks-schema': { default: 'confirm' },
  overridden: { default: 'note' },
  'base-missing': { default: 'refuse' },
  'base-cycle': { default: 'refuse' },
  'base-damaged': { default: 'refuse' },
  'base-lost': { default: 'refuse' },
  'base-skipped': { default: 'off', import: 'warn' },

  // Recipients.
  'unrotated-ciphertext': WARN,
  'identity-locked-out': WARN,
  'dropped-recipients': WARN,
  'recipient-elsewhere': WARN,
  'mixed-recipients': WARN,

  // What readers get.
  hidden: WARN,
  'more-hidden': WARN,
  'respelled-number': WARN,
  'lower-layers-uncovered': WARN,
  'stale-properties': WARN,
  'unlike-source': WARN,
  'not-decrypted': WARN,
  'readable-file': WARN,
  'guessed-number': WARN,
  'switch-as-text': WARN,
  'binary-value': WARN,
  'replaced-item': WARN,
  'respelled-property': WARN,
  'second-spelling': WARN,
  'vanished-layer': WARN,
  'hidden-variable': WARN,
};

export function kindOfChange(goal: Goal): ChangeKind {
  return goal.kind === 'import' && goal.isExport ? 'export' : goal.kind;
}

export function verdictOf(code: Code, kind?: ChangeKind): Verdict {
  return (kind && VERDICTS[code][kind]) ?? VERDICTS[code].default;
}
