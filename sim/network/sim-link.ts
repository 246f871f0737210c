import type { PeerConnection, PeerSession } from '../../server/net/security.ts';
import { type NodeMessage, raftCodec } from '../../server/peers/codec.ts';
import { FrameReader, frameText } from '../../server/peers/frames.ts';
import type { Handshake } from '../../server/peers/handshake.ts';
import { INITIAL_BACKOFF_MS, MAX_BACKOFF_MS } from '../../server/peers/link.ts';
import type { LinkEvents, PeerLink } from '../../server/peers/peers.ts';
import type { Frame } from '../../server/ports/transport.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { messageOf, violated } from '../checks/violation.ts';
import type { Timeline } from '../core/timeline.ts';
import { MS } from '../world/event-loop.ts';
import type { NetworkPath } from './network-path.ts';

/** One end of a link: a simulated node, which may be down. */
export interface LinkEnd {
  readonly id: string;
  /** Incremented each time the node starts. */
  readonly incarnation: number;
  readonly isRunning: boolean;
  /** Called when a socket has data. */
  runIoCallback(run: () => void): void;
  /** Answers the handshake of another node. */
  accept(
    parsedHandshake: Readonly<Record<string, unknown>>,
    connection: PeerConnection,
  ): { outcome: Outcome; session?: PeerSession };
  /** The session that receives the messages of another node, if there is one. */
  sessionOf(id: string): PeerSession | undefined;
}

export interface LinkOptions {
  readonly timeline: Timeline;
  readonly path: NetworkPath;
  readonly from: LinkEnd;
  readonly to: LinkEnd | undefined;
  readonly handshake: Handshake;
  readonly events: LinkEvents;
  /** Called for every message when it leaves. */
  readonly onSend: (from: string, to: string, message: NodeMessage) => void;
  /** Called for every message on arrival. Returning false drops the message. */
  readonly onArrival: (from: string, to: string, message: NodeMessage) => boolean;
  /** Whether messages may still arrive after their connection broke. */
  readonly deliversStaleMessages: boolean;
  /** Whether a refused connection goes unnoticed, so that only timeouts start elections. */
  readonly hidesRefusals?: boolean;
}

/** The same limit as in the production link. */
const MAX_QUEUED_CHARS = 16_777_216;

interface FramedMessage {
  readonly frame: Frame;
  readonly message: NodeMessage;
}

/**
 * The message that was encoded or decoded last. A node sends a frame as soon as it is encoded, and decodes one as soon as it
 * arrives, so one slot is enough. A WeakMap of all frames is costly for the garbage collector.
 */
let lastFramedMessage: FramedMessage | undefined;

