import { type Clock, TIME_SLICE_MS } from '../../ports/clock.ts';
import { Notification, type Responder } from '../../ports/requests.ts';
import type { SnapshotStream } from '../../ports/storage.ts';
import { FrozenStore } from '../../state/frozen-store.ts';
import { THRESHOLDS } from '../../tuning/thresholds.ts';
import { failure } from '../../wire/errors.ts';
import { failed, type Outcome } from '../../wire/reply.ts';
import type { ReplicaContext } from '../context.ts';

const BACKPRESSURE_POLL_MS = 10;
const RECORDS_PER_DEADLINE_CHECK = 32;

/** A serialised backup, and the fields of the final reply. */
export interface Backup {
  readonly text: SnapshotStream;
  readonly rev: number;
  readonly applied: number;
  readonly hash: string;
}

/**
 * Streams the current state to the client. The backup is downgraded to the lowest feature level that its content
 * allows, so that earlier versions can restore it. The hash in the reply is that of the live store.
 */
export function streamBackup(
  { state, store, storage, clock }: Pick<ReplicaContext, 'state' | 'store' | 'storage' | 'clock'>,
  responder: Responder,
): void {
  const { log, lastApplied: index } = state;
  const position = { index, term: log.termAt(index) ?? 0 };
  const header = { ...position, configuration: state.configurationAt(index), base: position };
  // Copy the store, since writes continue while the backup is sent.
  const frozen = new FrozenStore(store);
  const { copy } = frozen;
  const reply = { rev: copy.rev, applied: index, hash: copy.hash };
  copy.downgradeForBackup();
  const text = storage.snapshots.openStream(header, frozen.records(true));
  sendBackup({ text, ...reply }, responder, clock, frozen);
}

/** Streams the lines of a snapshot to the client, with backpressure, and then replies. */
export function sendBackup(
  { text, ...reply }: Backup,
  responder: Responder,
  clock: Clock,
  source?: Pick<FrozenStore, 'isReleased' | 'release'>,
): void {
  const { client, deadline } = responder;
  /** Sends chunks for one time slice. Returns undefined if there is more to send. */
  const sendSlice = (): Outcome | 'abandoned' | undefined => {
    const sliceDeadline = clock.now() + TIME_SLICE_MS;
    if (client === undefined)
      return failed(failure('BAD_REQUEST', 'backup must be sent to a node directly, not forwarded'));
    if (client.isClosed || sliceDeadline > deadline) return 'abandoned';
    if (source?.isReleased === true)
      return failed(failure('BUSY', 'this node fell behind, and is loading a snapshot; back up again'));
    while (!client.isFull && clock.now() < sliceDeadline) {
      let records = 0;
      const chunk = text.read(bytes => {
        records += 1;
        return (
          bytes >= THRESHOLDS.backupChunkBytes ||
          (records % RECORDS_PER_DEADLINE_CHECK === 0 && clock.now() >= sliceDeadline)
        );
      });
      client.push([new Notification({ chunk })]);
      if (text.hash !== undefined) return { ok: true, ...reply };
    }
    return undefined;
  };
  const proceed = (): void => {
    const outcome = sendSlice();
    if (outcome !== undefined) {
      source?.release();
      if (outcome !== 'abandoned') responder.reply(outcome);
    } else if (client?.isFull === true) clock.after(BACKPRESSURE_POLL_MS, proceed);
    else clock.soon(proceed);
  };
  proceed();
}
