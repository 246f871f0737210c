/* The debug log of client requests. It omits values, passwords and error messages, which may cite a value. */

import { LIMITS } from '../../src/wire/limits.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { excerpt } from '../../src/wire/text.ts';
import { enabledLogger } from '../ports/events.ts';

/** All that the log may read of a request, or of an operation in a transaction. */
export interface LoggedRequest {
  readonly op: string;
  readonly key?: string | undefined;
  readonly prefix?: string | undefined;
  readonly then?: readonly LoggedRequest[] | undefined;
}

/** `request` is undefined if it was invalid. */
export type RequestLog = (request: LoggedRequest | undefined, outcome: Outcome) => void;

const MAX_LOGGED_OPERATIONS = 5;

/** Undefined unless `DEBUG` enables `raftline:requests`, so that a request otherwise pays only for that check. */
export function openRequestLog(): RequestLog | undefined {
  const log = enabledLogger('requests');
  if (log === undefined) return undefined;
  return (request, outcome) => {
    const subject = request === undefined ? 'an invalid request' : describeRequest(request);
    log('%s → %s', subject, outcome.ok ? 'ok' : outcome.error.code);
  };
}

function describeRequest({ op, prefix, key = prefix, then = [] }: LoggedRequest): string {
  if (key !== undefined) return `${op} ${excerpt(key, LIMITS.key)}`;
  const operations = then.slice(0, MAX_LOGGED_OPERATIONS).map(describeRequest);
  if (then.length > operations.length) operations.push('…');
  return operations.length === 0 ? op : `${op} (${operations.join(', ')})`;
}
