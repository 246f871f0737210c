import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  hkdfSync,
  randomBytes,
  timingSafeEqual,
} from 'node:crypto';
import type { Socket } from 'node:net';
import { isLoopback, isNodeId } from '../../src/wire/address.ts';
import { failure } from '../../src/wire/errors.ts';
import type { Notice } from '../../src/wire/notice.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';
import type { Identity } from '../ports/requests.ts';
import type { Frame } from '../ports/transport.ts';
import { describeCallerCertificate } from './certificate-problems.ts';
import { CredentialFiles } from './credential-files.ts';
import { parseSecretFile } from './secret-file.ts';
import { certifiedNamesOf, Tls, type TlsOptions } from './tls.ts';

/** The fields of a handshake message, before they are validated. */
export type RawFields = Readonly<Record<string, unknown>>;

export interface SecurityOptions {
  readonly tls?: TlsOptions;
  /** The cluster secret, which authenticates peers on plaintext connections. */
  readonly secretFile?: string;
  /** `--insecure`: serves remote clients while access control is off, and peers that lack the cluster secret. */
  readonly isInsecure?: boolean;
}

/** A node's certificates and cluster secret, shared by all its ports and peer connections. */
export class Security {
  readonly id: string;
  readonly tls: Tls | undefined;
  readonly secret: ClusterSecret | undefined;
  /** Whether unauthenticated peers are accepted as well. */
  readonly isInsecure: boolean;

  /** The certificate must name the node `id`. Throws BAD_REQUEST if a file is invalid. */
  constructor(id: string, { tls, secretFile, isInsecure = false }: SecurityOptions = {}) {
    this.id = id;
    this.tls = tls && new Tls(tls, id);
    this.secret = secretFile === undefined ? undefined : new ClusterSecret(id, secretFile);
    this.isInsecure = isInsecure;
  }

  get authenticatesPeers(): boolean {
    return this.isEncrypted || (this.secret !== undefined && !this.isInsecure);
  }

  /** Whether TLS is mandatory, in which case certificates authenticate the peers. */
  get isEncrypted(): boolean {
    return this.tls !== undefined && !this.tls.isOptional;
  }

  get notices(): readonly Notice[] {
    return [...(this.tls?.notices ?? []), ...(this.secret?.files.notices ?? [])];
  }

  identityOf(socket: Socket): Identity {
    const { remoteAddress: address = '' } = socket;
    // `localAddress` costs a system call, which loopback clients avoid.
    const isRemote = !isLoopback(address) && address !== socket.localAddress;
    if (this.tls === undefined) return { address, isRemote };
    const { nodes: [node] = [], user } = certifiedNamesOf(socket) ?? {};
    if (node !== undefined) return { address, isRemote, node };
    return { address, isRemote, ...(this.tls.clientAuth ? { user } : { ignoredUser: user }) };
  }

  /** Called periodically, to reload the files that have changed. */
  sweep(now: number): void {
    this.tls?.sweep(now);
    this.secret?.files.sweep(now);
  }
}

/** The default: plaintext connections and unauthenticated peers. */
export const NO_SECURITY = new Security('');

/** A JSON statement and its HMAC under the cluster secret. */
export interface SignedStatement {
  readonly statement: string;
  readonly mac: string;
}

/**
 * The secret that all nodes share. Its file may list several secrets, one per line, to allow rotation without downtime:
 * the first is used for signing, and all are accepted for verification.
 */
class ClusterSecret {
  readonly files: CredentialFiles;
  #secrets: readonly string[] = [];

  /** Throws BAD_REQUEST when the file cannot be used. */
  constructor(node: string, path: string) {
    this.files = new CredentialFiles(node, [path], files => {
      this.#secrets = files.flatMap(parseSecretFile);
    });
  }

  sign(content: object): SignedStatement {
    const statement = JSON.stringify(content);
    return { statement, mac: computeMac(this.#secrets[0] ?? '', statement).toString('base64url') };
  }

  /** The content of a signed statement; undefined if the signature is not valid. */
  verify(signed: RawFields): RawFields | undefined {
    const { statement, mac } = signed;
    if (typeof statement !== 'string' || typeof mac !== 'string') return undefined;
    const actual = Buffer.from(mac, 'base64url');
    const isValid = this.#secrets.some(secret => {
      const expected = computeMac(secret, statement);
      return actual.length === expected.length && timingSafeEqual(actual, expected);
    });
    return isValid ? (JSON.parse(statement) as RawFields) : undefined;
  }

