import type { LeaseId } from './fields.ts';

/** Numeric order. */
export function compareLeases(a: LeaseId, b: LeaseId): number {
  if (typeof a === 'number' && typeof b === 'number') return a - b;
  if (typeof a === 'number' || typeof b === 'number') return Number(a) - Number(b);
  const isNegative = a.startsWith('-');
  if (isNegative !== b.startsWith('-')) return isNegative ? -1 : 1;
  const byMagnitude = a.length - b.length || (a < b ? -1 : a === b ? 0 : 1);
  return isNegative ? -byMagnitude : byMagnitude;
}
