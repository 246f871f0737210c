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
