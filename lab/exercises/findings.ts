/** Puts the error of a failed test into words for a student, for `npm run learn` and for `npm test N`. */

/** A node's own safety errors advise an operator, who may assume that the code is right. A student may not. */
const SAFETY_ERROR_RULES: Readonly<Record<string, string>> = {
  LostEntriesError:
    'a follower was told to commit an entry that it does not have. A heartbeat may commit only what that follower has acknowledged, and a follower must keep what it has acknowledged (§5.3)',
  CommittedEntryConflictError:
    "a leader's entry differs from one that its follower has committed. A leader has every committed entry, and a node commits only what is known to match its leader (§5.4)",
  TwoLeadersError:
    'a leader has heard from another leader of its term. A node votes once in a term, and a leader needs the votes of a majority (§5.2)',
};
const MAX_VALUE_CHARS = 300;

/** Replaces the advice of a safety error, in a text that quotes the error or one of its causes, with the broken rule. */
export function withoutAdvice(text: string, error: unknown): string {
  if (typeof error !== 'object' || error === null) return text;
  const { name = '', message = '', cause } = error as Partial<Error>;
  const rule = SAFETY_ERROR_RULES[name];
  return rule === undefined ? withoutAdvice(text, cause) : text.replace(message, rule);
}

/** What an assertion has checked, as its message says: `the commit index of n1`. */
export function subjectOf({ message }: Error): string | undefined {
  return /^(.+?): expected /.exec(message)?.[1];
}

/** The message of an error. A failed comparison becomes `the commit index of n1: is 3, but should be 1`. */
export function describeError(error: Error): string {
  const { message, actual, expected, operator } = error as Error &
    Record<'actual' | 'expected' | 'operator', unknown>;
  const subject = subjectOf(error);
  const property = /to have (?:deep )?(?:nested )?property '(.+?)' of .*, but got /.exec(message)?.[1];
  const isEquality = operator === 'strictEqual' || operator === 'deepStrictEqual';
  const isComparison = property !== undefined || (isEquality && / to (deeply )?equal /.test(message));
  const [got = '', wanted = ''] = isComparison
    ? [actual, expected].map(value => String(JSON.stringify(value)))
    : [];
  if (!isComparison || Math.max(got.length, wanted.length) > MAX_VALUE_CHARS)
    return withoutAdvice(message || String(error), error);
  return `${subject === undefined ? '' : `${subject}: `}${property === undefined ? '' : `${property} `}is ${got}, but should be ${wanted}`;
}
