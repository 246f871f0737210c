import { BrokenInvariantError } from '../../src/raft/invariant-error.ts';
import type { AppendEntries, Envelope, Message, StoredEntryRange } from '../../src/raft/messages.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import type { ExtendedHeartbeat, ExtendedHeartbeatResponse } from '../peers/heartbeat-extensions.ts';
import { holdsLastCopy } from './cluster/last-copy.ts';
import type { Components } from './components.ts';
import type { ReplicaContext } from './context.ts';

/** Limits one message from disk, since tiny entries take many times the size of their records once they are decoded. */
const MAX_STORED_ENTRIES = 8_192;

type Context = Pick<
  ReplicaContext,
  'state' | 'storage' | 'transport' | 'isDirectoryDeleted' | 'scheduleReadyCycle'
>;
type Dependencies = Pick<
  Components,
  'compaction' | 'consistency' | 'failedLogins' | 'health' | 'preference' | 'renewals' | 'time'
>;

export function isHeartbeat(message: Message): message is ExtendedHeartbeat | ExtendedHeartbeatResponse {
  return message.type === 'heartbeat' || message.type === 'heartbeat-answer';
}

/**
 * Sends the core's messages to other nodes, and completes them first. It reads old entries and snapshots from disk, and
 * lets other components exchange their own fields on heartbeats and votes, which the core knows nothing about.
 */
export class Messenger {
  readonly #context: Context;
  readonly #dependencies: Dependencies;
  /** Votes and acknowledgements that wait until their batch is durable, oldest first. */
  readonly #awaitingSync: { readonly mark: number; readonly messages: readonly Envelope[] }[] = [];

  constructor(context: Context, dependencies: Dependencies) {
    this.#context = context;
    this.#dependencies = dependencies;
  }

  send(envelopes: readonly Envelope[]): void {
    const { transport, scheduleReadyCycle } = this.#context;
    for (const { to, message } of envelopes) {
      if (message.type === 'append' && message.stored !== undefined) {
        if (this.#mayOpenFiles) this.#sendStored(to, message, message.stored);
      } else if (message.type === 'install') {
        if (!this.#mayOpenFiles) continue;
        for (const chunk of this.#dependencies.compaction.readChunks(to, message)) {
          transport.send(to, chunk);
          scheduleReadyCycle(); // the core asks for more in the next cycle
        }
      } else transport.send(to, this.#annotate(to, message));
    }
  }

  /** Opening a deleted file stops the node. A learner that has fallen behind must not cost the last copy. */
  get #mayOpenFiles(): boolean {
    return !holdsLastCopy(this.#context);
  }

  /** Holds messages back until `sendDurable` reaches the batch `mark`. */
  holdUntilDurable(mark: number, messages: readonly Envelope[]): void {
    this.#awaitingSync.push({ mark, messages });
  }

  sendDurable(durableMark: number): void {
    while (this.#awaitingSync[0] !== undefined && this.#awaitingSync[0].mark <= durableMark)
      this.send(this.#awaitingSync.shift()?.messages ?? []);
  }

  /** Sends a batch of entries from disk. The core requests more in the next cycle. */
  #sendStored(to: string, { stored: _, ...header }: AppendEntries, range: StoredEntryRange): void {
    const { state, storage, transport, scheduleReadyCycle } = this.#context;
    const lastIndex = Math.min(range.to, range.from + MAX_STORED_ENTRIES - 1);
    const entries = storage.read(range.from, lastIndex, THRESHOLDS.diskReadBytes);
    const lastEntry = entries.at(-1);
    if (lastEntry === undefined) throw new BrokenInvariantError(`entry ${range.from} is not on disk`);
    const size = entries.reduce((sum, entry) => sum + entry.size, 0);
    state.progress.get(to)?.onStoredEntriesSent(lastEntry.index, size);
    transport.send(to, { ...header, entries });
    scheduleReadyCycle();
  }

  #annotate(to: string, message: Message): Message {
    if (message.type === 'vote') return this.#dependencies.time.annotateVote(message);
    if (message.type === 'read-index-answer') return this.#dependencies.time.annotateReadIndex(message);
    if (!isHeartbeat(message)) return message;
    const { consistency, failedLogins, health, preference, renewals } = this.#dependencies;
    const annotated = consistency.annotate(to, message);
    return annotated.type === 'heartbeat-answer'
      ? preference.annotate(health.annotateResponse(failedLogins.annotate(annotated)))
      : health.annotate(to, renewals.announcements.annotate(annotated));
  }

  /** Passes the fields that `#annotate` added at another node to their components. */
  onHeartbeat(from: string, message: ExtendedHeartbeat | ExtendedHeartbeatResponse): void {
    const { consistency, failedLogins, health, preference, renewals } = this.#dependencies;
    consistency.onHashCheck(from, message);
    if (message.type === 'heartbeat') {
      health.onHeartbeat(message);
      renewals.announcements.onHeartbeat(message);
    } else {
      health.onResponse(from, message);
      preference.onResponse(from, message);
      if (message.failedLogins !== undefined) failedLogins.receive(message.failedLogins);
    }
  }
}
