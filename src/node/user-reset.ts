import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { DISK, removeIfThere } from '../disk/file-system.ts';
import { OWNER } from '../state/access.ts';
import { tell } from '../ports/events.ts';
import { nodeName } from '../wire/address.ts';
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import { type Outcome, outcomeOf } from '../wire/reply.ts';
import { checkRequest } from '../wire/request.ts';
import type { RaftNode } from './raft-node.ts';

/** Milliseconds between two attempts, and the timeout of each. */
const BETWEEN = 500;
const TIMEOUT = 5_000;

/**
 * The file into which `raftline reset-user` writes a request that creates a user with all rights. It restores access
 * when the last password is lost. This is safe: a person who can write to the data directory can read all its data
 * anyway.
 */
export function resetFileIn(data: string): string {
  return join(data, 'reset-user.json');
}

/** Creates the user from that file as soon as the cluster can do it. Returns a function that stops the attempts. */
export function resetUser(node: RaftNode, id: string, data: string): () => void {
  const path = resetFileIn(data);
  const say = (words: string) =>
    tell({ event: 'user-reset', level: 'warn', message: `${id} ${words}`, node: id });
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code !== 'ENOENT') say(`cannot read the user to create: ${message}`);
    return () => {};
  }
  let timer: NodeJS.Timeout;
  const remove = (): void => {
    if (!removeIfThere(DISK, path)) timer = setTimeout(remove, BETWEEN).unref();
  };
  const attempt = (): void => {
    // A request may get no answer while there is no leader. Creating the same user twice does no harm.
    timer = setTimeout(attempt, TIMEOUT + BETWEEN).unref();
    const answer = (outcome: Outcome): void => {
      clearTimeout(timer);
      if (!outcome.ok && outcome.error.retry) timer = setTimeout(attempt, BETWEEN).unref();
      else {
        remove();
        if (outcome.ok) say('has created the user from raftline reset-user, with all rights');
        else say(`cannot create the user from raftline reset-user: ${outcome.error.message}`);
      }
    };
    try {
      const request = checkRequest(JSON.parse(text), node.stage);
      // Among the changes, the node stands for its owner. Members of an earlier version do not know the field.
      const level = node.replica?.store.level ?? 0;
      const who = level < FEATURE_LEVEL.auditLog ? undefined : nodeName(id);
      node.requests.execute(request, { deadline: performance.now() + TIMEOUT, login: OWNER, who, answer });
    } catch (error) {
      answer(outcomeOf(error));
    }
  };
  attempt();
  return () => clearTimeout(timer);
}
