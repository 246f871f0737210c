import type { LineClient } from '../../../tools/shared/line-client.ts';
import type { ForkedNode } from '../nodes.ts';

/** The node under test. */
export interface Target {
  readonly node: () => ForkedNode;
  /** A connection that is closed when the test is over. */
  readonly connect: (options?: { readonly halfOpen?: boolean }) => Promise<LineClient>;
}

export const MEBIBYTE = 1_048_576;

/** The error codes for an invalid request. */
export const REJECTION_CODES = [
  'BAD_JSON',
  'BAD_REQUEST',
  'UNKNOWN_OP',
  'TOO_LARGE',
  'WRONG_STAGE',
  'CONFLICT',
];
