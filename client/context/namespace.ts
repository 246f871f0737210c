import type { Clock } from '../../src/ports/clock.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import { byCodePoint, prefixEnd } from '../../src/wire/key-order.ts';
import type { Op } from '../../src/wire/op-traits.ts';
import { OPS } from '../../src/wire/ops.ts';
import type { Fields, ReplyTo } from '../connection/call.ts';
import type { Stream, StreamListener } from '../connection/link.ts';
import type { CallOptions } from '../options.ts';
import type { ClientContext, ClientIdentity, RunningCallback, UntypedContext } from './context.ts';
import { anchorOf } from './guards.ts';
import type { PursuitOptions } from './pursuits.ts';

/** The private option with which `Client.namespace` makes a client that shares a connection. */
export const NAMESPACE: unique symbol = Symbol('namespace');

const NAMESPACED_OPS: ReadonlyMap<unknown, Op> = new Map(
  Object.entries<Op>(OPS).filter(([, row]) => 'isNamespaced' in row && row.isNamespaced),
);

/**
 * A context that adds a prefix to the keys in requests and strips it from replies, so that every recipe works unchanged
 * inside a namespace.
 *
 * A leading `/` is optional: both forms name the same key, and a reply uses the form of the request.
 */
export class Namespace implements UntypedContext {
  readonly clock: Clock;
  readonly awakeClock: Clock;
  readonly random: () => number;
  readonly processName: () => string;
  readonly openViews: ClientContext['openViews'];
  readonly #parent: UntypedContext;
  readonly #prefix: string;

  constructor(parent: UntypedContext, prefix: string) {
    this.clock = parent.clock;
    this.awakeClock = parent.awakeClock;
    this.random = parent.random;
    this.processName = parent.processName;
    this.openViews = parent.openViews;
    this.#parent = parent;
    this.#prefix = prefix.endsWith('/') ? prefix : `${prefix}/`;
  }

  get timeout(): number {
    return this.#parent.timeout;
  }

  get failFast(): boolean {
    return this.#parent.failFast;
  }

  get identity(): ClientIdentity {
    return this.#parent.identity;
  }

  get ageIdentity(): ClientContext['ageIdentity'] {
    return this.#parent.ageIdentity;
  }

  mayEncrypt(key: string): boolean {
    return this.#parent.mayEncrypt?.(this.#addPrefix(key)) === true;
  }

  get isUnreachable(): boolean {
    return this.#parent.isUnreachable;
  }

  get clusterReplaced(): AbortSignal {
    return this.#parent.clusterReplaced;
  }

  get closing(): AbortSignal {
    return this.#parent.closing;
  }

  request<Op extends string>(op: Op, fields: Fields, options?: CallOptions): Promise<ReplyTo<Op>> {
    if (!NAMESPACED_OPS.has(op)) return this.#parent.request(op, fields, options);
    const reply = this.#parent.request(op, this.#prefixFields(op, fields), options);
    return reply.then(replyFields => {
      const stripped = this.#stripPrefixes(fields, replyFields);
      // In `changes`, `next` is an opaque cursor rather than a key, so keep it unchanged.
      return (op === 'changes' ? { ...stripped, next: replyFields.next } : stripped) as ReplyTo<Op>;
    });
  }

  open(op: string, fields: Fields, listener: StreamListener): Stream {
    if (fields.cluster === true) return this.#parent.open(op, fields, listener);
    return this.#parent.open(op, this.#prefixFields(op, fields), {
      onOpen: reply => listener.onOpen(reply),
      onPush: (push, size) => listener.onPush({ ...push, ...this.#stripPrefixes(fields, push) }, size),
      onEnd: error => listener.onEnd(error),
    });
  }

  pursue(op: 'revoke', fields: Fields, options: PursuitOptions): void {
    this.#parent.pursue(op, fields, options);
  }

  canonicalKey(key: string): string {
    return key.startsWith('/') ? key : `/${key}`;
  }

  absoluteKey(key: string): string {
    return this.#parent.absoluteKey(this.#addPrefix(key));
  }

