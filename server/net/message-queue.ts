import { IndexedQueue } from '../../src/collections/indexed-queue.ts';

/** A longer message keeps its own buffer, whose object then adds less than a tenth. */
const MAX_PACKED_BYTES = 2_048;
const MAX_BLOCK_BYTES = 16_384;
const LENGTH_BYTES = 2;

/** Short messages, each preceded by its length. */
interface Block {
  readonly bytes: Buffer;
  start: number;
  end: number;
}

/**
 * The messages that wait for a slow client. Their bytes are outside the heap, but each `Buffer` takes 200 bytes of it,
 * several times the size of a watch event. So short messages are copied into shared blocks.
 */
export class MessageQueue {
  readonly #items = new IndexedQueue<Buffer | Block>();
  /** The last item, if it is a block. */
  #openBlock: Block | undefined;
  /** What `putBack` has returned to the queue. */
  #rest: Buffer | undefined;

  get isEmpty(): boolean {
    return this.#rest === undefined && this.#items.size === 0;
  }

  push(message: Buffer): void {
    if (this.isEmpty || message.length > MAX_PACKED_BYTES) {
      this.#items.push(message);
      this.#openBlock = undefined;
      return;
    }
    const block = this.#blockWithRoom(LENGTH_BYTES + message.length);
    block.end = block.bytes.writeUInt16BE(message.length, block.end);
    block.end += message.copy(block.bytes, block.end);
  }

  /** Blocks double in size, so that a short queue stays small. */
  #blockWithRoom(size: number): Block {
    const last = this.#openBlock;
    if (last !== undefined && last.end + size <= last.bytes.length) return last;
    const capacity = Math.min(MAX_BLOCK_BYTES, size + 2 * (last?.bytes.length ?? 0));
    this.#openBlock = { bytes: Buffer.allocUnsafe(capacity), start: 0, end: 0 };
    this.#items.push(this.#openBlock);
    return this.#openBlock;
  }

  shift(): Buffer | undefined {
    const rest = this.#rest;
    this.#rest = undefined;
    if (rest !== undefined) return rest;
    const item = this.#items.first;
    if (item !== undefined && !Buffer.isBuffer(item)) return this.#takeFrom(item);
    this.#items.shift();
    return item;
  }

  #takeFrom(block: Block): Buffer {
    const start = block.start + LENGTH_BYTES;
    block.start = start + block.bytes.readUInt16BE(block.start);
    if (block.start === block.end) {
      this.#items.shift();
      if (block === this.#openBlock) this.#openBlock = undefined;
    }
    return block.bytes.subarray(start, block.start);
  }

  /** Makes the unsent part of the message from the last `shift` the first one again. */
  putBack(rest: Buffer): void {
    this.#rest = rest;
  }
}
