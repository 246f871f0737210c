import type { NodeMessage } from '../../server/peers/codec.ts';
import type { SimNode } from '../world/sim-node.ts';
import type { MessageFilter } from '../world/world.ts';

export function lastIndexOf({ raft }: SimNode): number {
  return raft?.state.log.last.index ?? 0;
}

export const commitIndexOf = ({ raft }: SimNode): number => raft?.state.commitIndex ?? 0;
export const snapshotIndexOf = ({ raft }: SimNode): number => raft?.state.snapshot.index ?? 0;

export function sentBy({ id }: SimNode, type: NodeMessage['type']): MessageFilter {
  return (from, _to, message) => from === id && message.type === type;
}

export function sentTo({ id }: SimNode, type: NodeMessage['type']): MessageFilter {
  return (_from, to, message) => to === id && message.type === type;
}

export function isAppend(message: NodeMessage): message is NodeMessage & { type: 'append' } {
  return message.type === 'append';
}

export function hasEntriesAfter(message: NodeMessage, index: number): boolean {
  return isAppend(message) && message.entries.some(entry => entry.index > index);
}

/** Match the paths of the log segments and of the vote file in a data directory. */
export const isLogFile = (path: string): boolean => path.includes('/log/');
export const isVoteFile = (path: string): boolean => path.includes('/vote');
