import { readSmallFile } from '../../../src/files/small-file.ts';
import 'reflect-metadata';
import { type X509Certificate as CheckedCertificate, randomBytes, webcrypto } from 'node:crypto';
import { chmodSync, existsSync, readdirSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  type JsonGeneralName,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';
import { makeDirectory } from '../../../server/disk/file-system.ts';
import { nodeDnsName } from '../../../src/files/certificate-names.ts';
import { describeInvalidPeriod } from '../../../src/files/certificate-validity.ts';
import { type NamedFile, parseCertificates, parsePrivateKey } from '../../../src/files/pem.ts';
import { isSystemError } from '../../../src/files/system-errors.ts';
import { type NodeAddress, parseAddress } from '../../../src/wire/address.ts';
import { RaftlineError } from '../../../src/wire/errors.ts';
import { replaceFile } from '../../files/atomic-file.ts';
import { UsageError } from '../../program/command-spec.ts';
import { quoteIfNeeded } from '../../program/output.ts';

/** Elliptic-curve keys are small, and make handshakes fast. Every TLS library of the last ten years supports them. */
const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const DAY_MS = 86_400_000;
const CA_VALIDITY_DAYS = 3_650;
/** Certificates are backdated by this much, to tolerate clock skew. */
const CLOCK_SKEW_MS = 3_600_000;
/** Marks a file that is written but not yet renamed into place. */
const STAGED_SUFFIX = '.new';

export interface CertificateOptions {
  readonly nodes?: readonly NodeAddress[];
  readonly users?: readonly string[];
  readonly days: number;
}

/**
 * Creates certificates for these nodes and users, signed by the directory's CA, which is created if necessary. Without
 * nodes and users, renews all certificates in the directory. Returns their subject names.
 */
export async function makeCertificates(
  directory: string,
  { nodes = [], users = [], days }: CertificateOptions,
): Promise<string[]> {
  makeDirectory(directory);
  const isNewAuthority = !existsSync(join(directory, 'ca.crt'));
  const wasInterrupted = existsSync(join(directory, `ca.crt${STAGED_SUFFIX}`));
  if (isNewAuthority && !wasInterrupted && existsSync(join(directory, 'ca.key'))) {
    const hint = 'restore it from a copy on any node, or choose a new directory';
    throw new UsageError(`certs: ${quoteIfNeeded(directory)} has ca.key, but no ca.crt: ${hint}`);
  }
  if (isNewAuthority && nodes.length === 0)
    throw new UsageError(`certs: ${quoteIfNeeded(directory)} has no CA yet: name the nodes with --nodes`);
  const authority = isNewAuthority ? await makeAuthority() : await readAuthority(directory);
  const isRenewal = nodes.length === 0 && users.length === 0;
  const subjects = isRenewal
    ? readSubjects(directory).filter(({ isAuthority }) => !isAuthority)
    : [
        ...nodes.map(subjectOfNode),
        ...(isNewAuthority && users.length === 0 ? ['admin'] : users).map(subjectOfUser),
      ];
  for (const subject of subjects) {
    assertNameAvailable(directory, subject);
    const { publicKey, privateKey } = await generateKeyPair();
    const usages = [
      ExtendedKeyUsage.clientAuth,
      ...(subject.names.length > 0 ? [ExtendedKeyUsage.serverAuth] : []),
    ];
    const certificate = await X509CertificateGenerator.create({
      subject: [{ CN: [subject.name] }],
      issuer: authority.certificate.subject,
      ...validityPeriod(days),
      signingAlgorithm: ALGORITHM,
      signingKey: authority.key,
      publicKey,
      extensions: [
        new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
        new ExtendedKeyUsageExtension(usages),
        await AuthorityKeyIdentifierExtension.create(authority.certificate),
        ...(subject.names.length > 0 ? [new SubjectAlternativeNameExtension([...subject.names])] : []),
      ],
    });
    await writeKeyPair(directory, subject.name, certificate, privateKey);
  }
  // A new CA is written last, so that an interrupted run is redone from the start.
  if (isNewAuthority) await writeKeyPair(directory, 'ca', authority.certificate, authority.key);
  return subjects.map(({ name }) => name);
}

/** The subject of a certificate. A user has no host names. */
interface Subject {
  readonly name: string;
  readonly names: readonly JsonGeneralName[];
  /** True for a CA certificate, such as the old one during a CA rotation. */
  readonly isAuthority?: boolean;
}

function subjectOfUser(name: string): Subject {
  return { name, names: [] };
}

/** Peers verify only the node id. The address is included for clients, and localhost for local clients. */
function subjectOfNode({ id, address }: NodeAddress): Subject {
  const { host } = parseAddress(address);
  const hosts = new Set([host, 'localhost', '127.0.0.1', '::1']);
  const names = [nodeDnsName(id), ...hosts].map(
    value => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }) as const,
  );
  return { name: id, names };
}

/** A node and a user cannot share a name, because their certificate files would collide. */
function assertNameAvailable(directory: string, { name, names }: Subject): void {
  const existing = readSubjects(directory).find(subject => subject.name === name);
  const isAuthority = name === 'ca' || existing?.isAuthority === true;
  const isOtherKind = existing !== undefined && existing.names.length > 0 !== names.length > 0;
  if (!isOtherKind && !isAuthority) return;
  const owner = isAuthority ? 'the authority' : names.length > 0 ? 'a user' : 'a node';
  throw new UsageError(
    `certs: ${name} is the name of ${owner} in ${quoteIfNeeded(directory)}: choose another`,
  );
}

