/**
 * Notices a fixed leader that has lost its log. Such a leader starts again at index 1 in the same term, so it gives old
 * indexes to new entries. Its followers compare only indexes and terms, and would acknowledge entries that they lack.
 *
 * So the leader gives its log a random id. Each follower stores the first id that it sees, and every message carries its
 * sender's. This is no part of Raft, and stage 6 drops it: an elected leader always has a new term.
 */
import { randomBytes } from 'node:crypto';
import type { Message } from '../../src/raft/messages.ts';
import type { State } from '../../src/raft/state.ts';
import { stop } from '../0-kv/stop.ts';
import type { LogFile, LogRecord } from './log-file.ts';

type WithLogId<T> = T & { readonly logId?: string | undefined };

export class LogId {
  readonly #state: State;
  readonly #logFile: LogFile;
  #id: string | undefined;

  constructor(state: State, logFile: LogFile, records: readonly WithLogId<LogRecord>[]) {
    this.#state = state;
    this.#logFile = logFile;
    this.#id = records.find(({ logId }) => logId !== undefined)?.logId;
    if (this.#id === undefined && state.role === 'leader') this.#store(randomBytes(4).toString('hex'));
  }

  addTo(message: Message): WithLogId<Message> {
    return { ...message, logId: this.#id };
  }

  /** Returns false if the message is about another log. A leader stops then. */
  admit(from: string, { logId }: WithLogId<Message>): boolean {
    if (logId === undefined) return true;
    if (this.#id === undefined) this.#store(logId);
    if (logId === this.#id) return true;
    const { id, role, term } = this.#state;
    if (role === 'leader')
      stop(
        `${from} follows another log than ${id}'s, so a data directory was deleted or replaced. ${id} stops, since it would ` +
          'reuse indexes and the replicas would diverge. Restore that directory, or delete those of all nodes',
      );
    // This acknowledges nothing, but shows the leader this node's id.
    this.#state.send(from, { type: 'appended', term, match: 0 });
    return false;
  }

  #store(logId: string): void {
    const record: WithLogId<LogRecord> = { logId, vote: undefined, entries: [] };
    this.#logFile.append(record);
    this.#id = logId;
  }
}
