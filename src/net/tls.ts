import { constants, type X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import type { PeerCertificate, SecureContext, SecureContextOptions, Server, TLSSocket } from 'node:tls';
import { logger } from '../ports/events.ts';
import { nodeName, nodesIn, userIn } from '../wire/address.ts';
import { type Failure, failure } from '../wire/errors.ts';
import {
  certificatesIn,
  dayOf,
  endOf,
  isSignedBy,
  keyPairIn,
  type NamedFile,
  pemOf,
  refuseFile,
  secureContext,
  trustChain,
  untimely,
} from '../wire/pem.ts';
import { CredentialFiles } from './credential-files.ts';

/** The paths of the files in PEM format, and how they are used. */
export interface TlsOptions {
  readonly cert: string;
  readonly key: string;
  /** The certificate of the authority that signs the certificates of this cluster's nodes and users. */
  readonly ca: string;
  /** Whether every client must show a certificate of the authority, which names its user. */
  readonly clientAuth?: boolean;
  /**
   * Whether connections without TLS are accepted, too. This lets the nodes of a cluster change to TLS one after the
   * other.
   */
  readonly isOptional?: boolean;
}

/** The protocols that clients can ask for by ALPN (RFC 7301): gRPC, HTTP on its own port, or both at the port for etcd. */
export type Alpn = 'h2' | 'http/1.1' | 'both';

/** A client that knows both gets HTTP/1.1: clients of gRPC know only HTTP/2. */
const ALPN: Readonly<Record<Alpn, string[]>> = {
  h2: ['h2'],
  'http/1.1': ['http/1.1'],
  both: ['http/1.1', 'h2'],
};

/** The names in the certificate of the other end of a connection. */
export interface Certified {
  /** The ids of nodes. A user's certificate has none. */
  readonly nodes: readonly string[];
  readonly user: string | undefined;
}

/**
 * The first byte of every TLS connection: the type of a handshake record (RFC 8446 §5.1). No request line begins with
 * it.
 */
export const TLS_HANDSHAKE = 0x16;

/** `status` warns when a certificate expires in fewer days than this. */
const WARNING = 14;
const DAY = 86_400_000;

const log = logger('tls');

/** TLS for the connections of a node, both those that it accepts and those that it opens. */
export class Tls {
  readonly isOptional: boolean;
  /** Whether clients must show certificates, which name their users. */
  readonly clientAuth: boolean;
  readonly #id: string;
  readonly #files: CredentialFiles;
  /** A server for each protocol that ALPN can choose. These servers only do the handshakes. */
  readonly #servers: Readonly<Record<Alpn, Server>>;
  #context: SecureContext | undefined;
  #texts = { cert: '', key: '', ca: '' };
  /** The certificate in use, and those of the authorities that it depends on. */
  #chain: readonly X509Certificate[] = [];
  /** The certificates in the file of the authority. */
  #authorities: readonly X509Certificate[] = [];
  /** Pending handshakes, by the addresses of both ends. */
  readonly #handshakes = new Map<string, (socket: TLSSocket) => void>();

  /** Throws BAD_REQUEST when the files cannot be used. */
  constructor({ cert, key, ca, clientAuth = false, isOptional = false }: TlsOptions, id: string) {
    this.#id = id;
    this.clientAuth = clientAuth;
    this.isOptional = isOptional;
    this.#servers = {
      h2: this.#serverOf('h2'),
      'http/1.1': this.#serverOf('http/1.1'),
      both: this.#serverOf('both'),
    };
    this.#files = new CredentialFiles(id, [cert, key, ca], files => this.#use(files, id));
  }

  #serverOf(protocol: Alpn): Server {
    const { createServer } = process.getBuiltinModule('node:tls');
    // A certificate that cannot be verified counts as none: `certifiedBy` looks at `authorized`.
    const options = { ALPNProtocols: ALPN[protocol], requestCert: true, rejectUnauthorized: false };
    return createServer(options)
      .on('secureConnection', socket => this.#secured(socket))
      .on('tlsClientError', (error, socket) => {
        log('%s: no TLS handshake: %s', socket.remoteAddress, error.message);
        socket.destroy();
      });
  }

  #use([certFile, keyFile, caFile]: readonly NamedFile[], id: string): void {
    if (certFile === undefined || keyFile === undefined || caFile === undefined) return;
    const { certificate, intermediates, cert, key } = keyPairIn(certFile, keyFile);
    const nodes = nodesIn(certificate.toLegacyObject());
    if (!nodes.includes(id)) {
      const owner = nodes.join(', ') || 'a user';
      const remedy = `give ${id} its own; raftline certs makes one`;
      refuseFile(certFile.name, `its certificate is for ${owner}, not for the node ${id}; ${remedy}`);
    }
    const authorities = certificatesIn(caFile);
    // Nodes with self-signed certificates may trust those of the others, and not their own.
    const isAlone = isSignedBy(certificate, certificate);
    const chain =
      trustChain([certificate], intermediates, authorities) ?? (isAlone ? [certificate] : undefined);
    if (chain === undefined) {
      const issuer = certificate.issuer.replaceAll('\n', ', ');
      const why = `it lacks the authority of ${certFile.name} (issuer: ${issuer})`;
      refuseFile(caFile.name, `${why}; use the ca.crt that belongs to this certificate`);
    }
    this.#refuseUntimely(chain, certFile, caFile);
    const texts = { cert, key, ca: pemOf(authorities) };
    const options: SecureContextOptions = {
      ...texts,
      minVersion: 'TLSv1.2',
      // Each connection is verified anew, and a client cannot make the node work by renegotiation.
      secureOptions: constants.SSL_OP_NO_RENEGOTIATION | constants.SSL_OP_NO_TICKET,
    };
    this.#context = secureContext(options, certFile.name);
    for (const server of Object.values(this.#servers)) server.setSecureContext(options);
    this.#texts = texts;
    this.#chain = chain;
    this.#authorities = authorities;
  }

  /**
   * Refuses a certificate that is not valid now, if it would replace a valid one. At the start there is no other to use,
   * and `notice` tells the operator.
   */
  #refuseUntimely(chain: readonly X509Certificate[], certFile: NamedFile, caFile: NamedFile): void {
    if (this.#chain.length === 0 || this.#chain.some(each => untimely(each) !== undefined)) return;
    for (const [at, each] of chain.entries()) {
      const why = untimely(each);
      if (why !== undefined) refuseFile((at === 0 ? certFile : caFile).name, `its certificate ${why}`);
    }
  }

  /** The certificates and the key that are in use, in PEM format. */
  get files(): { readonly cert: string; readonly key: string; readonly ca: string } {
    return this.#texts;
  }

  /** When the certificate of the node and those of the authorities end, in milliseconds since 1970. */
  get ends(): readonly {
    readonly of: 'node' | 'authority';
    readonly subject: string;
    readonly at: number;
  }[] {
    const [own, ...issuers] = this.#chain;
    const authorities = new Map([...issuers, ...this.#authorities].map(each => [each.fingerprint256, each]));
    if (own !== undefined) authorities.delete(own.fingerprint256);
    const endsOf = (of: 'node' | 'authority', each: X509Certificate) => ({
      of,
      subject: each.subject.replaceAll('\n', ', '),
      at: endOf(each),
    });
    return [
      ...(own === undefined ? [] : [endsOf('node', own)]),
      ...[...authorities.values()].map(each => endsOf('authority', each)),
    ];
  }

  /** What an operator has to do about the certificate; undefined if nothing. */
  get notice(): string | undefined {
    const { notice } = this.#files;
    if (notice !== undefined) return notice;
    for (const [at, each] of this.#chain.entries()) {
      const what = at === 0 ? `the TLS certificate of ${this.#id}` : 'the authority of the TLS certificates';
      const remedy = at === 0 ? 'renew it with raftline certs' : 'replace it as docs/security.md describes';
      const why = untimely(each);
      if (why !== undefined) return `${what} ${why}: ${remedy}`;
      if (endOf(each) - Date.now() < WARNING * DAY) return `${what} ends on ${dayOf(endOf(each))}: ${remedy}`;
    }
    return undefined;
  }

  /**
   * Does the handshake with a client or node that has connected, and calls `secured` with the socket to use from then
   * on. If the handshake fails, the socket is destroyed. `protocol`: the protocol that a client may ask for by ALPN. A
   * client of the line protocol asks for none.
   */
  accept(socket: Socket, protocol: Alpn, secured: (socket: TLSSocket) => void): void {
    if (socket.remoteAddress === undefined) return; // already closed
    const name = nameOf(socket);
    this.#handshakes.set(name, secured);
    socket.once('close', () => this.#handshakes.delete(name));
    this.#servers[protocol].emit('connection', socket);
  }

  #secured(socket: TLSSocket): void {
    const name = nameOf(socket);
    const secured = this.#handshakes.get(name);
    this.#handshakes.delete(name);
    if (secured === undefined) socket.destroy();
    else secured(socket);
  }

  /** Why the client is refused; undefined if it is accepted. */
  objection(socket: Socket): Failure | undefined {
    if (!this.clientAuth || certifiedBy(socket) !== undefined) return undefined;
    return failure(
      'UNAUTHENTICATED',
      `this node accepts only clients with a certificate of its cluster: ${lackOf(socket)}`,
    );
  }

  /**
   * The TLS options for connecting to another node. Both ends show certificates of the cluster. The certificate of the
   * other end must name the node `id`, or any node if no id is given.
   */
  dialling(id?: string) {
    return {
      secureContext: this.#context as SecureContext, // the constructor has set it
      checkServerIdentity: (_host: string, certificate: PeerCertificate) => misnamed(certificate, id),
    };
  }

  /**
   * Does the handshake with another node, and then calls `secured`. If the handshake fails, the returned socket emits
   * an error.
   */
  connect(socket: Socket, id: string | undefined, secured: () => void): TLSSocket {
    const { connect } = process.getBuiltinModule('node:tls');
    return connect({ socket, servername: nodeName(id ?? 'any'), ...this.dialling(id) }, secured);
  }

  close(): void {
    this.#files.close();
  }
}

/** Why the certificate of another node is not the expected one; undefined if it is. */
function misnamed(certificate: PeerCertificate, id: string | undefined): Error | undefined {
  const nodes = nodesIn(certificate);
  if (id === undefined ? nodes.length > 0 : nodes.includes(id)) return undefined;
  return new Error(`its certificate names ${nodes.join(', ') || 'no node'}, not ${id ?? 'a node'}`);
}

/**
 * The names in the certificate of a connection; undefined without TLS, without a valid certificate, or without names
 * in it.
 */
export function certifiedBy(socket: Socket): Certified | undefined {
  const { authorized } = socket as Partial<TLSSocket>;
  if (authorized !== true) return undefined;
  const certificate = (socket as TLSSocket).getPeerCertificate();
  const certified = { nodes: nodesIn(certificate), user: userIn(certificate) };
  return certified.nodes.length === 0 && certified.user === undefined ? undefined : certified;
}

/** What to do when a certificate has ended, or that of its authority. TLS does not tell which of them. */
const RENEWAL = 'renew the certificate with raftline certs, or replace the authority (docs/security.md)';

/** What is wrong with the certificate of a client, and what to do. */
function lackOf(socket: Socket): string {
  const secured = socket as TLSSocket;
  if (Object.keys(secured.getPeerCertificate() ?? {}).length === 0)
    return 'give one with --tls-cert and --tls-key';
  switch (String(secured.authorizationError)) {
    case 'CERT_HAS_EXPIRED':
      return `that of this client or its authority has ended; ${RENEWAL}`;
    case 'CERT_NOT_YET_VALID':
      return 'that of this client is not valid yet; check the clocks of both machines';
    default:
      return 'that of this client is from another authority, or not for clients';
  }
}

/** Why another node is not trusted; undefined if the error is one of the network. */
export function distrustIn({ code = '', message }: NodeJS.ErrnoException): string | undefined {
  if (/^E[A-Z]+$/.test(code)) return undefined;
  if (code === 'ERR_SSL_WRONG_VERSION_NUMBER')
    return 'it does not speak TLS: start it with certificates, or this node with --tls-optional until it has some';
  if (code === 'CERT_HAS_EXPIRED') return `its certificate or its authority has ended: ${RENEWAL}`;
  if (code === 'CERT_NOT_YET_VALID')
    return 'its certificate is not valid yet: check the clocks of both machines';
  if (/SELF_SIGNED|UNABLE_TO/.test(code)) return 'its certificate is not from the authority in --tls-ca';
  return message;
}

/** The addresses of both ends, which identify a connection on this machine. */
function nameOf({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}
