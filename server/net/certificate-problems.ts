/* Turns OpenSSL's error codes into the cause of a failed TLS handshake, and what to do about it. */
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { PEER_MAY_BE_WEAK, STRENGTH_ADVICE } from '../../src/files/certificate-validity.ts';

/** TLS does not report whether the leaf or the CA certificate has expired. */
const RENEWAL_HINT = 'renew the certificate with raftline certs, or rotate the CA (docs/guides/security.md)';

/**
 * The errors for a weak key or signature in this node's own certificate chain. OpenSSL reports them only when it is
 * about to send the chain in a handshake, and not when it loads the files.
 */
const OWN_WEAKNESS_CODES = ['ERR_SSL_CA_KEY_TOO_SMALL', 'ERR_SSL_EE_KEY_TOO_SMALL', 'ERR_SSL_CA_MD_TOO_WEAK'];

/**
 * Why the other side's certificate has failed verification, or undefined for any other error. The text continues a
 * sentence that starts with the certificate's name. `usage` is the extended key usage that the certificate needs.
 */
function describeVerificationError(code: string, usage: 'clientAuth' | 'serverAuth'): string | undefined {
  if (code === 'CERT_HAS_EXPIRED') return `or its CA has expired: ${RENEWAL_HINT}`;
  if (code === 'CERT_NOT_YET_VALID') return 'is not valid yet: check the clocks of both machines';
  if (code === 'INVALID_PURPOSE') return `or its CA lacks the usage ${usage}: issue it again with that usage`;
  if (/SELF_SIGNED|UNABLE_TO/.test(code)) return 'is not signed by the CA in --tls-ca';
  return undefined;
}

/**
 * What is wrong with the certificate on an accepted connection, or undefined if it was verified. The text continues a
 * sentence that starts with the certificate's name.
 */
export function describeCallerCertificate(socket: Socket): string | undefined {
  const { authorized, authorizationError } = socket as TLSSocket;
  if (authorized) return undefined;
  if ((socket as TLSSocket).getPeerX509Certificate() === undefined)
    return 'is missing: give one with --tls-cert and --tls-key';
  const code = String(authorizationError);
  // Node.js reports a weak key or signature as UNSPECIFIED, and gives a server no message with more detail.
  if (code === 'UNSPECIFIED')
    return `or its CA is too weak, or breaks a constraint of the CA: ${STRENGTH_ADVICE}`;
  return describeVerificationError(code, 'clientAuth') ?? `fails verification (${code})`;
}

/**
 * Describes a handshake that has failed because this node's own certificate chain is too weak; undefined for any other
 * error. The text continues a sentence that starts with the certificate's name.
 */
export function describeOwnWeakness({ code = '' }: NodeJS.ErrnoException): string | undefined {
  if (!OWN_WEAKNESS_CODES.includes(code)) return undefined;
  return `or its CA is too weak for OpenSSL (${code}): ${STRENGTH_ADVICE}`;
}

/** Why a peer that this node has dialled is not trusted; undefined for a network error. */
export function describeTrustError(error: NodeJS.ErrnoException): string | undefined {
  const { code = '', message } = error;
  if (/^E[A-Z]+$/.test(code)) return undefined;
  if (code === 'ERR_SSL_WRONG_VERSION_NUMBER')
    return 'it does not speak TLS: start it with certificates, or this node with --tls-optional until it has some';
  if (code === 'ERR_SSL_TLSV1_ALERT_INTERNAL_ERROR') return `it ${PEER_MAY_BE_WEAK}: see its log`;
  const weakness = describeOwnWeakness(error);
  if (weakness !== undefined) return `the handshake failed, since this node's own certificate ${weakness}`;
  const problem = describeVerificationError(code, 'serverAuth');
  return problem === undefined ? message : `its certificate ${problem}`;
}
