import type { Socket } from 'node:net';
import split2 from 'split2';
import type { Timer } from '../../src/ports/clock.ts';
import type { Platform } from '../../src/ports/platform.ts';
import { type Failure, rejectRequest } from '../../src/wire/errors.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { describeTrustError } from '../net/certificate-problems.ts';
import { WholeLineStream } from '../net/line-input.ts';
import { HandshakeInitiator, NO_SECURITY, type Security } from '../net/security.ts';
import { AddressRotation, connectToNode, type PendingConnection } from './dialling.ts';

interface SecurityMode {
  readonly isEncrypted: boolean;
  readonly usesSecret: boolean;
}

/** The modes to try, in order. There are several only while a cluster migrates to TLS or to a secret. */
function securityModesOf({ tls, secret, isInsecure }: Security): readonly SecurityMode[] {
  const plainTransport = { isEncrypted: false, usesSecret: secret !== undefined };
  return [
    ...(tls === undefined ? [] : [{ isEncrypted: true, usesSecret: false }]),
    ...(tls === undefined || tls.isOptional ? [plainTransport] : []),
    ...(secret !== undefined && isInsecure ? [{ isEncrypted: false, usesSecret: false }] : []),
  ];
}

/** The node to query. Without an id, any node of the cluster may respond at the address. */
export interface TargetNode {
  readonly id?: string;
  readonly address: string;
}

