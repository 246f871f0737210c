/*
 * Stand-ins for both sides of an etcd service: a node with scripted replies, and a call that records what it is sent.
 * They reach the failures and races that a cluster produces only by chance. Use them in a simulated suite.
 */
import { type MessageType, methodsOf } from '../../../../server/api/etcd/codec.ts';
import { type EtcdError, errorFromFailure } from '../../../../server/api/etcd/errors.ts';
import { LeaseIds } from '../../../../server/api/etcd/lease-ids.ts';
import { Ledger } from '../../../../server/memory/ledger.ts';
import { withoutRaft } from '../../../../server/net/raft-service.ts';
import { UNLIMITED_HEAP } from '../../../../server/ports/memory.ts';
import { MAX_FEATURE_LEVEL } from '../../../../server/state/command-levels.ts';
import { Store } from '../../../../server/state/store.ts';
import { type ErrorCode, failure } from '../../../../src/wire/errors.ts';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { now, simulation } from '../../../shared/simulated.ts';
import { set, write } from '../../state/stores.ts';

// biome-ignore lint/suspicious/noExplicitAny: a stand-in has only the members that its test needs.
export type Any = any;

/** The revision of a reply whose script names none. */
export const REV = 7;
export const HEADER = { revision: REV };

/** The login of the user whom a `RecordingCall` acts for. */
export const ANN = 1;

/** ann may write only `k`, which is attached to her lease 1. The key `other` is attached to lease 2. */
export function storeWithLeases(): Store {
  return write(
    new Store(),
    { op: 'upgrade', level: MAX_FEATURE_LEVEL, version: 'test' },
    { op: 'set-role', role: 'app', write: ['k'] },
    { op: 'set-user', user: 'ann', roles: ['app'] },
    { op: 'set-user', user: 'root', hash: 'hash', all: true },
    { op: 'grant', ttl: 60, lease: 2 },
    set('other', 'x', { lease: 2 }),
    { op: 'access', on: true },
    { op: 'grant', ttl: 60, lease: 1, by: ANN },
    set('k', 'x', { lease: 1, by: ANN }),
  );
}

/** The fields of a reply, an error to reject with, or a function that gives either. */
type Answer = object | ((request: Any, call: Any, client: Any) => unknown);

export class ScriptedNode {
  /** Each request, and the call and client with which it was sent. */
  readonly requests: Any[] = [];
  readonly calls: Any[] = [];
  readonly clients: Any[] = [];
  readonly service: Any = { ...withoutRaft({ stage: 8, execute: () => {} }), store: new Store() };
  readonly server: Any = { service: this.service, now, ledger: new Ledger(UNLIMITED_HEAP) };
  readonly clock = simulation().main.clock;
  readonly leaseIds = new LeaseIds({ random: () => 0 } as Any);
  status: Any = { leader: { id: 'n1' }, level: 8 };
  nextRevision: number | undefined = undefined;
  readonly #answers = new Map<string, Answer[]>();

  /** Scripts the next replies to an operation. The last one is repeated. */
  on(op: string, ...answers: Answer[]): this {
    this.#answers.set(op, answers);
    return this;
  }

  async send(request: Any, call: Any, client?: Any): Promise<Any> {
    this.requests.push(request);
    this.calls.push(call);
    this.clients.push(client);
    const answers = this.#answers.get(request.op) ?? [];
    const answer = answers.length > 1 ? answers.shift() : answers[0];
    const reply = typeof answer === 'function' ? await answer(request, call, client) : answer;
    if (reply instanceof Error) throw reply;
    return { ok: true, rev: REV, ...reply };
  }

  compactTo(compacted: number): void {
    this.service.store = { history: { compacted }, outlineKeys: new Store().outlineKeys };
  }

  sent(op: string): Any[] {
    return this.requests.filter(request => request.op === op);
  }

  get ops(): string[] {
    return this.requests.map(({ op }) => op);
  }

  header(revision: number): Any {
    return { revision };
  }
}

