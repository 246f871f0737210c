import { createServer, type IncomingMessage, type Server } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { formatAddress, parseAddress } from '../../src/wire/address.ts';
import { LONGEST_TIMER } from '../../src/wire/limits.ts';

/** Bytes that a caller may send before it is connected. */
const MOST_EARLY = 65_536;

/** Milliseconds of the cluster's time that a message takes in slow motion, so that it can be seen. */
const VISIBLE = 30;
/** The longest delay in slow motion. With a longer one, nodes would treat the connection as broken. */
const MOST_SLOWNESS = 900;

/** A CONNECT request that is not answered yet. */
interface Caller {
  readonly from: string;
  readonly to: string;
  readonly socket: Socket;
  readonly early: Buffer[];
  /** When it may be answered: the request and the answer take the delay of their links. */
  readonly due: number;
}

/** An open tunnel between two nodes. */
interface Tunnel {
  readonly from: string;
  readonly to: string;
  readonly ends: readonly [Socket, Socket];
}

/**
 * The network between the nodes of a lab. It is an HTTP proxy, through which the nodes dial each other. So it knows
 * both ends of each tunnel, and can cut, delay or break each direction.
 *
 * A cut looks like a broken network, not like a closed socket. Bytes are held back, the end of a connection is not
 * reported, and a new CONNECT gets no answer until the cut ends.
 */
export class Switchboard {
  readonly #server: Server;
  readonly #ids = new Map<string, string>();
  readonly #links = new Map<string, Link>();
  readonly #delays = new Map<string, number>();
  /** The delays of single links, by their names. They are added to the delays of the nodes. */
  readonly #linkDelays = new Map<string, number>();
  readonly #sockets = new Set<Socket>();
  readonly #callers = new Set<Caller>();
  #pace = 1;
  readonly #tunnels = new Set<Tunnel>();

