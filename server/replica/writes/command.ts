/** Turns a client's request into the command that the log stores. */

import type { WriteRequest } from '../../../src/wire/ops.ts';
import { type Command, loginField } from '../../state/command-levels.ts';
import { needsTime } from '../../state/commands.ts';
import { mayHaveLargeResult } from '../../state/result-budget.ts';
import type { Store } from '../../state/store.ts';
import type { PendingWrite } from './pending-write.ts';

/** Drops the request's routing fields, and adds the login, the author and the time where the command needs them. */
export function commandOf(write: PendingWrite, store: Store, clusterTime: number): Command {
  const { request, responder } = write;
  const { login, certificateName, origin } = responder;
  // Fields are assigned, since V8 would create a new hidden class for each `{ ...command, at }`.
  const command = withoutRoutingFields(request);
  if (login !== undefined && logsLogins(store)) command[loginField(request.op)] = login;
  if (certificateName !== undefined) command.who = certificateName;
  // The leader needs no ticket to find its own request, so the field then only lifts the limit on the result.
  if (allowsLargeResult(write)) command.ticket = origin.is === 'peer' ? origin.ticket : '';
  if (needsTime(request)) command.at = clusterTime;
  return command as unknown as Command;
}

/** Whether commands carry logins. Apart from the time, only this changes the fields that `commandOf` gives a request. */
export function logsLogins({ access }: Store): boolean {
  return access.lastId > 0;
}

/** Whether the client's protocol allows results above `LIMITS.line`. False in a session. */
export function allowsLargeResult({ request, responder: { origin } }: PendingWrite): boolean {
  if (origin.is === 'node' || request.session !== undefined) return false;
  const isRequested = (origin.is === 'peer' ? origin.ticket : origin.maxReplyBytes) !== undefined;
  return isRequested && mayHaveLargeResult(request);
}

/** A loop is faster than a rest pattern, which calls into V8's runtime. */
function withoutRoutingFields(request: WriteRequest): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const name in request) {
    const content = request[name as keyof WriteRequest];
    // V8 assigns a property much faster if its name is a literal, and most writes have only these three.
    if (name === 'op') fields.op = content;
    else if (name === 'key') fields.key = content;
    else if (name === 'value') fields.value = content;
    else if (name !== 'id' && name !== 'timeout' && name !== 'forward') fields[name] = content;
  }
  return fields;
}
