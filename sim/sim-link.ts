import { type NodeMessage, raftCodec } from '../src/peers/codec.ts';
import { FrameReader, frameText } from '../src/peers/frames.ts';
import type { Handshake } from '../src/peers/handshake.ts';
import { FIRST_WAIT, LONGEST_WAIT } from '../src/peers/link.ts';
import type { LinkEvents, PeerLink } from '../src/peers/peers.ts';
import type { Frame } from '../src/ports/transport.ts';
import type { PeerConnection, PeerSession } from '../src/net/security.ts';
import type { Outcome } from '../src/wire/reply.ts';
import type { Timeline } from './core/timeline.ts';
import { MS } from './event-loop.ts';
import type { SimRoad } from './sim-road.ts';
import { messageOf, violated } from './violation.ts';

/** One end of a link: a process, or nothing while its machine is down. */
export interface LinkEnd {
  readonly id: string;
  /** The number of processes that have run here. */
  readonly life: number;
  readonly isRunning: boolean;
  /** Called when a socket has data. */
  arrive(run: () => void): void;
  /** Answers the handshake of another node. */
  accept(
    hello: Readonly<Record<string, unknown>>,
    connection: PeerConnection,
  ): { outcome: Outcome; session?: PeerSession };
  /** The session that receives the messages of another node, if there is one. */
  sessionOf(id: string): PeerSession | undefined;
}

export interface LinkOptions {
  readonly timeline: Timeline;
  readonly road: SimRoad;
  readonly from: LinkEnd;
  /** The node at the address, if there is one. */
  readonly to: LinkEnd | undefined;
  readonly handshake: Handshake;
  readonly events: LinkEvents;
  /** Called for every message when it leaves. */
  readonly onSend: (from: string, to: string, message: NodeMessage) => void;
  /** Called for every message when it arrives. If it returns false, the message is lost. */
  readonly onArrival: (from: string, to: string, message: NodeMessage) => boolean;
  /** Whether messages may still arrive after their connection broke. */
  readonly isHaunted: boolean;
}

/** The most characters in flight. More are refused, as by the real link. */
const MOST_QUEUED = 16_777_216;

/** The message of each frame, by its header. */
const contents = new WeakMap<Frame['header'], NodeMessage>();

/** The codec of real nodes, which also records the message for the simulated network. */
export const simCodec: typeof raftCodec = {
  encode: message => {
    const frame = raftCodec.encode(message);
    contents.set(frame.header, message);
    return frame;
  },
  decode: (header, lines) => contents.get(header) ?? raftCodec.decode(header, lines),
};

/** Reads a frame with the limits of a real node, which closes the connection if a frame exceeds them. */
function readFrame(text: string): Frame | undefined {
  const reader = new FrameReader();
  try {
    return text.split('\n').reduce<Frame | undefined>((_, line) => reader.add(line), undefined);
  } catch (error) {
    violated(
      'a frame is within the limits of its receiver',
      `${text.length} characters: ${messageOf(error)}`,
    );
  }
}

/** The link of a process to another node. It reconnects when its connection breaks. The network below it may be cut. */
export class SimLink implements PeerLink {
  readonly #options: LinkOptions;
  readonly #life: number;
  #isUp = false;
  #isClosed = false;
  /** Whether a handshake is pending. */
  #isGreeting = false;
  /** Messages that wait for the connection. */
  #awaited: Frame[] | undefined;
  /** The number of connections so far. */
  #epoch = 0;
  #queued = 0;
  /** Closes the other end of this connection. */
  #session: PeerSession | undefined;

  constructor(options: LinkOptions) {
    this.#options = options;
    this.#life = options.from.life;
    options.road.onBreak = () => this.reset();
    this.#dial(FIRST_WAIT * MS);
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  get #isOver(): boolean {
    const { from } = this.#options;
    return this.#isClosed || !from.isRunning || from.life !== this.#life;
  }

  #dial(wait: number): void {
    const { to, timeline, road } = this.#options;
    const epoch = this.#epoch;
    timeline.after(road.delay() * 2, () => {
      if (epoch !== this.#epoch || this.#isOver) return;
      if (to?.isRunning === true && !road.isCut) this.#call(to, wait);
      else this.#dialLater(wait);
    });
  }

