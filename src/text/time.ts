/** Parses an ISO 8601 time to epoch milliseconds. The zone is required, or the result would depend on the machine. */
export function parseIsoTime(text: string): number | undefined {
  const isTime = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d{1,9})?)?(Z|[+-]\d\d:\d\d)$/.test(text);
  const time = isTime ? Date.parse(text) : Number.NaN;
  return Number.isNaN(time) ? undefined : time;
}

/** Formats epoch milliseconds as ISO 8601, in UTC. */
export function formatIsoTime(milliseconds: number): string {
  return new Date(milliseconds).toISOString();
}

/** Formats a duration in its largest unit of which it has at least two, such as `90 s` or `3 h`. */
export function formatAge(milliseconds: number): string {
  const units = { days: 86_400_000, h: 3_600_000, min: 60_000 };
  const [unit, unitMs] = Object.entries(units).find(([, length]) => milliseconds >= 2 * length) ?? [
    's',
    1_000,
  ];
  return `${Math.floor(milliseconds / unitMs)} ${unit}`;
}

/** Formats epoch milliseconds as local time with a fraction of a second, such as `2026-12-22 18:00:05.3`. */
export function formatExactLocalTime(milliseconds: number): string {
  const offsetMs = new Date(milliseconds).getTimezoneOffset() * 60_000;
  return formatIsoTime(milliseconds - offsetMs)
    .replace('T', ' ')
    .replace(/0{0,2}Z$/, '');
}
