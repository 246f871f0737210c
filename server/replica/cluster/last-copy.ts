/*
 * If the data directory of the only voter is deleted, the node's memory has the last copy of the data. The node must stay
 * up until an operator has taken a backup, and must not acknowledge a write that a restart would lose.
 */
import { type Failure, failure } from '../../../src/wire/errors.ts';
import type { ReplicaContext } from '../context.ts';

export function holdsLastCopy(context: Pick<ReplicaContext, 'state' | 'isDirectoryDeleted'>): boolean {
  const { id, quorum } = context.state;
  return context.isDirectoryDeleted?.() === true && quorum.voters.every(voter => voter === id);
}

export function directoryDeleted(id: string): Failure {
  const problem = `the data directory of ${id}, the only voter, was deleted or replaced, so nothing can be stored`;
  const hint = 'run raftline backup FILE before the node stops, and restore that file';
  return failure('NO_SPACE', `${problem}: ${hint}`, { retry: false });
}
