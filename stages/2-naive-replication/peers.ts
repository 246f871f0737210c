/**
 * Messages between nodes, as JSON lines. Each node connects to every other one, sends on the connections that it opened,
 * and receives on those that it accepted. A connection starts with a greeting that names the sender:
 *
 *     "peer n1"
 *     {"type":"replicate","number":1,"command":{"op":"set","key":"/app/db","value":"pg"}}
 *
 * From stage 8 on, a node may hear from a new member whose address it does not know yet. It answers on that member's own
 * connection.
 *
 * A message that cannot be sent now is dropped: the caller has to cope with loss anyway. Nodes trust each other, so
 * nothing is validated.
 */
import { EventEmitter } from 'node:events';
import { connect, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import createDebug from 'debug';
import ndjson from 'ndjson';
import { parseAddress } from '../../src/wire/address.ts';
import type { Flags } from './flags.ts';

const debug = createDebug('raftline:peers');

export const RECONNECT_DELAY_MS = 100;
/** A peer that has stopped reading must not fill this node's memory. */
const MAX_BACKLOG_BYTES = 16 * 1_048_576;

export interface PeerEvents<Message> {
  message: [from: string, message: Message];
  /** A connection to or from the peer has opened. Earlier messages in that direction may have been lost. */
  up: [peer: string];
  /** The connection to the peer has closed, or could not be opened. */
  down: [peer: string, error?: NodeJS.ErrnoException];
}

export class Peers<Message extends object> extends EventEmitter<PeerEvents<Message>> {
  /** The first bytes of a peer's connection. */
  readonly preface = '"peer ';
  readonly #id: string;
  /** The connections that this node has opened, and those that it has accepted, by peer. */
  readonly #opened = new Map<string, Socket>();
  readonly #accepted = new Map<string, Socket>();

  constructor({ id, nodes }: Flags) {
    super();
    this.#id = id;
    for (const node of nodes) this.add(node.id, node.address);
  }

  /** Stays connected to a node from now on. Does nothing for one that is already known. */
  add(peer: string, address: string): void {
    if (peer !== this.#id && !this.#opened.has(peer)) this.#connect(peer, address);
  }

  #connect(peer: string, address: string): void {
    const socket = connect({ ...parseAddress(address), noDelay: true }, () => this.emit('up', peer));
    this.#opened.set(peer, socket);
    socket.write(`"peer ${this.#id}"\n`);
    readLines<Message>(socket, message => this.emit('message', peer, message));
    socket.on('error', error => debug('%s: %s', peer, error.message));
    socket.on('close', () => {
      this.emit('down', peer, socket.errored ?? undefined);
      setTimeout(() => this.#connect(peer, address), RECONNECT_DELAY_MS);
    });
  }

  /** Returns false if the message was dropped. True does not mean that it will arrive. */
  send(to: string, message: Message): boolean {
    const socket = this.#opened.get(to) ?? this.#accepted.get(to);
    if (socket?.readyState !== 'open' || socket.writableLength > MAX_BACKLOG_BYTES) return false;
    debug('%s → %s %j', this.#id, to, message);
    socket.write(`${JSON.stringify(message)}\n`);
    return true;
  }

  /** Receives the messages of a connection that a peer has opened. */
  accept(socket: Socket): void {
    let from = '';
    readLines<string | Message>(socket, line => {
      if (typeof line === 'string') {
        from = line.slice('peer '.length);
        this.#accepted.set(from, socket);
        this.emit('up', from);
      } else this.emit('message', from, line);
    });
  }
}

function readLines<Line>(socket: Socket, receive: (line: Line) => void): void {
  const lines = pipeline(socket, ndjson.parse(), () => socket.destroy());
  // The parser would catch what a listener throws, but a node that breaks an invariant has to stop.
  lines.on('data', line => process.nextTick(receive, line));
}
