import 'reflect-metadata';
import { webcrypto, X509Certificate } from 'node:crypto';
import {
  BasicConstraintsExtension,
  type ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  SubjectAlternativeNameExtension,
  X509CertificateGenerator,
} from '@peculiar/x509';
import { nodeDnsName } from '../../src/files/certificate-names.ts';

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const DAY_MS = 86_400_000;

interface IssuedCertificate {
  /** The certificate in PEM format. */
  readonly cert: string;
  /** Its key in PEM format. */
  readonly key: string;
  readonly parsed: X509Certificate;
  readonly keys: webcrypto.CryptoKeyPair;
}

/**
 * Creates a certificate that `raftline certs` would not: for an intermediate CA, with another validity period, or with
 * existing keys. Without an issuer it is self-signed. `from` and `to` are days from now.
 */
export async function issueCertificate(
  name: string,
  {
    issuer,
    keys,
    isAuthority = false,
    nodes = [],
    usages,
    from = -1,
    to = 30,
  }: {
    readonly issuer?: IssuedCertificate;
    readonly keys?: webcrypto.CryptoKeyPair;
    readonly isAuthority?: boolean;
    /** The ids of nodes that the certificate names. */
    readonly nodes?: readonly string[];
    /** Without them, the certificate is valid for every purpose. */
    readonly usages?: ExtendedKeyUsage[];
    readonly from?: number;
    readonly to?: number;
  } = {},
): Promise<IssuedCertificate> {
  const pair =
    keys ??
    ((await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify'])) as webcrypto.CryptoKeyPair);
  const signingKey = (issuer?.keys ?? pair).privateKey;
  const certificate = await X509CertificateGenerator.create({
    subject: `CN=${name}`,
    issuer: issuer === undefined ? `CN=${name}` : issuer.parsed.subject,
    notBefore: new Date(Date.now() + from * DAY_MS),
    notAfter: new Date(Date.now() + to * DAY_MS),
    signingAlgorithm: { ...ALGORITHM, ...signingKey.algorithm },
    signingKey,
    publicKey: pair.publicKey,
    extensions: [
      new BasicConstraintsExtension(isAuthority, undefined, true),
      ...(usages ? [new ExtendedKeyUsageExtension(usages)] : []),
      new SubjectAlternativeNameExtension([
        { type: 'ip', value: '127.0.0.1' },
        ...nodes.map(id => ({ type: 'dns', value: nodeDnsName(id) }) as const),
      ]),
    ],
  });
  const cert = `${certificate.toString('pem')}\n`;
  const der = Buffer.from(await webcrypto.subtle.exportKey('pkcs8', pair.privateKey)).toString('base64');
  const key = `-----BEGIN PRIVATE KEY-----\n${der.match(/.{1,64}/g)?.join('\n')}\n-----END PRIVATE KEY-----\n`;
  return { cert, key, parsed: new X509Certificate(cert), keys: pair };
}
