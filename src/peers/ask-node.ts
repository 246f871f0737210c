import type { LookupFunction, Socket } from 'node:net';
import split2 from 'split2';
import { WholeLines } from '../net/line-input.ts';
import { Introduction, OPEN, type Security } from '../net/security.ts';
import { distrustIn } from '../net/tls.ts';
import { type Failure, refuse } from '../wire/errors.ts';
import { LIMITS, LONGEST_TIMER } from '../wire/limits.ts';
import type { Outcome } from '../wire/reply.ts';
import { AddressRotation, type Connecting, reach } from './dialling.ts';

/** How a connection to another node is protected: by TLS, and by a proof that this node knows the secret. */
interface Way {
  readonly isEncrypted: boolean;
  readonly isIntroduced: boolean;
}

/** The ways to try, in this order. There are several only while a cluster changes to TLS or to a secret. */
function waysOf({ tls, secret, isInsecure }: Security): readonly Way[] {
  const plain = { isEncrypted: false, isIntroduced: secret !== undefined };
  return [
    ...(tls === undefined ? [] : [{ isEncrypted: true, isIntroduced: false }]),
    ...(tls === undefined || tls.isOptional ? [plain] : []),
    ...(secret !== undefined && isInsecure ? [{ isEncrypted: false, isIntroduced: false }] : []),
  ];
}

/** A node to ask. Without an id, any node of the cluster may answer. */
export interface AskedNode {
  readonly id?: string;
  readonly address: string;
}

export interface AskOptions {
  /** The certificates and the secret of this node. */
  readonly security?: Security | undefined;
  /** The HTTP proxy for connections to other nodes, if there is one. */
  readonly proxy?: string | undefined;
  /** The user as whom to log in before the request. */
  readonly login?: { readonly user: string; readonly password: string } | undefined;
  /** Ends the attempt. */
  readonly signal?: AbortSignal | undefined;
}

/** The other node answers, but one of the two nodes does not accept the other. The message follows the name of the node. */
class Rejection extends Error {}

/**
 * Sends one request to another node, like a client. If this node has certificates or a secret, it proves that it is a
 * node of the cluster. Throws NODE_UNREACHABLE if no answer comes within `timeout` milliseconds, or with the detail
 * `rejected` if one of the two nodes does not accept the other. All addresses of the host name share the time.
 */
export async function askNode(
  node: AskedNode,
  request: object,
  timeout: number,
  { security = OPEN, proxy, login, signal }: AskOptions = {},
): Promise<Outcome> {
  const addresses = new AddressRotation();
  const ways = waysOf(security);
  const url = proxy === undefined ? undefined : new URL(proxy);
  const end = performance.now() + timeout;
  for (let place = 0; ; place += 1) {
    const share = () => (end - performance.now()) / Math.max(1, addresses.count - place);
    let why: Error | undefined;
    for (const way of ways) {
      try {
        return await ask(node, request, { security, way, addresses, proxy: url, login, share, signal });
      } catch (error) {
        signal?.throwIfAborted();
        why = error instanceof Error ? error : new Error(String(error));
      }
    }
    addresses.next();
    if (place + 1 < addresses.count) continue;
    const name = node.id === undefined ? node.address : `${node.id} at ${node.address}`;
    const details = { node: node.id ?? node.address };
    if (why instanceof Rejection)
      refuse('NODE_UNREACHABLE', `${name} ${why.message}`, { ...details, rejected: true });
    const words = `${name} does not answer (${why?.message}); start it, or correct its address`;
    refuse('NODE_UNREACHABLE', words, details);
  }
}

interface Attempt {
  readonly security: Security;
  readonly way: Way;
  readonly addresses: AddressRotation;
  readonly proxy: URL | undefined;
  readonly login: AskOptions['login'];
  /** Milliseconds that are left for this attempt. */
  readonly share: () => number;
  readonly signal: AbortSignal | undefined;
}

async function ask(node: AskedNode, request: object, attempt: Attempt): Promise<Outcome> {
  const { security, way, addresses, proxy, login, share, signal } = attempt;
  let connecting: Connecting | undefined;
  let late: NodeJS.Timeout | undefined;
  const abort = () => connecting?.destroy(new Error('aborted'));
  signal?.addEventListener('abort', abort);
  try {
    return await new Promise<Outcome>((resolve, reject) => {
      const wait = () => {
        clearTimeout(late);
        const part = Math.min(Math.ceil(share()), LONGEST_TIMER);
        late = setTimeout(() => reject(new Error(`no answer within ${part} ms`)), part);
      };
      wait();
      const lookup: LookupFunction = (name, options, done) =>
        addresses.lookup(name, options, (...found) => {
          wait(); // the number of addresses, and so the share, is known now
          done(...found);
        });
      const opened = (socket: Socket) => {
        connecting = socket;
        const { tls, id } = security;
        const handshake = { op: 'peer', protocol: 1, from: id, to: node.id, asks: true };
        const introduction = way.isIntroduced ? new Introduction(handshake, security, false) : undefined;
        const start = (ready: Socket) =>
          converse(ready, request, { introduction, login }).then(resolve, reject);
        if (tls === undefined || !way.isEncrypted) void start(socket);
        else {
          const secured = tls.connect(socket, node.id, () => void start(secured));
          secured.once('error', error => {
            const reason = distrustIn(error);
            reject(reason === undefined ? error : distrusted(reason));
          });
        }
      };
      connecting = reach(node.address, { lookup, proxy }, opened, reject);
    });
  } finally {
    clearTimeout(late);
    signal?.removeEventListener('abort', abort);
    connecting?.destroy();
  }
}

interface Proof {
  readonly introduction: Introduction | undefined;
  readonly login: AskOptions['login'];
}

/** Does the handshake and the login if there are any, sends the request, and resolves with the answer. */
async function converse(socket: Socket, request: object, { introduction, login }: Proof): Promise<Outcome> {
  const lines = socket.pipe(new WholeLines(LIMITS.line)).pipe(split2('\n', JSON.parse));
  const send = (message: object) => socket.write(`${JSON.stringify(message)}\n`);
  let next: object | undefined = introduction?.first;
  let loggedIn: Outcome | undefined;
  const first = login === undefined ? request : { op: 'auth', ...login };
  send(next ?? first);
  for await (const answer of lines as AsyncIterable<Outcome>) {
    if (next === undefined) {
      // The node has not handled the request.
      if (!answer.ok && answer.error.code === 'TLS_REQUIRED') throw refusal(answer.error);
      if (login !== undefined && loggedIn === undefined) {
        loggedIn = answer;
        send(request);
        continue;
      }
      // A cluster without users refuses every login, and then accepts the request.
      const isUnknown = !answer.ok && answer.error.code === 'UNAUTHENTICATED';
      return isUnknown && loggedIn?.ok === false ? loggedIn : answer;
    }
    if (!answer.ok) throw refusal(answer.error);
    try {
      next = introduction?.next(answer);
    } catch (error) {
      throw distrusted((error as Error).message);
    }
    send(next ?? first);
  }
  throw new Error('it closed the connection');
}

function distrusted(reason: string): Rejection {
  return new Rejection(`is not trusted: ${reason}`);
}

function refusal({ message }: Failure): Rejection {
  return new Rejection(`refuses this node: ${message}`);
}
