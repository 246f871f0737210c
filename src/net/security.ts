import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { Socket } from 'node:net';
import type { Identity } from '../ports/requests.ts';
import type { Frame } from '../ports/transport.ts';
import { isLoopback, isNodeId } from '../wire/address.ts';
import { failure } from '../wire/errors.ts';
import { failed, type Outcome } from '../wire/reply.ts';
import { CredentialFiles } from './credential-files.ts';
import { parseSecretFile } from './secret-file.ts';
import { certifiedNamesOf, Tls, type TlsOptions } from './tls.ts';

/** How nodes prove who they are, and how connections are protected. */
export interface SecurityOptions {
  readonly tls?: TlsOptions;
  /** The file of a secret that all nodes share. It proves who they are on connections without TLS. */
  readonly secretFile?: string;
  /** Neither clients nor nodes have to prove who they are. */
  readonly isInsecure?: boolean;
}

/** The certificates and the secret of a node. Every port and every connection to another node uses the same. */
export class Security {
  readonly id: string;
  readonly tls: Tls | undefined;
  readonly secret: ClusterSecret | undefined;
  /** Whether nodes without a proof are accepted, too. */
  readonly isInsecure: boolean;

  /** `id`: the id of the node, which its certificate must name. Throws BAD_REQUEST if a file cannot be used. */
  constructor(id: string, { tls, secretFile, isInsecure = false }: SecurityOptions = {}) {
    this.id = id;
    this.tls = tls && new Tls(tls, id);
    this.secret = secretFile === undefined ? undefined : new ClusterSecret(id, secretFile);
    this.isInsecure = isInsecure;
  }

  /** Whether every other node has to prove who it is. */
  get authenticatesPeers(): boolean {
    const hasCertificates = this.tls !== undefined && !this.tls.isOptional;
    return hasCertificates || (this.secret !== undefined && !this.isInsecure);
  }

  /** Whether every connection must use TLS. Certificates then prove who the nodes are. */
  get isEncrypted(): boolean {
    return this.tls !== undefined && !this.tls.isOptional;
  }

  /** What an operator has to do about the certificates or the secret; undefined if nothing. */
  get notice(): string | undefined {
    return [this.tls?.notice, this.secret?.notice].filter(Boolean).join('; ') || undefined;
  }

  /** Who is at the other end: its address, and the name in its certificate. */
  identityOf(socket: Socket): Identity {
    const { remoteAddress: address = '' } = socket;
    // The local address takes a system call, and most clients on this machine do not need it.
    const isRemote = !isLoopback(address) && address !== socket.localAddress;
    if (this.tls === undefined) return { address, isRemote };
    const { nodes: [node] = [], user } = certifiedNamesOf(socket) ?? {};
    if (node !== undefined) return { address, isRemote, node };
    return { address, isRemote, ...(this.tls.clientAuth ? { user } : { ignoredUser: user }) };
  }

  close(): void {
    this.tls?.close();
    this.secret?.close();
  }
}

/** The default: all connections are without TLS, and nodes need no proof. */
export const NO_SECURITY = new Security('');

/** A statement as JSON, and the proof that its author knows the secret of the cluster. */
export interface SignedStatement {
  readonly statement: string;
  readonly mac: string;
}

/**
 * The secret that the nodes of a cluster share. Its file may have several lines: the first is used to sign, and
 * signatures with any of them are accepted. So a secret can be replaced while the nodes run.
 */
class ClusterSecret {
  readonly #files: CredentialFiles;
  #secrets: readonly string[] = [];

  /** Throws BAD_REQUEST when the file cannot be used. */
  constructor(node: string, path: string) {
    this.#files = new CredentialFiles(node, [path], files => {
      this.#secrets = files.flatMap(parseSecretFile);
    });
  }

  get notice(): string | undefined {
    return this.#files.notice;
  }

  close(): void {
    this.#files.close();
  }

  sign(content: object): SignedStatement {
    const statement = JSON.stringify(content);
    return { statement, mac: computeMac(this.#secrets[0] ?? '', statement).toString('base64url') };
  }

  /** The content of a signed statement; undefined if the signature is not valid. */
  verify({
    statement,
    mac,
  }: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> | undefined {
    if (typeof statement !== 'string' || typeof mac !== 'string') return undefined;
    const actual = Buffer.from(mac, 'base64url');
    const isValid = this.#secrets.some(secret => {
      const expected = computeMac(secret, statement);
      return actual.length === expected.length && timingSafeEqual(actual, expected);
    });
    return isValid ? (JSON.parse(statement) as Readonly<Record<string, unknown>>) : undefined;
  }
}

