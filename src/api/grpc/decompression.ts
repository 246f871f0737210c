/* grpc-js decompresses the messages of all calls at once, before anything can charge them, and 11 kB may become 11 MB. */

import { gunzipSync, inflateSync } from 'node:zlib';
import { type ServerInterceptingCallInterface, status } from '@grpc/grpc-js';
import { SerialQueue } from '../../net/serial-queue.ts';
import type { Clock } from '../../ports/clock.ts';
import { MAX_MESSAGE_BYTES } from './peer-stream.ts';
import { interceptDecompression, isCancelled } from './private-members.ts';
import { PREFIX_BYTES } from './stream-guard.ts';

const ALGORITHMS = new Map([
  ['gzip', gunzipSync],
  ['deflate', inflateSync],
]);
/** After this much output, the event loop gets a turn, and the messages are charged or rejected. */
const BYTES_PER_TURN = 8_388_608;
/** zlib allocates this much for even the smallest message. */
const MIN_MESSAGE_BYTES = 16_384;

/** The statuses that grpc-js would send. */
const TOO_LARGE_STATUS = {
  code: status.RESOURCE_EXHAUSTED,
  details: `Received message that decompresses to a size larger than ${MAX_MESSAGE_BYTES}`,
};
const INVALID_STATUS = { code: status.INTERNAL, details: 'Failed to decompress message' };

/** Decompresses one message at a time. In the thread pool, each would take several turns of a busy event loop. */
export class Decompressor {
  readonly #clock: Clock;
  readonly #queue = new SerialQueue();
  #bytesSinceTurn = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  takeOver(call: ServerInterceptingCallInterface): void {
    interceptDecompression(call, (message, encoding) => {
      const algorithm = ALGORITHMS.get(encoding);
      if (algorithm === undefined) return undefined;
      return this.#queue.run(async () => {
        if (this.#bytesSinceTurn >= BYTES_PER_TURN) await this.#awaitTurn();
        if (isCancelled(call)) throw INVALID_STATUS;
        return this.#decompress(message.subarray(PREFIX_BYTES), algorithm);
      });
    });
  }

  async #awaitTurn(): Promise<void> {
    await new Promise<void>(resolve => this.#clock.soon(resolve));
    this.#bytesSinceTurn = 0;
  }

  #decompress(compressed: Buffer, algorithm: typeof gunzipSync): Buffer {
    try {
      const message = algorithm(compressed, { maxOutputLength: MAX_MESSAGE_BYTES });
      this.#bytesSinceTurn += Math.max(message.length, MIN_MESSAGE_BYTES);
      return message;
    } catch (error) {
      this.#bytesSinceTurn += MAX_MESSAGE_BYTES;
      throw (error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE'
        ? TOO_LARGE_STATUS
        : INVALID_STATUS;
    }
  }
}
