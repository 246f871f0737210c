/** Errors that prove that a write was not applied, not even by an earlier attempt that got no reply. */
export const CONCLUSIVE_CODES: ReadonlySet<string> = new Set([
  'CONFLICT',
  'KEY_NOT_FOUND',
  'LEASE_NOT_FOUND',
  'BAD_REQUEST',
  'TOO_LARGE',
]);