  #dialLater(wait: number): void {
    const { timeline, road } = this.#options;
    const epoch = this.#epoch;
    const next = Math.min(wait * 2, LONGEST_WAIT * MS);
    timeline.after(wait / 2 + road.delay() + (road.chance(0.5) ? wait / 2 : 0), () => {
      if (epoch === this.#epoch && !this.#isOver) this.#dial(next);
    });
  }

  /** Called when the connection is open: sends the handshake, and waits for its answer. */
  #call(to: LinkEnd, wait: number): void {
    const { from, handshake } = this.#options;
    const epoch = this.#epoch;
    this.#isGreeting = true;
    const hello = JSON.parse(JSON.stringify(handshake)) as Readonly<Record<string, unknown>>;
    to.arrive(() => {
      if (epoch !== this.#epoch || this.#isOver) return;
      const { outcome, session } = to.accept(hello, { destroy: () => this.#destroyed(epoch) });
      if (epoch !== this.#epoch) return;
      this.#session = session;
      from.arrive(() => {
        if (epoch !== this.#epoch || this.#isOver) return;
        if (session !== undefined) {
          const awaited = this.#awaited ?? [];
          this.#isUp = true;
          this.#awaited = undefined;
          this.#options.events.up();
          for (const frame of awaited) this.send(frame);
        } else this.#refused(outcome, wait);
      });
    });
  }

  redial(): void {
    if (this.#isUp || this.#isGreeting || this.#isOver) return;
    this.#epoch += 1;
    this.#awaited ??= [];
    this.#dial(FIRST_WAIT * MS);
  }

  #refused(outcome: Outcome, wait: number): void {
    this.#isGreeting = false;
    this.#awaited = undefined;
    if (outcome.ok || outcome.error.retry === true) {
      this.#dialLater(wait);
      return;
    }
    this.#dialLater(LONGEST_WAIT);
    this.#options.events.refused?.(outcome.error);
  }

  /** Called when the other end has closed the connection. */
  #destroyed(epoch: number): void {
    if (epoch !== this.#epoch) return;
    this.#session = undefined;
    this.reset();
  }

  /** Breaks the connection. Both ends notice it, and this one reconnects. */
  reset(): void {
    const { from, timeline, road, events } = this.#options;
    const wasUp = this.#isUp;
    this.#end();
    if (this.#isOver) return;
    if (wasUp) from.arrive(() => events.down(true));
    const epoch = this.#epoch;
    timeline.after(road.delay() + (FIRST_WAIT * MS) / 2, () => {
      if (epoch === this.#epoch && !this.#isOver) this.#dial(FIRST_WAIT * MS);
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#end();
  }

  #end(): void {
    const session = this.#session;
    this.#isUp = false;
    this.#isGreeting = false;
    this.#awaited = undefined;
    this.#epoch += 1;
    this.#session = undefined;
    if (session !== undefined) this.#options.to?.arrive(() => session.closed());
  }

  send(frame: Frame): boolean {
    const { road, from, to, onSend } = this.#options;
    if (!this.#isUp) return (this.#awaited?.push(frame) ?? 0) > 0;
    if (this.#queued > MOST_QUEUED) return false;
    const message = contents.get(frame.header);
    if (message !== undefined && to !== undefined) onSend(from.id, to.id, message);
    const text = frameText(frame);
    const epoch = this.#epoch;
    // Only messages of the core may arrive twice. A forwarded request would take effect twice.
    const { type } = frame.header;
    const isForwarding = type === 'forward' || type === 'forwarded';
    this.#queued += text.length;
    road.carry(!isForwarding, () => {
      this.#queued = Math.max(0, this.#queued - text.length);
      const isLate = epoch !== this.#epoch;
      if (isLate && (isForwarding || !this.#options.isHaunted || road.chance(0.5))) return;
      this.#deliver(text, isLate);
    });
    return true;
  }

  #deliver(text: string, isLate: boolean): void {
    const { from, to, onArrival } = this.#options;
    if (to?.isRunning !== true) return;
    const session = isLate ? to.sessionOf(from.id) : this.#session;
    to.arrive(() => {
      const frame = readFrame(text);
      if (frame === undefined || session === undefined) return;
      const message = raftCodec.decode(frame.header, frame.lines);
      contents.set(frame.header, message);
      if (onArrival(from.id, to.id, message)) session.receive(frame);
    });
  }
}
