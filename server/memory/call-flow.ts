import { Admission, type ProtocolCosts } from './admission.ts';
import { Backlog } from './backlog.ts';
import type { ConnectionFlow } from './connection-flow.ts';
import { ABANDONED_CALL_BYTES } from './flow-control.ts';

/** The part of a connection's memory that one gRPC call or HTTP request holds. Closing it releases everything. */
export class CallFlow extends Backlog {
  readonly #connection: ConnectionFlow;
  #stateBytes = 0;
  #admission: Admission | undefined;
  #isClosed = false;

  /** `stateBytes`: the memory of the objects that the protocol allocates for one call. */
  constructor(connection: ConnectionFlow, stateBytes: number) {
    super(connection.control);
    this.#connection = connection;
    this.addState(stateBytes);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get requestBytes(): number {
    return this.#admission?.bytes ?? 0;
  }

  addState(bytes: number): void {
    if (this.#isClosed) return;
    this.#stateBytes += bytes;
    this.#connection.calls.add(bytes);
  }

  /** Starts the admission of this call's request, which closes with the call. */
  admit(costs: ProtocolCosts): Admission {
    this.#admission = new Admission(this.#connection, costs);
    if (this.#isClosed) this.#admission.close();
    return this.#admission;
  }

  /** Adds unread output, or subtracts what the client has read if `bytes` is negative. */
  addUnread(bytes: number): void {
    if (this.#isClosed) return;
    this.count(bytes);
    this.#connection.addUnread(bytes);
  }

  /** Called before a call ends early, since its work may go on. */
  abandon(): void {
    if (this.#isClosed) return;
    if (this.#admission === undefined) this.#connection.control.addAbandoned(ABANDONED_CALL_BYTES);
    else this.#admission.abandon();
  }

  close(): void {
    if (this.#isClosed) return;
    if (this.unreadBytes > 0) this.addUnread(-this.unreadBytes);
    this.#isClosed = true;
    this.#connection.calls.release(this.#stateBytes);
    this.#admission?.close();
  }
}
