/* What `plan` can find. */
import { excerpt } from '../wire/text.ts';
import type { Describers } from './wording.ts';

/** The value of `hiddenBy` takes the place of `keys` in the document. */
export type PlanFinding = {
  readonly code: 'hidden';
  readonly keys: readonly string[];
  readonly hiddenBy: string;
};

export const PLAN_DESCRIBERS: Describers<PlanFinding> = {
  hidden: ({ keys: [example = '', ...others], hiddenBy }) => {
    const keys = excerpt(example) + (others.length === 0 ? '' : ` and ${others.length} more`);
    return `${excerpt(hiddenBy)} hides ${keys} from applications that read the prefix as a document; change or remove ${excerpt(hiddenBy)}`;
  },
};