function computeMac(secret: string, statement: string): Buffer {
  return createHmac('sha256', secret).update(`raftline peer ${statement}`).digest();
}

/** A random text that is used in one handshake only. */
function nonce(): string {
  return randomBytes(24).toString('base64url');
}

/**
 * The handshake as the node that connects sees it. With a secret it has two rounds:
 *
 *     → the handshake, with a nonce
 *     ← a challenge: the nonce of the other node
 *     → the handshake with both nonces, signed
 *     ← the welcome with the nonce of this node, signed
 *
 * Each node signs a text with a new nonce of the other node, so a recorded signature is useless. A statement of one
 * side is never valid as a statement of the other side.
 */
export class HandshakeInitiator {
  readonly #handshake: Readonly<Record<string, unknown>>;
  readonly #secret: ClusterSecret | undefined;
  readonly #isOptional: boolean;
  readonly #nonce = nonce();
  #hasSigned = false;

  /** `isEncrypted`: the nodes have shown each other certificates, and need no secret. */
  constructor(handshake: object, { secret, isInsecure }: Security, isEncrypted: boolean) {
    this.#handshake = { ...handshake };
    this.#secret = isEncrypted ? undefined : secret;
    this.#isOptional = isInsecure;
  }

  /** The first message of the handshake. */
  get firstMessage(): Readonly<Record<string, unknown>> {
    return this.#secret === undefined ? this.#handshake : { ...this.#handshake, nonce: this.#nonce };
  }