export interface QueryOptions {
  readonly platform: Platform;
  readonly security?: Security | undefined;
  /** The HTTP proxy for connections to other nodes, if there is one. */
  readonly proxy?: string | undefined;
  /** Credentials to log in with before the request. */
  readonly login?: { readonly user: string; readonly password: string } | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** The node is reachable, but one side rejects the other. The message is appended to the node's name. */
class PeerRejectedError extends Error {}

/** The lookup of the node's host name has failed, or has not ended in time. */
class UnresolvedError extends Error {}

/**
 * Sends one request to another node as a client would, but authenticates as a node if this one has certificates or a
 * secret. Throws NODE_UNREACHABLE on timeout, or with the detail `rejected` if one side rejects the other, or
 * `unresolved` with the reason why its name has no address. The timeout is shared among all addresses of the host name.
 */
export async function queryNode(
  node: TargetNode,
  request: object,
  timeoutMs: number,
  { platform, security = NO_SECURITY, proxy, login, signal }: QueryOptions,
): Promise<Outcome> {
  signal?.throwIfAborted();
  const { clock } = platform;
  const addresses = new AddressRotation(node.address, platform, proxy !== undefined);
  const modes = securityModesOf(security);
  const url = proxy === undefined ? undefined : new URL(proxy);
  const deadline = clock.now() + timeoutMs;
  for (let addressIndex = 0; ; addressIndex += 1) {
    const timeBudgetMs = () => (deadline - clock.now()) / Math.max(1, addresses.count - addressIndex);
    const attempt = { platform, security, addresses, proxy: url, login, timeBudgetMs, signal };
    let lastError: Error | undefined;
    for (const mode of modes) {
      try {
        return await attemptQuery(node, request, { ...attempt, mode });
      } catch (error) {
        signal?.throwIfAborted();
        lastError = error instanceof Error ? error : new Error(String(error));
      }
    }
    addresses.advance();
    if (addressIndex + 1 < addresses.count) continue;
    const name = node.id === undefined ? node.address : `${node.id} at ${node.address}`;
    const details = { node: node.id ?? node.address };
    if (lastError instanceof PeerRejectedError)
      rejectRequest('NODE_UNREACHABLE', `${name} ${lastError.message}`, { ...details, rejected: true });
    const message = `${name} does not respond (${lastError?.message}); start it, or correct its address`;
    const cause = lastError instanceof UnresolvedError && { unresolved: lastError.message };
    rejectRequest('NODE_UNREACHABLE', message, { ...details, ...cause });
  }
}

/**
 * Asks a node for its status. If access control is on and the nodes do not authenticate each other, the node denies
 * that. It still identifies itself to a `member` of its own cluster, and those fields are then the result.
 */
export async function queryStatus(
  node: TargetNode,
  timeoutMs: number,
  options: QueryOptions,
  member?: { readonly id: string; readonly cluster: string },
): Promise<Outcome> {
  const { clock } = options.platform;
  const deadline = clock.now() + timeoutMs;
  const status = await queryNode(node, { op: 'status' }, timeoutMs, options);
  if (status.ok || status.error.code !== 'UNAUTHENTICATED' || member === undefined) return status;
  const handshake = { op: 'peer', protocol: 1, cluster: member.cluster, from: member.id, asks: true };
  const identity = await queryNode(node, handshake, Math.max(1, deadline - clock.now()), options);
  // Nodes of other clusters accept the handshake without identifying themselves.
  return identity.ok && identity.instance !== undefined ? identity : status;
}

interface Attempt {
  readonly platform: Platform;
  readonly security: Security;
  readonly mode: SecurityMode;
  readonly addresses: AddressRotation;
  readonly proxy: URL | undefined;
  readonly login: QueryOptions['login'];
  readonly timeBudgetMs: () => number;
  readonly signal: AbortSignal | undefined;
}

async function attemptQuery(node: TargetNode, request: object, attempt: Attempt): Promise<Outcome> {
  const { platform, security, mode, addresses, proxy, login, timeBudgetMs, signal } = attempt;
  let socketOrTunnel: PendingConnection | undefined;
  let timer: Timer | undefined;
  let abort = (): void => {};
  let isOver = false;
  try {
    return await new Promise<Outcome>((resolve, reject) => {
      const startTimer = (errorAfter: (timeoutMs: number) => Error) => {
        timer?.stop();
        const timeoutMs = Math.ceil(timeBudgetMs());
        timer = platform.clock.after(timeoutMs, () => reject(errorAfter(timeoutMs)));
      };
      abort = () => reject(new Error('aborted'));
      signal?.addEventListener('abort', abort);
      const onOpen = (socket: Socket) => {
        socketOrTunnel = socket;
        const { tls, id } = security;
        const handshake = { op: 'peer', protocol: 1, from: id, to: node.id, asks: true };
        const initiator = mode.usesSecret ? new HandshakeInitiator(handshake, security, false) : undefined;
        const start = (readySocket: Socket) =>
          exchangeMessages(readySocket, request, initiator, login).then(resolve, reject);
        if (tls === undefined || !mode.isEncrypted) void start(socket);
        else {
          const tlsSocket = tls.connect(socket, node.id, () => void start(tlsSocket));
          tlsSocket.once('error', error => {
            const reason = describeTrustError(error);
            reject(reason === undefined ? error : untrustedError(reason));
          });
        }
      };
      // A lookup that outlasts this query goes on, and the next query uses its answer.
      startTimer(timeoutMs => new UnresolvedError(`not resolved within ${timeoutMs} ms`));
      addresses.resolve(
        address => {
          if (isOver) return;
          // Restart the timer. Each address of the name gets a share of the timeout, and their number is known only
          // now.
          startTimer(timeoutMs => new Error(`no response within ${timeoutMs} ms`));
          socketOrTunnel = connectToNode(address, { platform, proxy }, onOpen, reject);
        },
        error => reject(new UnresolvedError(error.message)),
      );
    });
  } finally {
    isOver = true;
    timer?.stop();
    signal?.removeEventListener('abort', abort);
    socketOrTunnel?.destroy();
  }
}

/** Performs the handshake and login, if any, then sends the request and resolves with its reply. */
async function exchangeMessages(
  socket: Socket,
  request: object,
  initiator: HandshakeInitiator | undefined,
  login: QueryOptions['login'],
): Promise<Outcome> {
  const lines = socket.pipe(new WholeLineStream(LIMITS.line)).pipe(split2('\n', JSON.parse));
  const send = (message: object) => socket.write(`${JSON.stringify(message)}\n`);
  let handshakeMessage: object | undefined = initiator?.firstMessage;
  let loginReply: Outcome | undefined;
  const firstRequest = login === undefined ? request : { op: 'auth', ...login };
  // A node that speaks only TLS says so in its first reply, and must not get the password in clear text.
  let isPinging = login !== undefined && handshakeMessage === undefined;
  send(isPinging ? { op: 'ping' } : (handshakeMessage ?? firstRequest));
  for await (const reply of lines as AsyncIterable<Outcome>) {
    if (handshakeMessage === undefined) {
      // Throw, so that the next security mode is tried. That is safe: the node has not executed the request.
      if (!reply.ok && reply.error.code === 'TLS_REQUIRED') throw rejectedError(reply.error);
      if (isPinging) {
        if (!reply.ok) return reply;
        isPinging = false;
        send(firstRequest);
        continue;
      }
      if (login !== undefined && loginReply === undefined) {
        loginReply = reply;
        send(request);
        continue;
      }
      // A cluster without users rejects every login, but still serves the request.
      const isUnauthenticated = !reply.ok && reply.error.code === 'UNAUTHENTICATED';
      return isUnauthenticated && loginReply?.ok === false ? loginReply : reply;
    }
    if (!reply.ok) throw rejectedError(reply.error);
    try {
      handshakeMessage = initiator?.nextMessage(reply);
    } catch (error) {
      throw untrustedError((error as Error).message);
    }
    send(handshakeMessage ?? firstRequest);
  }
  throw new Error('it closed the connection');
}

function untrustedError(reason: string): PeerRejectedError {
  return new PeerRejectedError(`is not trusted: ${reason}`);
}

function rejectedError({ message }: Failure): PeerRejectedError {
  return new PeerRejectedError(`rejected this node: ${message}`);
}
