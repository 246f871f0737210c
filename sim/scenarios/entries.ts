import type { NodeMessage } from '../../src/peers/codec.ts';
import type { SimNode } from '../sim-node.ts';

export function lastIndexOf({ raft }: SimNode): number {
  return raft?.state.log.last.index ?? 0;
}

export function isAppend(message: NodeMessage): message is NodeMessage & { type: 'append' } {
  return message.type === 'append';
}

/** Whether a message brings an entry beyond an index. */
export function hasEntriesAfter(message: NodeMessage, index: number): boolean {
  return isAppend(message) && message.entries.some(entry => entry.index > index);
}

/** The files of the log, and the vote file, in a data directory. */
export const isLogFile = (path: string): boolean => path.includes('/log/');
export const isVoteFile = (path: string): boolean => path.includes('/vote');
