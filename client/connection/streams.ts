import type { Clock } from '../../src/ports/clock.ts';
import type { Success } from '../../src/wire/reply.ts';
import { closedError, localError } from '../errors.ts';
import { Call, type Fields } from './call.ts';
import { type Link, LinkStream, type Stream, type StreamListener } from './link.ts';
import type { LivenessCheck } from './liveness-check.ts';

interface StreamsOwner {
  submit(call: Call, signal: undefined): void;
  /** Asks the node to end a stream that is no longer needed. */
  unwatch(link: Link, watch: number): void;
}

/** The streams of one client. While it has any, it checks that their node is alive and current. */
export class Streams {
  readonly #clock: Clock;
  readonly #owner: StreamsOwner;
  readonly #check: Pick<LivenessCheck, 'run' | 'stop'>;
  /** Requested streams without a reply yet. */
  readonly #pending = new Map<Call, LinkStream>();
  /** All streams. Once a node has accepted a stream, its entry holds the connection and the watch id. */
  readonly #attachments = new Map<LinkStream, { readonly link: Link; readonly watch: number } | undefined>();
  /** The `progress` requests without a reply. Each has its streams, with what to call if it fails. */
  readonly #progressRequests = new Map<Call, Map<LinkStream, () => void>>();

  constructor(clock: Clock, owner: StreamsOwner, check: Pick<LivenessCheck, 'run' | 'stop'>) {
    this.#clock = clock;
    this.#check = check;
    this.#owner = owner;
  }

  open(op: string, fields: Fields, timeout: number, listener: StreamListener): Stream {
    const stream = new LinkStream(op, listener, finished => this.#removeStream(finished));
    const call: Call = new Call(
      this.#clock,
      { op, fields, timeout },
      () => {},
      error => {
        this.#pending.delete(call);
        stream.end(error);
        this.#runCheck();
      },
    );
    this.#pending.set(call, stream);
    this.#attachments.set(stream, undefined);
    this.#runCheck();
    this.#owner.submit(call, undefined);
    return {
      close: () => stream.close(),
      requestProgress: onUnavailable => this.#requestProgress(stream, timeout, onUnavailable),
    };
  }

  /** The reply covers all watches of a connection, so streams share a request that has not been sent yet. */
  #requestProgress(stream: LinkStream, timeout: number, onUnavailable: () => void): void {
    if (stream.isFinished) return;
    for (const [call, streams] of this.#progressRequests) {
      if (call.attempts > 0) continue;
      streams.set(stream, onUnavailable);
      return;
    }
    const streams = new Map([[stream, onUnavailable]]);
    const onFailure = (): void => {
      this.#progressRequests.delete(call);
      for (const [{ isFinished }, callback] of streams) if (!isFinished) callback();
    };
    const call = new Call(
      this.#clock,
      { op: 'progress', fields: {}, timeout, isInternal: true },
      () => {},
      onFailure,
    );
    this.#progressRequests.set(call, streams);
    this.#owner.submit(call, undefined);
  }

  /** Delivers the reply to each watch as a progress notification, so that it stays in order with the events. */
  #handleProgress(link: Link, call: Call, { rev, behind }: Success): void {
    const streams = this.#progressRequests.get(call) ?? [];
    this.#progressRequests.delete(call);
    for (const [stream, onUnavailable] of streams) {
      const attachment = this.#attachments.get(stream);
      // After a failover, the reply is from another node than the stream, and says nothing about it.
      if (attachment?.link === link)
        stream.handlePush({ watch: attachment.watch, rev, progress: true, behind }, 0, link.name);
      else if (!stream.isFinished) onUnavailable();
    }
  }

  /** Handles a successful reply. If the call requested a stream, attaches that. */
  handleAccepted(link: Link, call: Call, reply: Success): void {
    if (call.op === 'progress') this.#handleProgress(link, call, reply);
    const stream = this.#pending.get(call);
    if (stream === undefined) return;
    this.#pending.delete(call);
    this.#runCheck();
    const watch = reply.watch as number;
    if (stream.isFinished) {
      this.#owner.unwatch(link, watch);
      return;
    }
    link.streams.set(watch, stream);
    this.#attachments.set(stream, { link, watch });
    stream.handleOpen(reply);
  }

  /** Ends the streams of a lost or abandoned connection. Their owners can resume them on another node. */
  endStreamsOn(link: Link, reason: string): void {
    const streams = [...link.streams.values()];
    link.streams.clear();
    for (const stream of streams) {
      const errorContext = { op: stream.op, address: link.name };
      stream.end(localError('LEADER_LOST', `${link.name} ${reason}`, errorContext, { definite: true }));
    }
  }

  shutDown(): void {
    for (const stream of [...this.#attachments.keys()]) {
      stream.end(closedError(stream.op));
    }
  }

  #removeStream(stream: LinkStream): void {
    const attachment = this.#attachments.get(stream);
    // If the node ended the stream itself, it is already detached and needs no `unwatch`.
    if (attachment?.link.streams.delete(attachment.watch))
      this.#owner.unwatch(attachment.link, attachment.watch);
    this.#attachments.delete(stream);
    if (this.#attachments.size === 0) this.#check.stop();
  }

  #runCheck(): void {
    if (this.#attachments.size > 0) this.#check.run(this.#pending.size > 0);
  }
}
