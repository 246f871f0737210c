/**
 * Raft assumes that a disk keeps what it has stored, so a node stops when it finds that one has not. Deleting a data
 * directory is a natural experiment, and gets an explanation here. Any other error keeps its stack trace.
 */
import {
  CommittedEntryConflictError,
  LostEntriesError,
  TwoLeadersError,
} from '../../src/raft/safety-errors.ts';
import { stop } from '../0-kv/stop.ts';
import type { LogFile } from './log-file.ts';

const ADVICE =
  'Raft is safe only if no node forgets a vote or an entry. Restore the data directory, or delete those of all nodes';

export function explainLostData({ path }: LogFile): void {
  process.on('uncaughtExceptionMonitor', error => {
    const loss = describeLoss(error, path);
    if (loss !== undefined) stop(`stops because ${loss}. ${ADVICE}`);
  });
}

/** The core's own messages recommend commands that only the production node has. */
function describeLoss(error: NodeJS.ErrnoException, path: string): string | undefined {
  if (error.code === 'ENOENT' && error.path?.startsWith(path)) return `${path} was deleted`;
  if (error instanceof LostEntriesError) return `${path} lacks entries that this node has acknowledged`;
  if (error instanceof CommittedEntryConflictError)
    return 'the leader lacks an entry that this node has committed';
  if (error instanceof TwoLeadersError)
    return 'another node leads the same term, so some node has voted twice';
  return undefined;
}
