/* Who has signed a certificate, and when it is valid. */
import type { X509Certificate } from 'node:crypto';

/** Builds the chain from the first certificate up to a trusted self-signed root; undefined if there is none. */
export function trustChain(
  chain: readonly X509Certificate[],
  intermediates: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
): readonly X509Certificate[] | undefined {
  const last = chain.at(-1);
  // A CA may have renewed its certificate with the same key. Prefer the one that expires last.
  const issuers = [...authorities, ...intermediates].sort(
    (a, b) => certificateExpiry(b) - certificateExpiry(a),
  );
  for (const issuer of issuers) {
    if (last === undefined || chain.includes(issuer) || !isSignedBy(last, issuer)) continue;
    const extended = [...chain, issuer];
    if (authorities.includes(issuer) && isSignedBy(issuer, issuer)) return extended;
    const fullChain = trustChain(extended, intermediates, authorities);
    if (fullChain !== undefined) return fullChain;
  }
  return undefined;
}

export function isSignedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}

/** The current time, for checking the validity period of certificates. */
export function validationTime(): number {
  // biome-ignore lint/plugin: OpenSSL checks them against the real date, whatever the platform
  return Date.now();
}

/** Why a certificate is not valid now, as text that follows its name; undefined if it is valid. */
export function describeInvalidPeriod(certificate: X509Certificate): string | undefined {
  const validFromMs = Date.parse(certificate.validFrom);
  if (certificateExpiry(certificate) < validationTime())
    return `expired on ${formatDay(certificateExpiry(certificate))}`;
  return validFromMs > validationTime() ? `is not valid before ${formatDay(validFromMs)}` : undefined;
}

export function certificateExpiry({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

/** Formats a timestamp as a date, such as 2030-12-31. */
export function formatDay(time: number): string {
  return new Date(time).toISOString().slice(0, 10);
}

/** What OpenSSL's default security level requires of each certificate in a chain. */
export const STRENGTH_ADVICE =
  'an RSA key needs at least 2048 bits, and a signature a better hash than SHA-1';

/**
 * Describes the TLS alert `internal_error`. A peer whose own certificate chain is too weak sends only this alert,
 * without the reason.
 */
export const PEER_MAY_BE_WEAK =
  'aborted the TLS handshake, as it does if its certificate or its CA is too weak';