  constructor() {
    this.#server = createServer((_request, response) => {
      response.writeHead(405, { allow: 'CONNECT' }).end('this proxy connects the nodes of a raftline lab\n');
    });
    this.#server.on('connect', (request, socket, head) => this.#call(request, socket as Socket, head));
    this.#server.on('connection', socket => {
      this.#sockets.add(socket);
      socket.on('close', () => this.#sockets.delete(socket));
    });
  }

  /** Listens on the loopback, on this port or on one that the system chooses; rejects when it is in use. */
  open(port = 0): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#server.once('error', reject).listen(port, '127.0.0.1', () => resolve());
    });
  }

  /** Adds a node. Only known nodes are connected. */
  register(id: string, address: string): void {
    this.#ids.set(formatAddress(parseAddress(address)), id);
  }

  /** Removes a node. Nobody is connected to it from now on. */
  forget(id: string): void {
    for (const [address, other] of this.#ids) if (other === id) this.#ids.delete(address);
    for (const [name, { from, to }] of this.#links) if (from === id || to === id) this.#links.delete(name);
    this.#delays.delete(id);
    for (const caller of this.#callers) {
      if (caller.from !== id && caller.to !== id) continue;
      this.#callers.delete(caller);
      turnAway(caller.socket, NO_SUCH_NODE);
    }
  }

  /** The value for the `--peer-proxy` of a node. */
  proxyOf(id: string): string {
    const { port } = this.#server.address() as AddressInfo;
    return `http://${id}@127.0.0.1:${port}`;
  }

  /** The link from one node to another. A connection needs the links of both directions. */
  link(from: string, to: string): Link {
    const name = nameOf(from, to);
    let link = this.#links.get(name);
    if (link === undefined) {
      link = new Link(from, to);
      this.#setDelay(link);
      this.#links.set(name, link);
    }
    return link;
  }

  /** Stops all bytes from one node to another. The other direction still works. */
  cut(from: string, to: string): void {
    this.link(from, to).isCut = true;
  }

  /** Ends a cut of one direction. */
  mend(from: string, to: string): void {
    this.link(from, to).isCut = false;
    this.#putThrough();
  }

  /**
   * Cuts all links between nodes of different groups, and ends all other cuts. Nodes without a group form one more
   * group.
   */
  partition(groups: readonly (readonly string[])[]): void {
    const groupOf = (id: string) => groups.findIndex(group => group.includes(id));
    const ids = [...this.#ids.values()];
    for (const from of ids) {
      for (const to of ids) if (from !== to) this.link(from, to).isCut = groupOf(from) !== groupOf(to);
    }
    this.#putThrough();
  }

  /** Ends all cuts. Delays stay. */
  heal(): void {
    for (const link of this.#links.values()) link.isCut = false;
    this.#putThrough();
  }

  /** Delays all messages to and from a node by this many milliseconds. Between two delayed nodes the delays are added. */
  delay(id: string, milliseconds: number): void {
    this.#delays.set(id, milliseconds);
    for (const link of this.#links.values()) this.#setDelay(link);
  }

  /** Sets the speed of the network; 1 is real time. In slow motion each message takes long enough to be seen. */
  set pace(pace: number) {
    this.#pace = pace;
    for (const link of this.#links.values()) this.#setDelay(link);
  }

  #setDelay(link: Link): void {
    const delay = this.#delayOf(link.from, link.to);
    link.delay = delay;
    link.slowness = this.#pace === 1 ? 0 : Math.min(MOST_SLOWNESS, (delay + VISIBLE) / this.#pace - delay);
  }

  /** Delays all messages from one node to another by this many milliseconds. */
  delayLink(from: string, to: string, milliseconds: number): void {
    this.#linkDelays.set(nameOf(from, to), milliseconds);
    this.#setDelay(this.link(from, to));
  }

  #delayOf(from: string, to: string): number {
    const own = this.#linkDelays.get(nameOf(from, to)) ?? 0;
    return own + (this.#delays.get(from) ?? 0) + (this.#delays.get(to) ?? 0);
  }

  /** Breaks the open connections between two nodes. They can dial again at once. */
  reset(a: string, b: string): void {
    for (const { from, to, ends } of this.#tunnels) {
      if ((from === a && to === b) || (from === b && to === a)) for (const end of ends) end.resetAndDestroy();
    }
  }

  /** The links that are cut. */
  get cuts(): [from: string, to: string][] {
    return [...this.#links.values()].filter(link => link.isCut).map(link => [link.from, link.to]);
  }

  /** The nodes that are delayed, with their milliseconds. */
  get delays(): [id: string, milliseconds: number][] {
    return [...this.#delays].filter(([, milliseconds]) => milliseconds > 0);
  }

  async close(): Promise<void> {
    const closed = new Promise<void>(resolve => this.#server.close(() => resolve()));
    for (const socket of this.#sockets) socket.destroy();
    await closed;
  }

  #call(request: IncomingMessage, socket: Socket, head: Buffer): void {
    socket.on('error', () => socket.destroy());
    const from = userOf(request);
    if (from === undefined || ![...this.#ids.values()].includes(from)) {
      turnAway(socket, '407 Proxy Authentication Required\r\nProxy-Authenticate: Basic realm="raftline"');
      return;
    }
    const to = this.#ids.get(request.url ?? '');
    if (to === undefined) {
      turnAway(socket, NO_SUCH_NODE);
      return;
    }
    const roundTrip = this.link(from, to).delay + this.link(to, from).delay;
    const caller = { from, to, socket, early: [head], due: performance.now() + roundTrip };
    this.#callers.add(caller);
    // The socket is read meanwhile, since otherwise its end would not be noticed.
    let early = head.length;
    socket.on('data', bytes => {
      early += bytes.length;
      if (early > MOST_EARLY) socket.destroy();
      else caller.early.push(bytes);
    });
    socket.on('end', () => {
      if (this.#callers.has(caller)) socket.destroy();
    });
    socket.on('close', () => this.#callers.delete(caller));
    if (roundTrip > 0) setTimeout(() => this.#putThrough(), roundTrip + 1).unref();
    this.#putThrough();
  }

  /** Connects the callers whose delay is over, if neither direction is cut. */
  #putThrough(): void {
    for (const caller of this.#callers) {
      const { from, to, due } = caller;
      if (due > performance.now() || this.link(from, to).isCut || this.link(to, from).isCut) continue;
      this.#callers.delete(caller);
      this.#connect(caller);
    }
  }

  #connect({ from, to, socket, early }: Caller): void {
    const address = [...this.#ids].find(([, id]) => id === to)?.[0] ?? '';
    const far = connect({ ...parseAddress(address), allowHalfOpen: true, noDelay: true });
    this.#sockets.add(far);
    const refused = () => turnAway(socket, '502 Nobody Listens There');
    socket.pause();
    far.once('error', refused);
    far.on('close', () => this.#sockets.delete(far));
    const gone = () => far.destroy();
    socket.once('close', gone);
    far.once('connect', () => {
      far.off('error', refused).on('error', () => far.destroy());
      socket.off('close', gone).removeAllListeners('data').setNoDelay(true);
      socket.write('HTTP/1.1 200 Connected\r\n\r\n');
      for (const bytes of early) far.write(bytes);
      const tunnel: Tunnel = { from, to, ends: [socket, far] };
      this.#tunnels.add(tunnel);
      for (const end of tunnel.ends) end.on('close', () => this.#tunnels.delete(tunnel));
      this.link(from, to).carry(socket, far);
      this.link(to, from).carry(far, socket);
    });
  }
}

const NO_SUCH_NODE = '404 No Such Node';

/** The name of the link in one direction. */
function nameOf(from: string, to: string): string {
  return `${from}>${to}`;
}

function turnAway(socket: Socket, status: string): void {
  socket.end(`HTTP/1.1 ${status}\r\n\r\n`, () => socket.destroy());
}

/** The user of `Proxy-Authorization: Basic`, which is the id of the node that dials. */
function userOf(request: IncomingMessage): string | undefined {
  const encoded = /^Basic (\S+)$/i.exec(request.headers['proxy-authorization'] ?? '')?.[1];
  return encoded && Buffer.from(encoded, 'base64').toString('utf8').split(':')[0];
}

/** Bytes that one direction of a tunnel holds back. Beyond that, its source is not read. */
const MOST_HELD = 4_194_304;

/**
 * Carries the bytes from one node to another, whichever of the two has dialled. Its settings apply to all tunnels
 * between them, also to later ones. A cut loses no bytes: like TCP over a broken network, the link delivers them
 * late.
 */
export class Link {
  readonly from: string;
  readonly to: string;
  readonly #flows = new Set<Flow>();
  #isCut = false;
  #delay = 0;

  constructor(from: string, to: string) {
    this.from = from;
    this.to = to;
  }

  get isCut(): boolean {
    return this.#isCut;
  }

  set isCut(isCut: boolean) {
    this.#isCut = isCut;
    for (const flow of this.#flows) flow.move();
  }

  /** Milliseconds that each byte takes. A new delay applies to later bytes. */
  get delay(): number {
    return this.#delay;
  }

  set delay(delay: number) {
    this.#delay = delay;
  }

  /** Milliseconds that slow motion adds. The handshake of a connection is not delayed, since nodes do not wait longer for it. */
  slowness = 0;

  /** Carries all bytes from `source` to `target`, until one of the sockets is closed. */
  carry(source: Socket, target: Socket): void {
    const flow = new Flow(this, source, target);
    this.#flows.add(flow);
    target.on('close', () => this.#flows.delete(flow));
  }
}

/** Some bytes, or the end of the source, and when they may arrive. */
interface Chunk {
  readonly content: Buffer | 'end' | 'reset';
  readonly due: number;
}

/** One direction of one tunnel. It passes bytes on in order, when their delay is over. */
class Flow {
  readonly #link: Link;
  readonly #source: Socket;
  readonly #target: Socket;
  readonly #chunks: Chunk[] = [];
  #held = 0;
  #hasBegun = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(link: Link, source: Socket, target: Socket) {
    this.#link = link;
    this.#source = source;
    this.#target = target;
    let hasEnded = false;
    source.on('data', bytes => this.#take(bytes));
    source.on('end', () => {
      hasEnded = true;
      this.#take('end');
    });
    source.on('close', () => {
      if (!hasEnded) this.#take('reset');
    });
    target.on('drain', () => this.move());
    target.on('close', () => clearTimeout(this.#timer));
    this.move();
  }

  #take(content: Chunk['content']): void {
    const slowness = this.#hasBegun ? this.#link.slowness : 0;
    this.#hasBegun = true;
    this.#chunks.push({ content, due: performance.now() + this.#link.delay + slowness });
    if (typeof content === 'object') this.#held += content.length;
    this.move();
  }

  /** Passes on what is due. Called for the timer, the `drain` of the target, new bytes, and the end of a cut. */
  move(): void {
    clearTimeout(this.#timer);
    for (let next = this.#chunks[0]; next !== undefined && this.#isOpen(); next = this.#chunks[0]) {
      const wait = next.due - performance.now();
      if (wait > 0) {
        this.#timer = setTimeout(() => this.move(), Math.min(wait, LONGEST_TIMER));
        break;
      }
      this.#chunks.shift();
      this.#deliver(next.content);
    }
    if (this.#link.isCut || this.#held >= MOST_HELD) this.#source.pause();
    else this.#source.resume();
  }

  #isOpen(): boolean {
    return !this.#link.isCut && (this.#target.destroyed || !this.#target.writableNeedDrain);
  }

  #deliver(content: Chunk['content']): void {
    if (content === 'end') this.#target.end();
    else if (content === 'reset') this.#target.resetAndDestroy();
    else {
      this.#held -= content.length;
      if (this.#target.writable) this.#target.write(content);
    }
  }
}
