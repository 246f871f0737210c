import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import type { Message } from '../../../src/raft/messages.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { eventually } from '../cluster.ts';

/** Plays one peer of a small server, with the messages that a test gives it. */
export class ScriptedPeer {
  /** What the server has sent, and `next` has not taken yet. */
  readonly received: Message[] = [];
  /** Called for each message, in place of adding it to `received`. */
  onMessage = (message: Message): void => void this.received.push(message);
  readonly #id: string;
  readonly #listener = createServer(socket => this.#read(socket));
  readonly #sockets = new Set<Socket>();
  #outgoing: Socket | undefined;
  #isGreeted = false;

  constructor(id: string) {
    this.#id = id;
  }

  /** Accepts the server's connections, and opens one to it. */
  async link(ownAddress: string, serverAddress: string): Promise<void> {
    if (!this.#listener.listening) await once(this.#listener.listen(parseAddress(ownAddress)), 'listening');
    await eventually(`the server has connected to ${this.#id}`, () => this.#isGreeted);
    await this.dial(serverAddress);
  }

  /** Only opens a connection, as a node does whose address the server lacks. */
  async dial(serverAddress: string): Promise<void> {
    this.#outgoing = connect({ ...parseAddress(serverAddress), noDelay: true });
    this.#read(this.#outgoing);
    await once(this.#outgoing, 'connect');
    this.#outgoing.write(`"peer ${this.#id}"\n`);
  }

  #read(socket: Socket): void {
    this.#sockets.add(socket);
    socket.on('close', () => {
      this.#sockets.delete(socket);
      this.#isGreeted = false;
    });
    createInterface({ input: socket })
      .on('error', () => socket.destroy())
      .on('line', line => {
        const message: string | Message = JSON.parse(line);
        if (typeof message === 'string') this.#isGreeted = true;
        else this.onMessage(message);
      });
  }

  send(message: Message): void {
    this.#outgoing?.write(`${JSON.stringify(message)}\n`);
  }

  /** Takes the first message of one of these types, and discards the messages before it. */
  async next<Type extends Message['type']>(...types: Type[]): Promise<Extract<Message, { type: Type }>> {
    const offset = () => this.received.findIndex(({ type }) => types.includes(type as Type));
    await eventually(`${this.#id} has received ${types.join(' or ')}`, () => offset() !== -1);
    return this.received.splice(0, offset() + 1).at(-1) as Extract<Message, { type: Type }>;
  }

  /** Whether the server has ended, and everything that it sent has been read. */
  get isDisconnected(): boolean {
    return this.#sockets.size === 0;
  }

  /** Closes the connections, but accepts new ones. */
  disconnect(): void {
    this.#isGreeted = false;
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Looks like a crash to the server: the connections close, and new ones are refused. */
  async close(): Promise<void> {
    const closed = new Promise(resolve => this.#listener.close(resolve));
    this.disconnect();
    await closed;
  }
}