function readSubjects(directory: string): Subject[] {
  const problem = 'is not a certificate: remove it, and create it again with --nodes or --user';
  return readdirSync(directory)
    .filter(file => file.endsWith('.crt') && file !== 'ca.crt')
    .flatMap(file => {
      const [certificate] = readPemFile(join(directory, file), parseCertificates, problem);
      if (certificate === undefined) return [];
      const names = toSignableCertificate(certificate)
        .getExtension(SubjectAlternativeNameExtension)
        ?.names.toJSON();
      return { name: file.slice(0, -'.crt'.length), names: names ?? [], isAuthority: certificate.ca };
    });
}

/** Reads a PEM file. If the file is unusable, the error message gives its path, then `problem`, then the reason. */
function readPemFile<Content>(path: string, parse: (file: NamedFile) => Content, problem: string): Content {
  try {
    return parse({ name: path, content: readSmallFile(path) });
  } catch (error) {
    if (isSystemError(error)) error.path ??= path; // EISDIR names no file
    if (!(error instanceof RaftlineError)) throw error;
    throw new UsageError(`certs: ${quoteIfNeeded(path)} ${problem} (${error.failure.why ?? error.message})`);
  }
}

/** Converts a certificate to the type that the signing library expects. */
function toSignableCertificate(certificate: CheckedCertificate): X509Certificate {
  return new X509Certificate(certificate.raw);
}

interface Authority {
  readonly certificate: X509Certificate;
  readonly key: webcrypto.CryptoKey;
}

async function makeAuthority(): Promise<Authority> {
  const keys = await generateKeyPair();
  const certificate = await X509CertificateGenerator.createSelfSigned({
    // Each authority gets a different name, so that the certificates of two authorities cannot be confused.
    name: [{ CN: [`raftline ${randomBytes(4).toString('hex')}`] }],
    ...validityPeriod(CA_VALIDITY_DAYS),
    signingAlgorithm: ALGORITHM,
    keys,
    extensions: [
      new BasicConstraintsExtension(true, 0, true),
      new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return { certificate, key: keys.privateKey };
}

async function readAuthority(directory: string): Promise<Authority> {
  const path = join(directory, 'ca.key');
  if (!existsSync(path))
    throw new UsageError(
      `certs: ${quoteIfNeeded(path)} is missing: it is required to issue certificates for this cluster`,
    );
  const key = readPemFile(path, parsePrivateKey, 'is not a private key: restore it from your copy');
  const problem = 'is not a certificate: restore it from a copy on any node';
  // During a CA rotation, the file also contains the old CA.
  const matching = readPemFile(join(directory, 'ca.crt'), parseCertificates, problem).filter(candidate =>
    candidate.checkPrivateKey(key),
  );
  const certificate = matching.find(candidate => describeInvalidPeriod(candidate) === undefined);
  if (certificate === undefined) {
    const [validityProblem] = matching.map(describeInvalidPeriod);
    const reason =
      validityProblem === undefined ? 'does not belong to ca.crt' : `belongs to a CA that ${validityProblem}`;
    const hint =
      validityProblem === undefined
        ? 'restore the two files from the same directory'
        : 'create a new CA in a new directory';
    throw new UsageError(`certs: ${quoteIfNeeded(path)} ${reason}: ${hint}`);
  }
  const der = key.export({ type: 'pkcs8', format: 'der' });
  try {
    return {
      certificate: toSignableCertificate(certificate),
      key: await webcrypto.subtle.importKey('pkcs8', der, ALGORITHM, false, ['sign']),
    };
  } catch {
    const reason = 'has an unsupported key type (expected EC P-256)';
    const hint = 'sign with another program, or create a new CA in a new directory';
    throw new UsageError(`certs: ${quoteIfNeeded(path)} ${reason}: ${hint}`);
  }
}

async function generateKeyPair(): Promise<webcrypto.CryptoKeyPair> {
  return (await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify'])) as webcrypto.CryptoKeyPair;
}

function validityPeriod(days: number) {
  return { notBefore: new Date(Date.now() - CLOCK_SKEW_MS), notAfter: new Date(Date.now() + days * DAY_MS) };
}

async function writeKeyPair(
  directory: string,
  name: string,
  certificate: X509Certificate,
  key: webcrypto.CryptoKey,
): Promise<void> {
  const pkcs8 = Buffer.from(await webcrypto.subtle.exportKey('pkcs8', key)).toString('base64');
  const lines = pkcs8.match(/.{1,64}/g)?.join('\n');
  const files = [
    [join(directory, `${name}.key`), `-----BEGIN PRIVATE KEY-----\n${lines}\n-----END PRIVATE KEY-----\n`],
    [join(directory, `${name}.crt`), `${certificate.toString('pem')}\n`],
  ] as const;
  for (const [path, content] of files) {
    writeFileSync(path + STAGED_SUFFIX, content, { mode: 0o600 });
    chmodSync(path + STAGED_SUFFIX, 0o600);
  }
  // Each file is replaced atomically, since a running node may read it at the same moment.
  for (const [path] of files) replaceFile(path + STAGED_SUFFIX, path);
}