  /** Encrypts and authenticates a text for the other nodes. */
  seal(text: string): string {
    const iv = randomBytes(SEAL_IV_BYTES);
    const cipher = createCipheriv(SEAL_CIPHER, sealingKeyOf(this.#secrets[0] ?? ''), iv);
    return Buffer.concat([iv, cipher.update(text), cipher.final(), cipher.getAuthTag()]).toString('base64');
  }

  /** Undefined unless the text was sealed with one of the secrets. */
  unseal(sealed: string): string | undefined {
    const bytes = Buffer.from(sealed, 'base64');
    if (bytes.length < SEAL_IV_BYTES + SEAL_TAG_BYTES) return undefined;
    for (const secret of this.#secrets) {
      const decipher = createDecipheriv(SEAL_CIPHER, sealingKeyOf(secret), bytes.subarray(0, SEAL_IV_BYTES));
      decipher.setAuthTag(bytes.subarray(-SEAL_TAG_BYTES));
      const text = decipher.update(bytes.subarray(SEAL_IV_BYTES, -SEAL_TAG_BYTES));
      try {
        return Buffer.concat([text, decipher.final()]).toString();
      } catch {
        // The tag does not match this secret.
      }
    }
    return undefined;
  }
}

const SEAL_CIPHER = 'aes-256-gcm';
const SEAL_KEY_BYTES = 32;
const SEAL_IV_BYTES = 12;
const SEAL_TAG_BYTES = 16;

function sealingKeyOf(secret: string): Buffer {
  return Buffer.from(hkdfSync('sha256', secret, '', 'raftline seal', SEAL_KEY_BYTES));
}

function computeMac(secret: string, statement: string): Buffer {
  return createHmac('sha256', secret).update(`raftline peer ${statement}`).digest();
}

function nonce(): string {
  return randomBytes(24).toString('base64url');
}

/**
 * The dialling side of the peer handshake. With a cluster secret, it is a mutual challenge-response:
 *
 *     → the handshake, with a nonce
 *     ← a challenge: the nonce of the other node
 *     → the handshake with both nonces, signed
 *     ← the welcome with the nonce of this node, signed
 *
 * Each side signs the other's fresh nonce, which prevents replay. A statement from one side is never valid for the
 * other, which prevents reflection.
 */
export class HandshakeInitiator {
  readonly #handshake: RawFields;
  readonly #secret: ClusterSecret | undefined;
  readonly #isOptional: boolean;
  readonly #nonce = nonce();
  #hasSigned = false;

  /** The secret is not used on an encrypted connection, where certificates have already authenticated both sides. */
  constructor(handshake: object, { secret, isInsecure }: Security, isEncrypted: boolean) {
    this.#handshake = { ...handshake };
    this.#secret = isEncrypted ? undefined : secret;
    this.#isOptional = isInsecure;
  }

  get firstMessage(): RawFields {
    return this.#secret === undefined ? this.#handshake : { ...this.#handshake, nonce: this.#nonce };
  }

  /**
   * Takes a successful reply, and returns the next message, or undefined when the handshake is complete. Throws if
   * the peer fails to authenticate.
   */
  nextMessage(reply: RawFields): object | undefined {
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
    throw new Error(`it did not authenticate as a member of the cluster: ${hint}`);
  }

  /**
   * An attacker must not be able to convince this node that it was removed. With a cluster secret, `removed` counts
   * only if it is signed.
   */
  verifyRejection(error: RawFields): RawFields {
    const secret = this.#secret;
    if (secret === undefined || error.removed !== true) return error;
    const signed = secret.verify(error);
    const isAuthenticated = signed?.op === 'removed' && signed.nonce === this.#nonce;
    return isAuthenticated || this.#isOptional ? error : { ...error, removed: false };
  }
}

export interface PeerConnection {
  /** True if the peer uses the line transport while this node uses gRPC, so that this node could not reply. */
  readonly hasWrongTransport?: boolean;
  /** The socket's certificate, if any, identifies the peer. */
  readonly socket?: Socket | undefined;
  /** The bytes read from the TCP connection so far. */
  readonly bytesReceived?: number;
  destroy(): void;
  /** Replies on the same connection. Returns false if the transport or the message type does not allow that. */
  sendReply?(frame: Frame): boolean;
}

/** Handles the messages of an accepted connection. */
export interface PeerSession {
  /** One line of a frame. `bytes` is the raw line with its newline, passed only for long ASCII lines. */
  receiveLine(text: string, bytes?: Buffer): void;
  receive(frame: Frame): void;
  onClosed(): void;
}

export interface HandshakeResult {
  readonly outcome: Outcome;
  /** Set once the peer is accepted. */
  readonly session?: PeerSession;
  /** Set if the handshake continues with the next line. */
  readonly isUnfinished?: true;
  /** The authenticated id of a node that will send requests like a client. */
  readonly clientNode?: string;
}

export interface PeerAcceptor {
  accept(handshake: RawFields, connection: PeerConnection): HandshakeResult;
  /** The fields of `status` that identify this node, if the handshake names its cluster. */
  identifyTo?(handshake: RawFields): RawFields | undefined;
}

/** Authenticates peers by certificate or cluster secret, if configured, before passing them to the acceptor. */
export class PeerAuthenticator implements PeerAcceptor {
  readonly #acceptor: PeerAcceptor;
  readonly #security: Security;
  /** The nonce that each caller must sign, and the id that it claimed. */
  readonly #challenges = new WeakMap<PeerConnection, { nonce: string; caller: string }>();

  constructor(acceptor: PeerAcceptor, security: Security) {
    this.#acceptor = acceptor;
    this.#security = security;
  }

  accept(rawHandshake: RawFields, connection: PeerConnection): HandshakeResult {
    const handshake = withoutObjects(rawHandshake);
    const { id, secret, isInsecure, isEncrypted } = this.#security;
    const caller =
      typeof handshake.from === 'string' && isNodeId(handshake.from) ? handshake.from : 'the caller';
    if (connection.socket !== undefined && 'encrypted' in connection.socket) {
      const { nodes = [] } = certifiedNamesOf(connection.socket) ?? {};
      if (nodes.includes(String(handshake.from))) return this.#admit(handshake, connection);
      const problem =
        describeCallerCertificate(connection.socket) ??
        `names ${nodes.join(', ') || 'no node of this cluster'}: give ${caller} its own`;
      return unauthenticated(`the certificate of ${caller} ${problem}`);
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

  #verifySignedHandshake(
    secret: ClusterSecret,
    signed: RawFields,
    connection: PeerConnection,
  ): HandshakeResult {
    const { id } = this.#security;
    const { nonce: challenge, caller = 'the caller' } = this.#challenges.get(connection) ?? {};
    this.#challenges.delete(connection);
    const handshake = secret.verify(signed);
    // Neither node knows whose secret is wrong. Both use the same message, so that `status` shows it once.
    if (handshake === undefined) {
      const nodes = [id, caller].sort().join(' and ');
      return unauthenticated(`${nodes} have different secrets: start both with the same --secret-file`);
    }
    if (handshake.op !== 'peer' || challenge === undefined || handshake.challenge !== challenge)
      return unauthenticated(`${caller} has not signed this handshake with ${id}`);
    const { nonce: callerNonce, from, to } = handshake;
    // The acceptor checks `to`, but never sees a handshake with `asks`. Without this check, an attacker whom the signer
    // has dialled could relay that handshake to this node, and send requests as the signer.
    if (handshake.asks === true && to !== undefined && to !== id)
      return unauthenticated(`this is ${id}, and ${caller} has signed a request for another node`);
    const reply = this.#admit(handshake, connection);
    const { outcome } = reply;
    const sign = (op: string) => secret.sign({ op, from: to, to: from, nonce: callerNonce });
    if (outcome.ok) return { ...reply, outcome: { ...outcome, ...sign('welcome') } };
    if (outcome.error.removed !== true) return reply;
    return { outcome: failed({ ...outcome.error, ...sign('removed') }) };
  }

  /** A handshake with `asks` opens no Raft connection: its node only wants to send requests such as `status`. */
  #admit(handshake: RawFields, connection: PeerConnection, isAuthenticated = true): HandshakeResult {
    if (handshake.asks !== true) return this.#acceptor.accept(handshake, connection);
    const outcome = { ok: true, rev: 0 } as const;
    if (isAuthenticated) return { outcome, clientNode: String(handshake.from) };
    // An unauthenticated caller continues as an ordinary client, so access control denies it `status`. This node would
    // accept the same caller as a peer, though, so the reply may tell it the node's identity.
    return { outcome: { ...outcome, ...this.#acceptor.identifyTo?.(handshake) }, isUnfinished: true };
  }
}

/**
 * Drops fields that are objects. A valid handshake has none, and an untrusted object can throw when it is converted
 * to a string.
 */
function withoutObjects(rawHandshake: RawFields): RawFields {
  return Object.fromEntries(Object.entries(rawHandshake).filter(([, value]) => typeof value !== 'object'));
}

function unauthenticated(message: string): HandshakeResult {
  return { outcome: failed(failure('UNAUTHENTICATED', message)) };
}
