/* Which requests a node that is short of connections or memory rejects last. */

import type { OpName, Request } from '../../src/wire/ops.ts';
import type { WorkKind } from '../memory/heap-guard.ts';

/** Served even over the connection limit, so that an operator can diagnose the problem. */
export const ALWAYS_SERVED_OPS: ReadonlySet<string> = new Set<OpName>([
  'status',
  'hello',
  'help',
  'ping',
  'quit',
]);

export function workKindOf({ op }: Pick<Request, 'op'>): WorkKind {
  if (op === 'renew' || ALWAYS_SERVED_OPS.has(op)) return 'urgent';
  return op === 'watch' ? 'lasting' : 'brief';
}
