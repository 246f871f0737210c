export class UsageError extends Error {}

export function positiveInteger(flag: string, value: string): number {
  if (!/^[1-9]\d*$/.test(value)) throw new UsageError(`--${flag} takes a positive integer, not "${value}"`);
  return Number(value);
}
