import { notifyListeners } from './recipes/context.ts';
import type { ClusterEvent } from './results.ts';

/** What `client.on` can tell. */
export interface ClientEvents {
  /** A node has answered, and gets the requests from now on. */
  readonly connected: { readonly address: string };
  /**
   * The node no longer gets the requests: the connection is lost, or the node is of no use at the moment. The client goes
   * on to the next address. If no address has worked yet, this comes once all have failed.
   */
  readonly disconnected: { readonly address: string; readonly reason: string };
  /** The cluster has another leader. The first event names the present one. */
  readonly leader: Extract<ClusterEvent, { readonly type: 'leader' }>;
}

const DEBUG_NAMESPACE = 'raftline:client';

type Listeners<Payload> = Set<(payload: Payload) => void>;

/**
 * Tells the program, and people with `DEBUG=raftline*`, what happens to the connection of a client. The lines for people
 * never contain a key, a value or a password.
 */
export class ConnectionMonitor {
  readonly #connectedListeners: Listeners<ClientEvents['connected']> = new Set();
  readonly #disconnectedListeners: Listeners<ClientEvents['disconnected']> = new Set();
  readonly #log = createDebugLogger();
  /** The node that was told last; null after it was left, and undefined at first. */
  #address: string | null | undefined;

  on<Name extends 'connected' | 'disconnected'>(
    event: Name,
    listener: (payload: ClientEvents[Name]) => void,
  ): () => void {
    const listeners = (
      event === 'connected' ? this.#connectedListeners : this.#disconnectedListeners
    ) as Listeners<ClientEvents[Name]>;
    listeners.add(listener);
    return () => listeners.delete(listener);
  }

  /** Whether people have asked for lines, so that more may be spent on what helps them. */
  get isDebugEnabled(): boolean {
    return this.#log !== undefined;
  }

  reportDial(address: string): void {
    this.#log?.(`connects to ${address}`);
  }

  reportConnected(address: string): void {
    if (this.#address === address) return;
    this.#address = address;
    this.#log?.(`uses ${address}`);
    notifyListeners(this.#connectedListeners, { address });
  }

  /** The node does not get the requests any more. `isLast`: no other address is left to try for now. */
  reportDisconnected(address: string, reason: string, isLast = true): void {
    // What follows a colon may be a part of what a server has sent.
    this.#log?.(`leaves ${address}: it ${reason.replace(/: .*/s, '')}`);
    if (this.#address === null || (this.#address === undefined && !isLast)) return;
    this.#address = null;
    notifyListeners(this.#disconnectedListeners, { address, reason });
  }

  /** Requests are sent again: `what` says which, and `why` begins with the node. */
  reportRetry(subject: string, reason: string, delayMs = 0): void {
    this.#log?.(`sends ${subject} again${delayMs > 0 ? ` in ${Math.ceil(delayMs)} ms` : ''}: ${reason}`);
  }
}

/** Prints lines in the format of the package `debug`, whose variable this is. Undefined if nobody has asked for them. */
function createDebugLogger(): ((line: string) => void) | undefined {
  const patterns = (process.env.DEBUG ?? '').split(/[\s,]+/).filter(pattern => pattern !== '');
  const matchesNamespace = (pattern: string) => {
    const parts = pattern.split('*').map(part => part.replace(/[^\w:-]/g, '\\$&'));
    return new RegExp(`^${parts.join('.*')}$`).test(DEBUG_NAMESPACE);
  };
  const isEnabled =
    patterns.some(matchesNamespace) &&
    !patterns.some(pattern => pattern.startsWith('-') && matchesNamespace(pattern.slice(1)));
  if (!isEnabled) return undefined;
  return line => process.stderr.write(`${new Date().toISOString()} ${DEBUG_NAMESPACE} ${line}\n`);
}
