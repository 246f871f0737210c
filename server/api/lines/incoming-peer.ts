import type { Socket } from 'node:net';
import type { ClientConnection, ConnectionHandler } from '../../net/client-connection.ts';
import type { Frontend } from '../../net/frontend.ts';
import type { LineInput } from '../../net/line-input.ts';
import type { PeerConnection, PeerSession } from '../../net/security.ts';
import { EVERY_SWEEP } from '../../net/sweep-schedule.ts';
import { MAX_PEER_MESSAGE_BYTES } from '../../peers/frames.ts';
import { sendReceipts } from '../../peers/incoming-lines.ts';

/** A connection from another node. A client `Connection` carries its handshake, and then hands over its input. */
export class IncomingPeer implements PeerConnection {
  readonly socket: Socket;
  readonly hasWrongTransport: boolean;
  readonly #server: Frontend;
  readonly #connection: ClientConnection;
  readonly #input: LineInput;

  constructor(server: Frontend, connection: ClientConnection, input: LineInput) {
    this.socket = connection.socket;
    this.hasWrongTransport = server.acceptHttp2 !== undefined;
    this.#server = server;
    this.#connection = connection;
    this.#input = input;
  }

  get bytesReceived(): number {
    return this.#connection.bytesReceived;
  }

  /** Passes all further lines to the session. A peer is exempt from the limits and the backpressure of clients. */
  start(session: PeerSession): ConnectionHandler {
    const { socket } = this;
    const input = this.#input;
    this.#connection.becomePeer();
    input.trustSender(MAX_PEER_MESSAGE_BYTES, {
      onLine: (line, bytes) => session.receiveLine(line, bytes),
      onEnd: () => socket.end(() => this.destroy()),
    });
    const { clock } = this.#server;
    socket.on('data', (chunk: Buffer) => input.receive(chunk));
    socket.once('close', () => session.onClosed());
    sendReceipts(socket, clock);
    return {
      sweepDueAt: EVERY_SWEEP,
      sweep: now => input.hasTimedOut(now, this.#server.partialLineTimeoutMs) && this.destroy(),
    };
  }

  destroy(): void {
    this.#input.destroy();
    this.socket.destroy();
  }
}