  /**
   * The next message of the handshake, after an answer that is no refusal; undefined when the handshake is done. Throws
   * if the other node does not prove that it belongs to the cluster.
   */
  nextMessage(reply: Readonly<Record<string, unknown>>): object | undefined {
    const secret = this.#secret;
    if (secret === undefined) return undefined;
    const { challenge } = reply;
    if (typeof challenge === 'string' && !this.#hasSigned) {
      this.#hasSigned = true;
      return { op: 'peer', ...secret.sign({ ...this.#handshake, nonce: this.#nonce, challenge }) };
    }
    const welcome = secret.verify(reply);
    const isAuthenticated = welcome?.op === 'welcome' && welcome.nonce === this.#nonce;
    if (isAuthenticated || (this.#isOptional && !this.#hasSigned)) return undefined;
    const hint = 'start it with the same --secret-file, or this node also with --insecure until it has one';
    throw new Error(`it does not prove that it belongs to the cluster: ${hint}`);
  }

  /**
   * The error of a refusal. A stranger must not make this node believe that it was removed: with a secret, `removed`
   * counts only if a node of the cluster has signed it.
   */
  verifyRejection(error: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
    const secret = this.#secret;
    if (secret === undefined || error.removed !== true) return error;
    const signed = secret.verify(error);
    const isAuthenticated = signed?.op === 'removed' && signed.nonce === this.#nonce;
    return isAuthenticated || this.#isOptional ? error : { ...error, removed: false };
  }
}

/** An accepted connection of another node, as its server sees it. */
export interface PeerConnection {
  /** True if the other node speaks lines, but this node speaks gRPC to other nodes, and so could not answer. */
  readonly hasWrongTransport?: boolean;
  /** The socket. Its certificate, if there is one, names the other node. */
  readonly socket?: Socket | undefined;
  destroy(): void;
  /** Sends an answer over the same connection; false if the transport or the message does not allow this. */
  sendReply?(frame: Frame): boolean;
}

/** Handles the messages of an accepted connection. */
export interface PeerSession {
  /** One line of a frame. `bytes`: the same line with its newline, if it is long and has only ASCII. */
  receiveLine(text: string, bytes?: Buffer): void;
  receive(frame: Frame): void;
  onClosed(): void;
}

/** The answer to the handshake of another node. */
export interface HandshakeResult {
  readonly outcome: Outcome;
  /** Handles the messages of the other node, once it is accepted. */
  readonly session?: PeerSession;
  /** Set if the handshake is not finished: the next line belongs to it, too. */
  readonly isUnfinished?: true;
  /** Set if the other node will send requests like a client: its id, which it has proved. */
  readonly clientNode?: string;
}

/** Accepts or refuses the connections of other nodes. */
export interface PeerAcceptor {
  accept(handshake: Readonly<Record<string, unknown>>, connection: PeerConnection): HandshakeResult;
}

/** The nonce that a caller has to sign, and the id that it gave. */
interface Challenge {
  readonly nonce: string;
  readonly caller: string;
}

/** Accepts other nodes only after they have proved who they are, unless the node is configured without proofs. */
export class PeerAuthenticator implements PeerAcceptor {
  readonly #acceptor: PeerAcceptor;
  readonly #security: Security;
  readonly #challenges = new WeakMap<PeerConnection, Challenge>();

  constructor(acceptor: PeerAcceptor, security: Security) {
    this.#acceptor = acceptor;
    this.#security = security;
  }

  accept(rawHandshake: Readonly<Record<string, unknown>>, connection: PeerConnection): HandshakeResult {
    const handshake = withoutObjects(rawHandshake);
    const { id, secret, isInsecure, isEncrypted } = this.#security;
    const caller =
      typeof handshake.from === 'string' && isNodeId(handshake.from) ? handshake.from : 'the caller';
    if (connection.socket !== undefined && 'encrypted' in connection.socket) {
      const { nodes = [] } = certifiedNamesOf(connection.socket) ?? {};
      if (nodes.includes(String(handshake.from))) return this.#admit(handshake, connection);
      return unauthenticated(
        `the certificate of ${caller} names ${nodes.join(', ') || 'no node of this cluster'}: give ${caller} its own`,
      );
    }
    if (isEncrypted)
      return unauthenticated(`${id} accepts other nodes over TLS only: start ${caller} with certificates`);
    if (secret === undefined) return this.#admit(handshake, connection, false);
    if (handshake.statement !== undefined) return this.#verifySignedHandshake(secret, handshake, connection);
    if (typeof handshake.nonce === 'string') {
      const challenge = nonce();
      this.#challenges.set(connection, { nonce: challenge, caller });
      return { outcome: { ok: true, rev: 0, challenge }, isUnfinished: true };
    }
    if (isInsecure) return this.#admit(handshake, connection, false);
    return unauthenticated(
      `${id} has a --secret-file, and ${caller} has none: start ${caller} with the same file`,
    );
  }

  /** The caller has signed its handshake. */
  #verifySignedHandshake(
    secret: ClusterSecret,
    signed: Readonly<Record<string, unknown>>,
    connection: PeerConnection,
  ): HandshakeResult {
    const { id } = this.#security;
    const { nonce: challenge, caller = 'the caller' } = this.#challenges.get(connection) ?? {};
    this.#challenges.delete(connection);
    const handshake = secret.verify(signed);
    // Neither node knows which of the two has the wrong secret. Both say the same, so that status says it once.
    if (handshake === undefined) {
      const nodes = [id, caller].sort().join(' and ');
      return unauthenticated(`${nodes} have different secrets: start both with the same --secret-file`);
    }
    if (handshake.op !== 'peer' || challenge === undefined || handshake.challenge !== challenge)
      return unauthenticated(`${caller} has not signed this handshake with ${id}`);
    const { nonce: callerNonce, from, to } = handshake;
    // Otherwise a stranger who receives a node's request could relay its signature here, and act as that node.
    if (handshake.asks === true && to !== undefined && to !== id)
      return unauthenticated(`this is ${id}, and ${caller} has signed a request for another node`);
    const reply = this.#admit(handshake, connection);
    const { outcome } = reply;
    const sign = (op: string) => secret.sign({ op, from: to, to: from, nonce: callerNonce });
    if (outcome.ok) return { ...reply, outcome: { ...outcome, ...sign('welcome') } };
    if (outcome.error.removed !== true) return reply;
    return { outcome: failed({ ...outcome.error, ...sign('removed') }) };
  }

  #admit(
    handshake: Readonly<Record<string, unknown>>,
    connection: PeerConnection,
    isAuthenticated = true,
  ): HandshakeResult {
    if (handshake.asks !== true) return this.#acceptor.accept(handshake, connection);
    const outcome = { ok: true, rev: 0 } as const;
    // Without a proof, the caller continues as a normal client.
    return isAuthenticated
      ? { outcome, clientNode: String(handshake.from) }
      : { outcome, isUnfinished: true };
  }
}

/**
 * Leaves out fields that are objects. A handshake has only strings, numbers and booleans, but a stranger may send
 * anything, and some objects throw when they are converted to a string.
 */
function withoutObjects(rawHandshake: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
  return Object.fromEntries(Object.entries(rawHandshake).filter(([, value]) => typeof value !== 'object'));
}

function unauthenticated(message: string): HandshakeResult {
  return { outcome: failed(failure('UNAUTHENTICATED', message)) };
}
