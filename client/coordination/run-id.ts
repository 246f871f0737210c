/** The digits of a UUID can look like a time by chance. */
const UUID_PATTERN = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/gi;
/**
 * Matches a commit hash, to which `git describe` adds a g. It excludes dates such as 05feb2027, which are hexadecimal
 * too.
 */
const HASH_PATTERN = /^(?!\d*(?:feb|dec)?\d*$)g?[\da-f]{7,}$/i;

/** A year, alone or with the other digits of a date, as in 20270105 or 05012027. */
const YEAR_PATTERN = /^(?:20\d\d(?:[0-5]\d+)?|(?:[0-3]\d){2}20\d\d)$/;
/** In seconds, milliseconds, microseconds or nanoseconds. */
const UNIX_TIME_PATTERN = /^[12]\d{9}(?:\d{3}){0,3}$/;

/**
 * Whether the id of a run has a year or a Unix time. Such an id is never used again, so its record may be pruned. Any
 * other id is ambiguous: `v42` must never run again, but `monday` must.
 */
export function hasTime(id: string): boolean {
  const words = id.replace(UUID_PATTERN, ' ').split(/[^a-z\d]+/i);
  return words
    .filter(word => !HASH_PATTERN.test(word))
    .flatMap(word => word.split(/\D+/))
    .some(digits => YEAR_PATTERN.test(digits) || UNIX_TIME_PATTERN.test(digits));
}