/** The codec of real nodes, which also records the message for the simulated network. */
export const simCodec: typeof raftCodec = {
  encode: message => {
    const frame = raftCodec.encode(message);
    lastFramedMessage = { frame, message };
    return frame;
  },
  decode: (header, lines) =>
    lastFramedMessage?.frame.header === header ? lastFramedMessage.message : raftCodec.decode(header, lines),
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
  readonly #incarnation: number;
  #isUp = false;
  #isClosed = false;
  #isHandshaking = false;
  /** Messages that wait for the connection. */
  #waitingFrames: FramedMessage[] | undefined;
  /** Incremented when a connection closes or is redialled, so that callbacks of older connections can be ignored. */
  #connectionEpoch = 0;
  #queuedChars = 0;
  /** The session at the receiving node, which must be notified when the connection closes. */
  #session: PeerSession | undefined;

  constructor(options: LinkOptions) {
    this.#options = options;
    this.#incarnation = options.from.incarnation;
    options.path.breakConnection = () => this.reset();
    this.#dial(INITIAL_BACKOFF_MS * MS);
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  get #hasWaitingFrames(): boolean {
    return (this.#waitingFrames?.length ?? 0) > 0;
  }

  get #isDefunct(): boolean {
    const { from } = this.#options;
    return this.#isClosed || !from.isRunning || from.incarnation !== this.#incarnation;
  }

  #dial(backoffUs: number): void {
    const { from, to, timeline, path, events, hidesRefusals } = this.#options;
    const epoch = this.#connectionEpoch;
    timeline.after(path.sampleDelay() * 2, () => {
      if (epoch !== this.#connectionEpoch || this.#isDefunct) return;
      if (path.isCut) this.#dialLater(backoffUs);
      else if (to?.isRunning === true && !path.isRefusing) this.#sendHandshake(to, backoffUs);
      else {
        if (!hidesRefusals) from.runIoCallback(() => events.onRefused?.());
        this.#dialLater(backoffUs);
      }
    });
  }

  #dialLater(backoffUs: number): void {
    const { timeline, path } = this.#options;
    const epoch = this.#connectionEpoch;
    const next = Math.min(backoffUs * 2, MAX_BACKOFF_MS * MS);
    timeline.after(backoffUs / 2 + path.sampleDelay() + (path.chance(0.5) ? backoffUs / 2 : 0), () => {
      if (epoch === this.#connectionEpoch && !this.#isDefunct) this.#dial(next);
    });
  }

  /** Called when the connection is open: sends the handshake, and waits for its reply. */
  #sendHandshake(to: LinkEnd, backoffUs: number): void {
    const { from, handshake } = this.#options;
    const epoch = this.#connectionEpoch;
    this.#isHandshaking = true;
    const parsedHandshake = JSON.parse(JSON.stringify(handshake)) as Readonly<Record<string, unknown>>;
    to.runIoCallback(() => {
      if (epoch !== this.#connectionEpoch || this.#isDefunct) return;
      const { outcome, session } = to.accept(parsedHandshake, { destroy: () => this.#onRemoteClose(epoch) });
      if (epoch !== this.#connectionEpoch) return;
      this.#session = session;
      from.runIoCallback(() => {
        if (epoch !== this.#connectionEpoch || this.#isDefunct) return;
        if (session !== undefined) {
          const waitingFrames = this.#waitingFrames ?? [];
          this.#isUp = true;
          this.#waitingFrames = undefined;
          this.#options.events.onUp();
          for (const waiting of waitingFrames) this.#transmit(waiting);
        } else this.#onRejected(outcome, backoffUs);
      });
    });
  }

  redial(): void {
    if (this.#isUp || this.#isHandshaking || this.#isDefunct) return;
    this.#connectionEpoch += 1;
    this.#waitingFrames ??= [];
    this.#dial(INITIAL_BACKOFF_MS * MS);
  }

  #onRejected(outcome: Outcome, backoffUs: number): void {
    this.#isHandshaking = false;
    const hasLostMessages = this.#hasWaitingFrames;
    this.#waitingFrames = undefined;
    if (hasLostMessages) this.#options.events.onDown(false);
    if (outcome.ok || outcome.error.retry === true) {
      this.#dialLater(backoffUs);
      return;
    }
    this.#dialLater(MAX_BACKOFF_MS * MS);
    this.#options.events.onRejected?.(outcome.error);
  }

  #onRemoteClose(epoch: number): void {
    if (epoch !== this.#connectionEpoch) return;
    this.#session = undefined;
    this.reset();
  }

  /** Breaks the connection. Both ends notice, and the dialling end reconnects. */
  reset(): void {
    const { from, timeline, path, events } = this.#options;
    const wasUp = this.#isUp;
    const hasLostMessages = wasUp || this.#hasWaitingFrames;
    this.#closeConnection();
    if (this.#isDefunct) return;
    if (hasLostMessages) from.runIoCallback(() => events.onDown(wasUp));
    const epoch = this.#connectionEpoch;
    timeline.after(path.sampleDelay() + (INITIAL_BACKOFF_MS * MS) / 2, () => {
      if (epoch === this.#connectionEpoch && !this.#isDefunct) this.#dial(INITIAL_BACKOFF_MS * MS);
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#closeConnection();
  }

  #closeConnection(): void {
    const session = this.#session;
    this.#isUp = false;
    this.#isHandshaking = false;
    this.#waitingFrames = undefined;
    this.#connectionEpoch += 1;
    this.#session = undefined;
    if (session !== undefined) this.#options.to?.runIoCallback(() => session.onClosed());
  }

  send(frame: Frame): boolean {
    if (lastFramedMessage?.frame !== frame)
      throw new Error('a frame must be sent before the next one is encoded');
    return this.#transmit(lastFramedMessage);
  }

  #transmit(framed: FramedMessage): boolean {
    const { frame, message } = framed;
    const { path, from, to, onSend } = this.#options;
    if (!this.#isUp) return (this.#waitingFrames?.push(framed) ?? 0) > 0;
    if (this.#queuedChars > MAX_QUEUED_CHARS) return false;
    if (to !== undefined) onSend(from.id, to.id, message);
    const text = frameText(frame);
    const epoch = this.#connectionEpoch;
    // Only Raft messages may be duplicated. A duplicate of a forwarded request would take effect twice.
    const { type } = frame.header;
    const isForwarding = type === 'forward' || type === 'forwarded';
    // A message leaves the queue when it is lost, or when its first copy arrives.
    let queuedChars = 0;
    const isUnderWay = path.transmit(!isForwarding, () => {
      this.#queuedChars -= queuedChars;
      queuedChars = 0;
      const isStale = epoch !== this.#connectionEpoch;
      if (isStale && (isForwarding || !this.#options.deliversStaleMessages || path.chance(0.5))) return;
      this.#deliver(text, isStale);
    });
    if (isUnderWay) queuedChars = text.length;
    this.#queuedChars += queuedChars;
    return true;
  }

  #deliver(text: string, isStale: boolean): void {
    const { from, to, onArrival } = this.#options;
    if (to?.isRunning !== true) return;
    const session = isStale ? to.sessionOf(from.id) : this.#session;
    to.runIoCallback(() => {
      const frame = readFrame(text);
      if (frame === undefined || session === undefined) return;
      const message = raftCodec.decode(frame.header, frame.lines);
      lastFramedMessage = { frame, message };
      if (onArrival(from.id, to.id, message)) session.receive(frame);
    });
  }
}