export class RecordingCall {
  readonly messages: Any[] = [];
  /** How the call was ended, each time. */
  readonly endings: string[] = [];
  readonly cancelListeners = new Set<() => void>();
  readonly connection: Any = { isAnonymous: false, receivers: new Set() };
  readonly deadline = Number.POSITIVE_INFINITY;
  identity: Any = { user: 'ann', login: ANN };
  encoding = 'test';
  isFull = false;
  isStalled = false;
  /** The messages that are to be written at the client's pace. */
  readonly paced: Generator<void>[] = [];
  reservation: Promise<void> | undefined;
  receive: (message: Any) => unknown = () => {};
  halfClose = () => {};
  #onDrain = () => {};

  onMessage(listener: (message: Any) => void): void {
    this.receive = listener;
  }

  onEnd(listener: () => void): void {
    this.halfClose = listener;
  }

  onDrain(listener: () => void): void {
    this.#onDrain = listener;
  }

  onCancelled(listener: () => void): () => void {
    this.cancelListeners.add(listener);
    return () => this.cancelListeners.delete(listener);
  }

  beforeServing(): Promise<void> | undefined {
    return this.reservation;
  }

  send(message: object, shared?: object): void {
    this.messages.push({ ...message, ...shared });
  }

  /** Encodes events as the first letters of their keys. */
  encodeItems(_list: string, events: readonly Any[]): Buffer {
    return Buffer.from(events.map(({ kv }) => kv.key[0]).join(''));
  }

  *sendWithItems(message: object, _list: string, chunks: Iterable<Buffer>, bytes: number): Generator<void> {
    const sent = { ...message, bytes, chunks: [] as string[] };
    this.messages.push(sent);
    for (const chunk of chunks) {
      sent.chunks.push(chunk.toString());
      yield;
    }
  }

  sendPaced(steps: Generator<void>): void {
    this.paced.push(steps);
  }

  get isPacing(): boolean {
    return this.paced.length > 0;
  }

  end(error?: EtcdError): void {
    this.endings.push(error === undefined ? 'OK' : textOf(error));
  }

  drain(): void {
    this.isFull = false;
    this.#onDrain();
  }

  cancel(): void {
    for (const listener of this.cancelListeners) listener();
  }
}

/** The error with which a node rejects a request. Its own message is `why`. */
export function rejection(code: ErrorCode, details?: Record<string, unknown>): EtcdError {
  return errorFromFailure(failure(code, 'why', details));
}

/** An error as `STATUS: message`. */
export function textOf({ code, message, name }: EtcdError): string {
  return `${Object.entries(GRPC_STATUS).find(([, number]) => number === code)?.[0] ?? name}: ${message}`;
}

/** Resolves with the reply, or with the text of the error. */
export function outcomeOf(reply: Promise<unknown>): Promise<Any> {
  return reply.catch(textOf);
}

/** A decoded request with these fields. Strings stand for bytes, in `latin1`. */
export function requestOf(service: string, method: string, fields: object): Any {
  return messageOf(methodsOf(service).get(method)?.request as MessageType, fields);
}

function messageOf(type: MessageType, fields: Any): object {
  const message: Any = type.create();
  for (const { key, kind, isRepeated, messageType } of type.fields) {
    const convert = (value: Any) => {
      if (messageType !== undefined) return messageOf(messageType, value);
      return kind === 'bytes' ? Buffer.from(value, 'latin1') : value;
    };
    if (fields[key] !== undefined)
      message[key] = isRepeated ? fields[key].map(convert) : convert(fields[key]);
  }
  return message;
}

/** Gives a function that calls a unary method of `methods`, and resolves like `outcomeOf`. */
export function callerOf(service: string, methods: Any) {
  return (method: string, fields: object = {}, call = new RecordingCall()): Promise<Any> =>
    outcomeOf(methods[method](requestOf(service, method, fields), call));
}

export function entryOf(key: string, fields: object = {}): Any {
  return { key, value: 'v', create: 1, mod: 2, version: 1, ...fields };
}

/** A promise that a test resolves when it chooses to. */
export function gate(): { readonly opened: Promise<Any>; readonly open: (value?: unknown) => void } {
  let open = (_value?: unknown) => {};
  const opened = new Promise(resolve => {
    open = resolve;
  });
  return { opened, open };
}
