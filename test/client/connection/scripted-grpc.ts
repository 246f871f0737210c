import { PassThrough } from 'node:stream';
import { Client, Metadata, status } from '@grpc/grpc-js';
import { type Fields, METHODS, type Method, toMessage } from '../../../src/wire/grpc.ts';
import { flush } from '../outcome.ts';

type Callback = (error: Error | null, message?: object) => void;

/** A call that the client has made. The test ends it in place of a node. */
class ScriptedCall {
  readonly method: Method;
  readonly message: object;
  readonly metadata: Metadata;
  readonly deadline: number | undefined;
  isCancelled = false;
  readonly stream = Object.assign(new PassThrough({ objectMode: true }), {
    cancel: () => {
      this.isCancelled = true;
    },
  });
  readonly #done: Callback | undefined;

  constructor(path: string, message: object, metadata: Metadata, last: Callback | { deadline?: number }) {
    this.method = METHODS.find(({ definition }) => definition.path === path) as Method;
    this.message = message;
    this.metadata = metadata;
    if (typeof last === 'function') this.#done = last;
    else this.deadline = last.deadline;
  }

  /** Sends a message with these fields of the line protocol. */
  reply(fields: Fields): Promise<void> {
    const { definition, reply } = this.method;
    const message = definition.responseDeserialize(definition.responseSerialize(toMessage(reply, fields)));
    if (this.#done) this.#done(null, message);
    else this.stream.write(message);
    return flush();
  }

  /** Fails as a node does. */
  refuse(code: string): Promise<void> {
    const metadata = new Metadata();
    metadata.set('raftline-code', code);
    return this.fail(status.FAILED_PRECONDITION, 'no', metadata);
  }

  /** Fails as grpc-js does. */
  fail(code: status, details: string, metadata = new Metadata()): Promise<void> {
    const error = Object.assign(new Error(details), { code, details, metadata });
    if (this.#done) this.#done(error);
    else this.stream.emit('error', error);
    return flush();
  }
}

/**
 * Replaces the calls of grpc-js during each test of the current suite, since its channels have real sockets and
 * timers. A channel that makes no call never connects.
 */
export class ScriptedGrpc {
  calls: ScriptedCall[] = [];
  closedChannels = 0;
  /** Reports the result of connecting to the latest channel. */
  onReady: (error?: Error) => void = () => {};

  constructor() {
    const { prototype } = Client;
    const { waitForReady, makeUnaryRequest, makeServerStreamRequest, close } = prototype;
    const makeCall = (
      path: string,
      _encode: unknown,
      _decode: unknown,
      ...rest: [object, Metadata, Callback]
    ) => {
      this.calls.push(new ScriptedCall(path, ...rest));
      return this.last.stream;
    };
    const countClose = (): void => {
      this.closedChannels += 1;
    };
    beforeEach(() => {
      this.calls = [];
      this.closedChannels = 0;
      Object.assign(prototype, {
        waitForReady: (_deadline: number, onReady: () => void) => {
          this.onReady = onReady;
        },
        makeUnaryRequest: makeCall,
        makeServerStreamRequest: makeCall,
        close(this: Client) {
          countClose();
          close.call(this);
        },
      });
    });
    afterEach(() => {
      Object.assign(prototype, { waitForReady, makeUnaryRequest, makeServerStreamRequest, close });
    });
  }

  get last(): ScriptedCall {
    return this.calls.at(-1) as ScriptedCall;
  }

  /** Waits for the client, which loads gRPC only when it first needs it. */
  async waitForCalls(count: number): Promise<void> {
    while (this.calls.length < count) await flush();
  }
}
