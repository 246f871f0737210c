import { expect } from 'chai';
import type { Fields, ReplyTo } from '../../client/connection/call.ts';
import type { Stream, StreamListener } from '../../client/connection/link.ts';
import { currentPlatform } from '../../client/connection/platform.ts';
import { type ClientContext, interruptedError } from '../../client/context/context.ts';
import { type PursuitOptions, Pursuits } from '../../client/context/pursuits.ts';
import { type ClientError, closedError, localError } from '../../client/errors.ts';
import type { CallOptions } from '../../client/options.ts';
import type { ErrorCode } from '../../src/wire/errors.ts';
import { asSent, flush } from './outcome.ts';

export function errorOf(code: ErrorCode, details: Record<string, unknown> = {}): ClientError {
  return localError(code, `${code} it is`, { op: 'test' }, details);
}

export function entry(key: string, value: string | null, mod = 1, more: object = {}) {
  return { key, value, create: mod, mod, version: 1, ...more };
}

interface PendingRequest {
  readonly op: string;
  readonly fields: Fields;
  readonly options: CallOptions;
  succeed(reply?: object): Promise<void>;
  fail(error: Error): Promise<void>;
}

class ScriptedStream implements Stream {
  isClosed = false;
  /** The callbacks for a failure of each request for progress. */
  readonly progressRequests: (() => void)[] = [];
  readonly fields: Fields;
  readonly listener: StreamListener;

  constructor(fields: Fields, listener: StreamListener) {
    this.fields = asSent(fields) as Fields;
    this.listener = listener;
  }

  accept(rev: number): Promise<void> {
    this.listener.onOpen({ ok: true, rev });
    return flush();
  }

  push(rev: number, events?: readonly object[], more: object = {}, size = 100): Promise<void> {
    this.listener.onPush({ watch: 1, rev, ...(events ? { events } : { progress: true }), ...more }, size);
    return flush();
  }

  end(code: ErrorCode, details?: Record<string, unknown>): Promise<void> {
    this.listener.onEnd(errorOf(code, details));
    return flush();
  }

  requestProgress(onUnavailable: () => void): void {
    this.progressRequests.push(onUnavailable);
  }

  close(): void {
    this.isClosed = true;
  }
}

/**
 * A client without a cluster, for the interleavings that a real one produces only by chance. The test answers each
 * request of a recipe. Its jitter is fixed, so the backoffs are 25, 50, 100, … ms.
 */
export class ScriptedContext implements ClientContext {
  readonly clock = currentPlatform().clock;
  readonly awakeClock = this.clock;
  readonly random = (): number => 0.5;
  readonly processName = (): string => 'me';
  readonly timeout = 5_000;
  failFast = false;
  isUnreachable = false;
  identity = { addresses: ['127.0.0.1:7001'], user: '', cluster: 'first' };
  readonly openViews: ClientContext['openViews'] = new Set();
  readonly pending: PendingRequest[] = [];
  readonly streams: ScriptedStream[] = [];
  readonly handles = new Map<() => Promise<void>, (() => number) | undefined>();
  readonly switchReasons: string[] = [];
  /** How long the current node has served this client. */
  servedMs = Number.POSITIVE_INFINITY;
  #replacement = new AbortController();
  readonly #closeController = new AbortController();
  readonly closing: AbortSignal = this.#closeController.signal;
  readonly #pursuits = new Pursuits(this);

  constructor() {
    this.#pursuits.recordUse();
  }

  get clusterReplaced(): AbortSignal {
    return this.#replacement.signal;
  }

  /** The operations of the requests that the test has not taken yet. */
  get ops(): string[] {
    return this.pending.map(({ op }) => op);
  }

  /** The stream that was opened last. */
  get stream(): ScriptedStream {
    return this.streams.at(-1) as ScriptedStream;
  }

  request<Op extends string>(op: Op, fields: Fields, options: CallOptions = {}): Promise<ReplyTo<Op>> {
    return new Promise((resolve, reject) => {
      const { signal } = options;
      if (signal?.aborted) throw interruptedError(op, signal);
      const request: PendingRequest = {
        op,
        fields: asSent(fields) as Fields,
        options,
        succeed: reply => {
          resolve({ ok: true, rev: 1, ...reply } as ReplyTo<Op>);
          return flush();
        },
        fail: error => {
          signal?.removeEventListener('abort', interrupt);
          reject(error);
          return flush();
        },
      };
      const interrupt = (): void => {
        if (this.pending.includes(request)) this.pending.splice(this.pending.indexOf(request), 1);
        reject(interruptedError(op, signal as AbortSignal));
      };
      signal?.addEventListener('abort', interrupt);
      this.pending.push(request);
    });
  }

  /** Takes the oldest request, which must have this operation and include these fields. */
  async take(op: string, fields: object = {}): Promise<PendingRequest> {
    await flush();
    expect(this.ops[0], 'the next request').to.equal(op);
    const request = this.pending.shift() as PendingRequest;
    expect(request.fields).to.deep.include(fields);
    return request;
  }

  async answer(op: string, reply: object = {}, fields?: object): Promise<void> {
    await (await this.take(op, fields)).succeed(reply);
  }

  async refuse(op: string, code: ErrorCode, details?: Record<string, unknown>): Promise<void> {
    await (await this.take(op)).fail(errorOf(code, details));
  }

  replaceCluster(): Promise<void> {
    const previous = this.#replacement;
    this.#replacement = new AbortController();
    previous.abort(errorOf('CLUSTER_MISMATCH'));
    return flush();
  }

  close(): Promise<void> {
    this.#closeController.abort(closedError('lock'));
    for (const end of [...this.handles.keys()]) end().catch(() => {});
    return flush();
  }

  open(_op: string, fields: Fields, listener: StreamListener): Stream {
    this.streams.push(new ScriptedStream(fields, listener));
    return this.stream;
  }

  pursue(op: 'revoke', fields: Fields, options: PursuitOptions): void {
    void this.#pursuits.run(callOptions => this.request(op, fields, callOptions), options);
  }

  canonicalKey(key: string): string {
    return key;
  }

  absoluteKey(key: string): string {
    return key;
  }

  openSession(): void {}

  switchNode(reason: string, minServedMs = 0): void {
    if (this.servedMs >= minServedMs) this.switchReasons.push(reason);
  }

  disconnectIfUnused(): void {}

  endOnClose(end: () => Promise<void>, until?: () => number): () => void {
    this.handles.set(end, until);
    return () => this.handles.delete(end);
  }
}
