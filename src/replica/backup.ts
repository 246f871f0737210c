import { imageOf } from '../state/image.ts';
import { Store } from '../state/store.ts';
import { type Clock, TIME_SLICE } from '../ports/clock.ts';
import { Notification, type Responder } from '../ports/requests.ts';
import type { SnapshotText } from '../ports/storage.ts';
import { failure } from '../wire/errors.ts';
import { failed } from '../wire/reply.ts';
import type { ReplicaContext } from './context.ts';

/** Characters of a chunk of a backup. */
const CHUNK = 65_536;
/** Milliseconds between two checks of a client that does not read the chunks. */
const PAUSE = 10;
/** Records between two checks of the clock. */
const LOOK = 32;

/** A backup that is being sent: its text, and what the reply says of it. */
export interface Backup {
  readonly text: SnapshotText;
  readonly rev: number;
  readonly applied: number;
  readonly hash: string;
}

/**
 * Sends the present state to the client. The backup has the lowest level that its content allows, so that every version
 * that can restore it accepts it. The hash in the reply is that of the cluster.
 */
export function backUp(
  { state, store, storage, clock }: Pick<ReplicaContext, 'state' | 'store' | 'storage' | 'clock'>,
  responder: Responder,
): void {
  const { log, applied: index } = state;
  const position = { index, term: log.termAt(index) ?? 0 };
  const head = { ...position, configuration: state.configurationAt(index), base: position };
  // The store can change while the backup is sent.
  const copy = new Store(store);
  const reply = { rev: copy.rev, applied: index, hash: copy.hash };
  copy.lower();
  const text = storage.snapshots.textOf(head, imageOf(copy, true));
  sendBackup({ text, ...reply }, responder, clock);
}

/**
 * Sends a backup to a client: the lines of a snapshot as pushes, and then the reply. It makes chunks only as fast as
 * the client reads them.
 */
export function sendBackup({ text, ...reply }: Backup, responder: Responder, clock: Clock): void {
  const { client, deadline } = responder;
  if (client === undefined) {
    responder.answer(failed(failure('BAD_REQUEST', 'backup must be sent to a node directly, not forwarded')));
    return;
  }
  const slice = (): void => {
    const end = clock.now() + TIME_SLICE;
    // The client has gone, or has already got a timeout.
    if (client.isGone || end > deadline) return;
    while (!client.isFull && clock.now() < end) {
      let records = 0;
      const chunk = text.read(characters => {
        records += 1;
        return characters >= CHUNK || (records % LOOK === 0 && clock.now() >= end);
      });
      client.push(new Notification({ chunk }));
      if (text.hash === undefined) continue;
      responder.answer({ ok: true, ...reply });
      return;
    }
    if (client.isFull) clock.after(PAUSE, slice);
    else clock.soon(slice);
  };
  slice();
}
