import { MANIFEST_FLAG } from '../../manifest/manifest.ts';
import type { Flags, Invocation } from '../../program/command-spec.ts';
import { REVIEW_FLAGS } from '../../review/apply-plan.ts';

export const APPLY_FLAGS = {
  ...MANIFEST_FLAG,
  check: { type: 'boolean', about: 'only validate the files, without a cluster' },
  strict: {
    type: 'boolean',
    about: 'stop outside git and in a shallow clone, even if nothing would be undone',
  },
  overwrite: { type: 'boolean', about: 'also undo the changes that were made in the store, and list them' },
  'ignore-history': {
    type: 'boolean',
    about: 'apply files that are, or may be, older than the applied ones',
  },
  prune: {
    type: 'boolean',
    about: 'remove the layers that a named manifest no longer lists',
  },
  ...REVIEW_FLAGS,
  json: {
    type: 'boolean',
    about: 'print a JSON object for each difference, and one with the new revision',
  },
} satisfies Flags;

export type ApplyInvocation = Invocation<typeof APPLY_FLAGS>;
