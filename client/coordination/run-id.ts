/** Their digits can look like a time by chance. A hash has one case, unlike `05Dec2027`. `git describe` puts a g first. */
const UUID_PATTERN = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/gi;
const HASH_PATTERN = /^(?!\d+$)(?:g?[\da-f]{7,}|[\dA-F]{7,})$/;

/** A year, alone or followed by the digits of its month, week or day, as in 20270105. */
const YEAR_PATTERN = /^20\d\d(?:[0-5]\d+)?$/;
/** In seconds, milliseconds, microseconds or nanoseconds. */
const UNIX_TIME_PATTERN = /^[12]\d{9}(?:\d{3}){0,3}$/;

/**
 * Whether the id of a run has a year or a Unix time. Such an id does not come again, so its record may expire. Any other
 * may be that of a migration, which must never run again, or that of a daily job, which must.
 */
export function hasTime(id: string): boolean {
  const words = id.replace(UUID_PATTERN, ' ').split(/[^a-z\d]+/i);
  return words
    .filter(word => !HASH_PATTERN.test(word))
    .flatMap(word => word.split(/\D+/))
    .some(digits => YEAR_PATTERN.test(digits) || UNIX_TIME_PATTERN.test(digits));
}
