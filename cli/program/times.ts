import { formatExactLocalTime } from '../../src/text/time.ts';
import { currentDate } from './clock.ts';

const DAY_MS = 86_400_000;
export const MS_PER_UNIT: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: DAY_MS,
};

/** Parses a duration such as `30`, `30s` or `5m` into seconds; undefined if it is invalid. */
export function parseSeconds(text: string): number | undefined {
  const [, amount, unit = 's'] = /^\+?(\d+)([smhd])?$/.exec(text) ?? [];
  const seconds = Number(amount) * ((MS_PER_UNIT[unit] ?? 1) / 1_000);
  return Number.isSafeInteger(seconds) ? seconds : undefined;
}

/** The accepted formats, to follow "must be" in an error message. */
export const TIME_RULE =
  'a time such as "2026-12-22 18:00", 18:00, yesterday, "yesterday 18:00", or 2h for two hours ago';

const TIME_OF_DAY_PATTERN = /^(\d{1,2}):(\d{2})(?::(\d{2})(?:[.,](\d{1,3})\d*)?)?$/;
const DATE_PATTERN = /^(\d{4})-(\d{1,2})-(\d{1,2})$/;
const ZONE_SUFFIX_PATTERN = /^(.*:\d{2}(?:[.,]\d+)?)\s*(z|[+-]\d{2}(?::?\d{2})?)$/;

/**
 * Parses a time into a Unix timestamp in milliseconds; undefined if it is invalid. The zone defaults to local time, and
 * the time of day to midnight.
 */
export function parseTime(text: string, now = currentDate()): number | undefined {
  const normalised = text.trim().toLowerCase();
  if (normalised === 'now') return now.getTime();
  const [, amount, unit = ''] = /^(\d+) ?(ms|[smhd])(?: ago)?$/.exec(normalised) ?? [];
  if (amount !== undefined) {
    const time = now.getTime() - Number(amount) * (MS_PER_UNIT[unit] ?? 1);
    return Number.isSafeInteger(time) && time >= 0 ? time : undefined;
  }
  const [, withoutZone = normalised, zone] = ZONE_SUFFIX_PATTERN.exec(normalised) ?? [];
  const [first = '', second, ...extra] = withoutZone.split(/(?<=\d)t(?=\d)|\s+/);
  if (extra.length > 0) return undefined;
  // A time without a date, such as "18:00", means today.
  const isTimeOnly = second === undefined && TIME_OF_DAY_PATTERN.test(first);
  const day = parseDay(isTimeOnly ? 'today' : first, now);
  const timeOfDay = isTimeOnly ? first : (second ?? '0:00');
  // "Today" is ambiguous in another time zone.
  if (day === undefined || (zone !== undefined && isTimeOnly)) return undefined;
  return toTimestamp(day, timeOfDay, zone);
}

/** Unix timestamps in milliseconds. Both are inclusive. */
export interface TimeSpan {
  readonly first: number;
  readonly last: number;
}

/**
 * The time spans that a valid time can mean. A time in whole seconds, as `formatLocalTime` prints it, covers that
 * second. A local time has two spans if it occurred twice, when daylight saving time ended.
 */
export function parseTimeSpans(text: string, now = currentDate()): TimeSpan[] {
  const first = parseTime(text, now) as number;
  const lengthMs = /(?:^|\s)\d+:\d+:\d+(?![\d.,])/.test(text) ? 999 : 0;
  const offsetMsAt = (time: number) => new Date(time).getTimezoneOffset() * 60_000;
  const second = first + offsetMsAt(first + DAY_MS) - offsetMsAt(first);
  const isLocal = text.includes(':') && !ZONE_SUFFIX_PATTERN.test(text.trim().toLowerCase());
  const isRepeated = isLocal && second > first && formatLocalTime(second) === formatLocalTime(first);
  return (isRepeated ? [first, second] : [first]).map(start => ({ first: start, last: start + lengthMs }));
}

type Day = readonly [year: number, month: number, day: number];

function parseDay(word: string, now: Date): Day | undefined {
  if (word === 'today' || word === 'yesterday') {
    const daysAgo = word === 'today' ? 0 : 1;
    const date = new Date(now.getFullYear(), now.getMonth(), now.getDate() - daysAgo);
    return [date.getFullYear(), date.getMonth(), date.getDate()];
  }
  const [, year, month, day] = DATE_PATTERN.exec(word) ?? [];
  return year === undefined ? undefined : [Number(year), Number(month) - 1, Number(day)];
}

function toTimestamp(
  [year, month, day]: Day,
  timeOfDay: string,
  zone: string | undefined,
): number | undefined {
  const [, hours, minutes, seconds = '0', fraction = '0'] = TIME_OF_DAY_PATTERN.exec(timeOfDay) ?? [];
  if (hours === undefined) return undefined;
  const parts = [Number(hours), Number(minutes), Number(seconds), Number(fraction.padEnd(3, '0'))] as const;
  // JavaScript would take the 31st of February as a day in March, and 25:00 as the next day.
  const utcMidnight = new Date(Date.UTC(year, month, day));
  const isValid = utcMidnight.getUTCMonth() === month && parts[0] < 24 && parts[1] < 60 && parts[2] < 60;
  if (!isValid) return undefined;
  if (zone === undefined) return new Date(year, month, day, ...parts).getTime();
  return Date.UTC(year, month, day, ...parts) - zoneOffsetMs(zone);
}

/** The milliseconds by which a zone such as `+01:00` is ahead of UTC. */
function zoneOffsetMs(zone: string): number {
  if (zone === 'z') return 0;
  const hours = Number(zone.slice(1, 3));
  const minutes = Number(zone.slice(3).replace(':', ''));
  return (zone.startsWith('-') ? -1 : 1) * (hours * 60 + minutes) * 60_000;
}

/** Formats a timestamp as local time, to the second. Empty if it is unknown. */
export function formatLocalTime(time: string | number | undefined): string {
  return time === undefined ? '' : formatExactLocalTime(new Date(time).getTime()).replace(/\.\d+$/, '');
}

/** The time of a revision: with milliseconds at a terminal, but in whole seconds when piped, as scripts expect. */
export function formatVersionTime(time: string | undefined): string {
  return time !== undefined && process.stdout.isTTY
    ? formatExactLocalTime(Date.parse(time))
    : formatLocalTime(time);
}
