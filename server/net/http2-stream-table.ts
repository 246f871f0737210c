import { TransientMap } from '../../src/collections/transient-map.ts';

interface TimedStream {
  readonly id: number;
  readonly needsSweep: boolean;
  sweep(now: number): void;
}

/** The open streams of an HTTP/2 connection. A sweep visits only those that may time out, and no idle watch. */
export class StreamTable<Stream extends TimedStream> {
  readonly #connection: { scheduleSweep(): void };
  readonly #open = new TransientMap<Stream>();
  /** The ids of the streams that have needed a sweep since the last one. */
  readonly #pendingIds = new Set<number>();

  constructor(connection: { scheduleSweep(): void }) {
    this.#connection = connection;
  }

  get size(): number {
    return this.#open.size;
  }

  get hasPending(): boolean {
    return this.#pendingIds.size > 0;
  }

  /** Whether a sweep would skip a stream that needs one, because a call of `markPending` is missing. */
  get hasUnmarked(): boolean {
    return [...this.values()].some(({ id, needsSweep }) => needsSweep && !this.#pendingIds.has(id));
  }

  get(id: number): Stream | undefined {
    return this.#open.get(id);
  }

  values(): Iterable<Stream> {
    return this.#open.values();
  }

  add(stream: Stream): void {
    this.#open.set(stream.id, stream);
  }

  delete(id: number): void {
    this.#open.delete(id);
    this.#pendingIds.delete(id);
  }

  markPending({ id }: Stream): void {
    this.#pendingIds.add(id);
    this.#connection.scheduleSweep();
  }

  sweep(now: number): void {
    for (const id of this.#pendingIds) {
      const stream = this.#open.get(id);
      stream?.sweep(now);
      if (!stream?.needsSweep) this.#pendingIds.delete(id);
    }
  }
}