  openSession(): void {
    this.#parent.openSession();
  }

  switchNode(reason: string, minServedMs?: number): void {
    this.#parent.switchNode(reason, minServedMs);
  }

  endOnClose(end: () => Promise<void>, until?: () => number, callback?: RunningCallback): () => void {
    return this.#parent.endOnClose(end, until, callback);
  }

  #addPrefix(key: string): string {
    return this.#prefix + key.replace(/^\//, '');
  }

  /** Prefixes the keys of a request, or of an operation in a `txn`. */
  #prefixFields(op: unknown, fields: Fields): Fields {
    if (anchorOf(fields) !== undefined) return fields;
    const prefixed: Record<string, unknown> = { ...fields };
    const row = NAMESPACED_OPS.get(op);
    // Without a key or prefix, a read would return keys outside the namespace.
    if (row?.kind === 'read' && 'prefix' in row.optional && fields.key === undefined) prefixed.prefix ??= '';
    for (const name of op === 'changes' ? ['key', 'prefix'] : ['key', 'prefix', 'after'])
      if (typeof prefixed[name] === 'string') prefixed[name] = this.#addPrefix(prefixed[name]);
    if (typeof prefixed.to === 'string') prefixed.to = this.#prefixRangeEnd(String(fields.key), prefixed.to);
    if (Array.isArray(prefixed.if))
      prefixed.if = prefixed.if.map(condition => this.#prefixCondition(condition));
    else if (prefixed.if !== undefined) prefixed.if = this.#prefixCondition(prefixed.if as Condition);
    for (const name of ['then', 'else'])
      if (Array.isArray(prefixed[name]))
        prefixed[name] = prefixed[name].map(item => this.#prefixFields(item.op, item));
    return prefixed;
  }

  #prefixCondition(condition: Condition): Condition {
    const { key, to } = condition;
    if (key === undefined || anchorOf(condition) !== undefined) return condition;
    const prefixed = { ...condition, key: this.#addPrefix(key) };
    return to === undefined ? prefixed : { ...prefixed, to: this.#prefixRangeEnd(key, to) };
  }

  /** Prefixes the end of a range that starts at `key`, and clamps it to the namespace. */
  #prefixRangeEnd(key: string, to: string): string {
    if (to !== '' && byCodePoint(to, key) <= 0) return this.#addPrefix(key);
    // In a namespace, `/a` and `a` are the same key. So if a range starts with a slash and its end sorts after all keys
    // with a leading slash, the range extends to the end of the namespace.
    const isOpenEnded = to === '' || (key.startsWith('/') && !to.startsWith('/'));
    return isOpenEnded ? (prefixEnd(this.#prefix) ?? '') : this.#addPrefix(to);
  }

  #stripPrefixes(requestFields: Fields, replyFields: Fields): Fields {
    const hasSlash = String(requestFields.key ?? requestFields.prefix ?? '').startsWith('/');
    const stripPrefix = (key: unknown) => {
      if (typeof key !== 'string') return key;
      const name = key.slice(this.#prefix.length);
      // A name that starts with a slash needs a second slash, since `#addPrefix` strips the first.
      return hasSlash || name.startsWith('/') ? `/${name}` : name;
    };
    const stripped: Record<string, unknown> = { ...replyFields };
    for (const name of ['key', 'next']) if (name in stripped) stripped[name] = stripPrefix(stripped[name]);
    if (Array.isArray(stripped.keys)) stripped.keys = stripped.keys.map(stripPrefix);
    for (const name of ['entries', 'events', 'changes'])
      if (Array.isArray(stripped[name]))
        stripped[name] = stripped[name].map(item =>
          'key' in item ? { ...item, key: stripPrefix(item.key) } : item,
        );
    if (Array.isArray(stripped.results)) {
      const ops = (
        stripped.succeeded === true ? requestFields.then : requestFields.else
      ) as readonly Fields[];
      stripped.results = stripped.results.map((result, index) =>
        this.#stripPrefixes(ops[index] ?? {}, result),
      );
    }
    return stripped;
  }
}
