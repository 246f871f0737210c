import type { Clock } from '../../src/ports/clock.ts';
import { type CloseReason, describeCloseReason } from '../errors.ts';
import type { ClusterEvent } from '../results.ts';
import { captureScope } from './background.ts';
import { readOptionalVariable } from './environment.ts';
import { notifyListeners } from './notifications.ts';

export interface ClientEvents {
  /** A node has responded, and receives the requests from now on. */
  readonly connected: { readonly address: string };
  /** The client has left its node. Before the first connection, this means that all addresses have failed. */
  readonly disconnected: { readonly address: string; readonly reason: string };
  /** The leader changed. The first event names the current leader. */
  readonly leader: Extract<ClusterEvent, { readonly type: 'leader' }>;
}

const DEBUG_NAMESPACE = 'raftline:client';

type ConnectionEvent = 'connected' | 'disconnected';
type Listener<Name extends ConnectionEvent> = (payload: ClientEvents[Name]) => void;
/** Maps each listener to a function that calls it in the context in which it was added. */
type Listeners = { readonly [Name in ConnectionEvent]: Map<Listener<Name>, Listener<Name>> };

/** Emits connection events, and logs them with `DEBUG=raftline*`. The log never contains keys, values or passwords. */
export class ConnectionMonitor {
  readonly #listeners: Listeners = { connected: new Map(), disconnected: new Map() };
  readonly #log: ((line: string) => void) | undefined;
  /** The last reported node; null after a disconnect, and undefined initially. */
  #address: string | null | undefined;

  constructor(clock: Clock) {
    this.#log = createDebugLogger(clock);
  }

  on<Name extends ConnectionEvent>(event: Name, listener: Listener<Name>): () => void {
    const inOwnerScope = captureScope();
    this.#listeners[event].set(listener, payload => inOwnerScope(() => listener(payload)));
    return () => this.#listeners[event].delete(listener);
  }

  get isDebugEnabled(): boolean {
    return this.#log !== undefined;
  }

  reportDial(address: string): void {
    this.#log?.(`connecting to ${address}`);
  }

  reportConnected(address: string): void {
    if (this.#address === address) return;
    this.#address = address;
    this.#log?.(`connected to ${address}`);
    notifyListeners(this.#listeners.connected.values(), { address });
  }

  /** `isLast`: no other address is left to try in this round. */
  reportDisconnected(address: string, reason: CloseReason, isLast = true): void {
    this.#log?.(`disconnected from ${address}: it ${reason.summary}`);
    if (this.#address === null || (this.#address === undefined && !isLast)) return;
    this.#address = null;
    notifyListeners(this.#listeners.disconnected.values(), { address, reason: describeCloseReason(reason) });
  }

  /** `reason` starts with the node's address. */
  reportRetry(subject: string, reason: string, delayMs = 0): void {
    this.#log?.(`retrying ${subject}${delayMs > 0 ? ` in ${Math.ceil(delayMs)} ms` : ''}: ${reason}`);
  }
}

/**
 * Logs in the format of the `debug` package, which the client cannot import: the client-only package has no
 * dependencies (see docs/design/dependencies.md). Undefined unless `DEBUG` enables the namespace.
 */
function createDebugLogger(clock: Clock): ((line: string) => void) | undefined {
  const patterns = (readOptionalVariable('DEBUG') ?? '').split(/[\s,]+/).filter(pattern => pattern !== '');
  const matchesNamespace = (pattern: string) => {
    const parts = pattern.split('*').map(RegExp.escape);
    return new RegExp(`^${parts.join('.*')}$`).test(DEBUG_NAMESPACE);
  };
  const isEnabled =
    patterns.some(matchesNamespace) &&
    !patterns.some(pattern => pattern.startsWith('-') && matchesNamespace(pattern.slice(1)));
  if (!isEnabled) return undefined;
  return line => process.stderr.write(`${new Date(clock.date()).toISOString()} ${DEBUG_NAMESPACE} ${line}\n`);
}
