/**
 * The Raft core does no I/O. Messages, ticks and proposals go in, and `ready()` returns what has to be done about them.
 * This loop does it, in the order that Raft's safety depends on.
 */
import createDebug from 'debug';
import type { LogCore } from '../../src/raft/core.ts';
import type { Entry } from '../../src/raft/log.ts';
import type { Message, Ready } from '../../src/raft/messages.ts';
import { REQUEST_TIMEOUT_MS } from '../2-naive-replication/clients.ts';
import type { LogRecord } from './log-file.ts';

const debug = createDebug('raftline:ready');

/** The I/O that server.ts provides. */
export interface Host {
  send(to: string, message: Message): void;
  /** Must not return before the record is durable. */
  persist(record: LogRecord): void;
  apply(entry: Entry): void;
  /** Later stages handle their part of the `Ready` here. */
  afterCycle?(ready: Ready): void;
}

export class ReadyLoop {
  readonly #raft: LogCore;
  readonly #host: Host;
  readonly #waiting = new Set<() => void>();
  #isScheduled = false;

  constructor(raft: LogCore, host: Host) {
    this.#raft = raft;
    this.#host = host;
    this.schedule();
  }

  /** Call this after any input to the core. All input of one event-loop iteration shares a cycle, and so one fsync. */
  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#runCycle();
    });
  }

  #runCycle(): void {
    const raft = this.#raft;
    const host = this.#host;
    const ready = raft.ready();
    const { vote, entries } = ready;

    // 1. Send the messages that promise nothing about this node's disk, such as the leader's AppendEntries.
    for (const { to, message } of ready.messages) host.send(to, message);

    // 2. Persist. The core counts this node towards a majority only after `onDurable`, so it may have more to do then.
    if (vote !== undefined || entries.length > 0) {
      debug('%s persists %j', raft.state.id, { vote, entries });
      host.persist({ vote, entries });
      raft.onDurable(ready.mark); // `mark` numbers the batches, for hosts that persist in the background
      this.schedule();
    }

    // 3. Only now send the acknowledgements and votes. Their receivers rely on what step 2 has written.
    for (const { to, message } of ready.messagesAfterSync) host.send(to, message);

    // 4. Apply the entries that a majority has on disk.
    for (const entry of ready.committed) {
      debug('%s applies entry %d', raft.state.id, entry.index);
      host.apply(entry);
      raft.state.lastApplied = entry.index;
    }

    host.afterCycle?.(ready);
    for (const check of this.#waiting) check();
  }

  /** Schedules a cycle, and resolves after the first one at whose end the condition holds, or at the timeout. */
  runUntil(condition: () => boolean, timeoutMs = REQUEST_TIMEOUT_MS): Promise<void> {
    return new Promise(resolve => {
      const finish = () => {
        clearTimeout(timer);
        this.#waiting.delete(check);
        resolve();
      };
      const check = () => condition() && finish();
      const timer = setTimeout(finish, timeoutMs);
      this.#waiting.add(check);
      this.schedule();
    });
  }
}
