/* Which writes a follower may send to a new leader although the old one may have applied them, and what it then replies. */

import { CONCLUSIVE_CODES, type Failure, failure, UNKNOWN_OUTCOME } from '../../../src/wire/errors.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { failed } from '../../../src/wire/reply.ts';
import { withReply } from '../../ports/requests.ts';
import type { Sessions } from '../../state/sessions.ts';
import type { WriteInLane } from './lanes.ts';

/** A renewal is idempotent, a spare session expires unused, and a session applies each of its writes only once. */
export function isSafeToRepeat({ op, session, seq }: WriteRequest): boolean {
  return op === 'renew' || op === 'session' || (session !== undefined && seq !== undefined);
}

/** Whether a write's session will not execute it any more, because it has done so, or can no longer tell. */
export function isSettledInSession({ session: id, seq }: WriteRequest, sessions: Sessions): boolean {
  if (id === undefined || seq === undefined) return false;
  const session = sessions.get(id);
  return session === undefined || seq <= session.floor || session.resultOf(seq) !== undefined;
}

/** The same write, whose errors allow for an earlier attempt at `formerLeader`. */
export function repeatOf(write: WriteInLane, formerLeader: string): WriteInLane {
  const { request, responder, until, lane } = write;
  const repeating = withReply(responder, outcome =>
    responder.reply(outcome.ok ? outcome : failed(afterUnansweredAttempt(outcome.error, formerLeader))),
  );
  return { request, responder: repeating, until, lane };
}

function afterUnansweredAttempt(error: Failure, formerLeader: string): Failure {
  if (!error.definite || CONCLUSIVE_CODES.has(error.code)) return error;
  const doubt = `the former leader ${formerLeader} did not reply to an earlier attempt: ${UNKNOWN_OUTCOME}`;
  // This code says that the client's attempt was not applied, so the client might send it again in a new session.
  if (error.code === 'SESSION_EXPIRED') return failure('LEADER_LOST', doubt);
  return { ...error, message: `${error.message}; ${doubt}`, definite: false };
}
