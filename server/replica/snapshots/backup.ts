import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { type Failure, failure } from '../../../src/wire/errors.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import type { StoreReaders } from '../../memory/store-readers.ts';
import { clientOriginOf, Notification, type Responder } from '../../ports/requests.ts';
import type { SnapshotStream } from '../../ports/storage.ts';
import { FrozenStore } from '../../state/frozen-store.ts';
import type { Work } from '../../state/work.ts';
import type { ReplicaContext } from '../context.ts';

const BACKPRESSURE_POLL_MS = 10;

const TOO_MANY = failure('BUSY', 'this node has no memory for another backup; let those in progress finish');
const FELL_BEHIND = failure('BUSY', 'this node fell behind, and is loading a snapshot; back up again');
const NO_MEMORY = failure(
  'BUSY',
  'this node has no memory left for the data that has been replaced since the backup began; back up again, over a faster connection or while fewer clients write',
);

type Context = Pick<ReplicaContext, 'clock' | 'scheduler'>;

/** A serialised backup, and the fields of the final reply. */
export interface Backup {
  readonly text: SnapshotStream;
  readonly rev: number;
  readonly applied: number;
  readonly hash: string;
}

/** Streams the current state to the client. */
export function streamBackup(
  context: Context & Pick<ReplicaContext, 'state' | 'store' | 'storage' | 'memory'>,
  responder: Responder,
): void {
  const { state, store, storage, memory } = context;
  if (!memory.readers.hasRoomForAnother) {
    responder.reply(failed(TOO_MANY));
    return;
  }
  const { log, lastApplied: index } = state;
  const position = { index, term: log.termAt(index) ?? 0 };
  const header = { ...position, configuration: state.configurationAt(index), base: position };
  // Copy the store, since writes continue while the backup is sent.
  const frozen = new FrozenStore(store);
  const { copy } = frozen;
  const reply = { rev: copy.rev, applied: index, hash: copy.hash };
  copy.prepareBackup();
  const text = storage.snapshots.openStream(header, frozen.records(true));
  const source = new Source(frozen, text, memory.readers);
  sendBackup({ text: source, ...reply }, responder, context, source);
}

/** The text of a copy of the store. If little heap is free, the copy is discarded, since the next entry may need its room. */
class Source implements SnapshotStream {
  readonly #readers: StoreReaders;
  #open: { readonly frozen: FrozenStore; readonly text: SnapshotStream } | undefined;

  constructor(frozen: FrozenStore, text: SnapshotStream, readers: StoreReaders) {
    this.#open = { frozen, text };
    this.#readers = readers;
    readers.add(this.release);
  }

  /** Why the node has discarded the copy, if it has. */
  get interruption(): Failure | undefined {
    if (this.#open === undefined) return NO_MEMORY;
    return this.#open.frozen.isReleased ? FELL_BEHIND : undefined;
  }

  get hash(): string | undefined {
    return this.#open?.text.hash;
  }

  read(isEnough: (bytes: number) => boolean): string {
    return this.#open?.text.read(isEnough) ?? '';
  }

  readonly release = (): void => {
    this.#readers.delete(this.release);
    this.#open?.frozen.release();
    this.#open = undefined;
  };
}

/** Streams the lines of a snapshot to the client, with backpressure, and then replies. */
export function sendBackup(
  { text, ...reply }: Backup,
  responder: Responder,
  { clock, scheduler }: Context,
  source?: Source,
): void {
  const { deadline } = responder;
  const client = clientOriginOf(responder)?.client;
  /** Sends one chunk per step, until the backup ends or the client has to catch up. */
  function* sendChunks(): Work<Outcome | 'abandoned' | 'backpressure'> {
    if (client === undefined)
      return failed(failure('BAD_REQUEST', 'backup must be sent to a node directly, not forwarded'));
    for (;;) {
      if (client.isClosed || clock.now() >= deadline) return 'abandoned';
      const interruption = source?.interruption;
      if (interruption !== undefined) return failed(interruption);
      if (client.isFull) return 'backpressure';
      client.push([new Notification({ chunk: text.read(bytes => bytes >= THRESHOLDS.backupChunkBytes) })]);
      if (text.hash !== undefined) return { ok: true, ...reply };
      yield;
    }
  }
  const proceed = (): void =>
    scheduler.run('backup', sendChunks(), result => {
      if (result === 'backpressure') {
        clock.after(BACKPRESSURE_POLL_MS, proceed);
        return;
      }
      source?.release();
      if (result !== 'abandoned') responder.reply(result);
    });
  proceed();
}
