import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { nodeDnsName } from '../../src/files/certificate-names.ts';
import type { Clock, Timer } from '../../src/ports/clock.ts';
import { type Outcome, outcomeOfError } from '../../src/wire/reply.ts';
import { checkRequest } from '../../src/wire/request.ts';
import { REAL_FILE_SYSTEM, removeIfExists } from '../disk/file-system.ts';
import { emitEvent } from '../ports/events.ts';
import { ownResponder } from '../ports/requests.ts';
import { OWNER_LOGIN } from '../state/access.ts';
import type { RaftNode } from './raft-node.ts';

const RETRY_DELAY_MS = 500;
const ATTEMPT_TIMEOUT_MS = 5_000;

/**
 * The file in which `raftline reset-user` leaves a request to create a user with all permissions, which restores access
 * after the last password is lost. This is safe: anyone who can write to the data directory can already read all its
 * data.
 */
export function resetFilePath(dataDirectory: string): string {
  return join(dataDirectory, 'reset-user.json');
}

/** Submits the request in the reset file, retrying until the cluster accepts it. Returns a function that cancels. */
export function resetUser(node: RaftNode, clock: Clock, dataDirectory: string): () => void {
  const { id } = node;
  const path = resetFilePath(dataDirectory);
  const warn = (description: string) =>
    emitEvent({ event: 'user-reset', level: 'warn', message: `${id} ${description}`, node: id });
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code !== 'ENOENT') warn(`cannot read the user to create: ${message}`);
    return () => {};
  }
  let timer: Timer;
  const removeResetFile = (): void => {
    if (!removeIfExists(REAL_FILE_SYSTEM, path)) timer = clock.after(RETRY_DELAY_MS, removeResetFile);
  };
  const attempt = (): void => {
    // A request may get no reply while there is no leader. Creating the user is idempotent.
    timer = clock.after(ATTEMPT_TIMEOUT_MS + RETRY_DELAY_MS, attempt);
    const reply = (outcome: Outcome): void => {
      timer.stop();
      if (!outcome.ok && outcome.error.retry) timer = clock.after(RETRY_DELAY_MS, attempt);
      else {
        removeResetFile();
        if (outcome.ok) warn('has created the user from raftline reset-user, with all permissions');
        else warn(`cannot create the user from raftline reset-user: ${outcome.error.message}`);
      }
    };
    try {
      const request = checkRequest(JSON.parse(text), node.stage);
      // The audit log attributes the write to this node.
      const author = nodeDnsName(id);
      const deadline = clock.now() + ATTEMPT_TIMEOUT_MS;
      node.requests.execute(
        request,
        ownResponder({ deadline, login: OWNER_LOGIN, certificateName: author, reply }),
      );
    } catch (error) {
      reply(outcomeOfError(error));
    }
  };
  attempt();
  return () => timer.stop();
}
