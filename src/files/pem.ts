import type { KeyObject, X509Certificate } from 'node:crypto';
import type { SecureContext, SecureContextOptions } from 'node:tls';
import { rejectRequest } from '../wire/errors.ts';
import { quoteForShell } from '../wire/shell.ts';
import { decodeTextFile } from './text-file.ts';

/** The content of a file, and its path or another name for error messages. */
export interface NamedFile {
  readonly name: string;
  readonly content: Uint8Array;
}

/** A certificate with its key, as TLS needs them. */
export interface KeyPair {
  readonly certificate: X509Certificate;
  /** The intermediate CA certificates in the same file. */
  readonly intermediates: readonly X509Certificate[];
  /** In PEM format: the certificate first, as TLS sends it, and then the intermediate ones. */
  readonly cert: string;
  readonly key: string;
}

/** A certificate or a key in a PEM file (RFC 7468). */
interface PemBlock {
  readonly label: string;
  /** The text as it is in the file, from its first line to its last. */
  readonly text: string;
  /** The line where it starts. */
  readonly line: number;
}

const CERTIFICATE_LABEL = /^(?:X509 |TRUSTED )?CERTIFICATE$/;
const PRIVATE_KEY_LABEL = /PRIVATE KEY$/;

/**
 * The certificates in a PEM file. Text around them is allowed, and a newline between them is not necessary. Throws
 * BAD_REQUEST that names the file if it has no certificate, or a corrupt one.
 */
export function parseCertificates({ name, content }: NamedFile): X509Certificate[] {
  const { X509Certificate } = process.getBuiltinModule('node:crypto');
  const blocks = parsePemBlocks({ name, content });
  const certificateBlocks = blocks.filter(({ label }) => CERTIFICATE_LABEL.test(label));
  if (certificateBlocks.length === 0) rejectWrongBlockType(name, blocks, 'certificate');
  return certificateBlocks.map(({ text, line }) => {
    try {
      return new X509Certificate(normalizePem(text));
    } catch {
      return rejectFile(name, `its certificate at line ${line} is corrupt; copy the file again`);
    }
  });
}

/** The private key in a PEM file. Throws BAD_REQUEST, naming the file, if there is none or it is encrypted. */
export function parsePrivateKey({ name, content }: NamedFile): KeyObject {
  const blocks = parsePemBlocks({ name, content });
  const block = blocks.find(({ label }) => PRIVATE_KEY_LABEL.test(label));
  if (block === undefined) return rejectWrongBlockType(name, blocks, 'private key');
  const { label, text, line } = block;
  if (label.startsWith('ENCRYPTED') || text.includes('Proc-Type: 4,ENCRYPTED')) {
    const hint = `decrypt it with openssl pkey -in ${quoteForShell(name)} -out NEW.key`;
    rejectFile(name, `its key is encrypted with a password; ${hint}`);
  }
  try {
    return process.getBuiltinModule('node:crypto').createPrivateKey(normalizePem(text));
  } catch {
    return rejectFile(name, `its key at line ${line} is corrupt, or of a type that TLS does not support`);
  }
}

/**
 * Parses a certificate file and a key file into a key pair. The certificate that matches the key may be anywhere in its
 * file. Throws BAD_REQUEST if no certificate matches.
 */
export function parseKeyPair(certFile: NamedFile, keyFile: NamedFile): KeyPair {
  const certificates = parseCertificates(certFile);
  const key = parsePrivateKey(keyFile);
  const certificate = certificates.find(candidate => candidate.checkPrivateKey(key));
  if (certificate === undefined)
    rejectFile(keyFile.name, `its key does not match the certificate in ${certFile.name}`);
  const intermediates = certificates.filter(candidate => candidate !== certificate);
  return {
    certificate,
    intermediates,
    cert: toPem([certificate, ...intermediates]),
    key: key.export({ type: 'pkcs8', format: 'pem' }).toString(),
  };
}

export function toPem(certificates: readonly X509Certificate[]): string {
  return certificates.map(candidate => candidate.toString()).join('');
}

/**
 * Creates a TLS context. Throws BAD_REQUEST with the file name if OpenSSL rejects the certificate, for example for a
 * short key.
 */
export function secureContext(options: SecureContextOptions, certName: string): SecureContext {
  try {
    return process.getBuiltinModule('node:tls').createSecureContext(options);
  } catch (error) {
    const { reason, message } = error as Error & { readonly reason?: string };
    const problem = `OpenSSL rejects it (${reason ?? message})`;
    return rejectFile(certName, `${problem}; create a new one with raftline certs`);
  }
}

/** `reason` says what is wrong with the file, and what to do. */
export function rejectFile(name: string, reason: string): never {
  rejectRequest('BAD_REQUEST', `${name} cannot be used: ${reason}`, { why: reason });
}

function parsePemBlocks({ name, content }: NamedFile): PemBlock[] {
  if (content.length === 0) rejectFile(name, 'it is empty');
  rejectBinaryFormat(name, content);
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.length);
  // PEM blocks are ASCII, but the explanatory text around them may have any encoding.
  const text = bytes.includes('-----BEGIN ') ? bytes.toString('latin1') : decodeTextFile(bytes, name);
  const blocks: PemBlock[] = [];
  for (const beginMatch of text.matchAll(/-----BEGIN ([^\r\n]*?)-----/g)) {
    const [beginLine, label = ''] = beginMatch;
    const endLine = `-----END ${label}-----`;
    const from = beginMatch.index + beginLine.length;
    const end = text.indexOf(endLine, from);
    const line = text.slice(0, beginMatch.index).split(/\r\n?|\n/).length;
    const nextBegin = text.indexOf('-----BEGIN ', from);
    if (end === -1 || (nextBegin !== -1 && nextBegin < end))
      rejectFile(name, `its ${describeLabel(label)} at line ${line} is truncated; copy the whole file again`);
    blocks.push({ label, line, text: text.slice(beginMatch.index, end + endLine.length) });
  }
  return blocks;
}

/**
 * Restores the line breaks of a PEM block, which OpenSSL requires. Blocks copied from YAML contain spaces, and blocks
 * copied from JSON contain a literal `\n`.
 */
function normalizePem(text: string): string {
  const [, first, base64 = '', last] = /^(-----[^-]*-----)(.*)(-----[^-]*-----)$/s.exec(text) ?? [];
  const lines = base64.replace(/\\[rn]|\s/g, '').match(/.{1,64}/g) ?? [];
  return [first, ...lines, last, ''].join('\n');
}

/** Rejects a file with the wrong kind of PEM block, naming the kind that was found. */
function rejectWrongBlockType(name: string, [first]: readonly PemBlock[], expected: string): never {
  if (first === undefined)
    rejectFile(name, `it has no line such as -----BEGIN ${expected.toUpperCase()}-----`);
  rejectFile(name, `it has a ${describeLabel(first.label)}, and no ${expected}; name the file that has one`);
}

function describeLabel(label: string): string {
  if (PRIVATE_KEY_LABEL.test(label)) return 'private key';
  return CERTIFICATE_LABEL.test(label) ? 'certificate' : label.toLowerCase();
}

/** Binary formats by the hex prefix of their first element, and the openssl command that converts each to PEM. */
const BINARY_FORMATS: readonly (readonly [beginning: string, what: string, command: string])[] = [
  ['020103', 'a PKCS#12 file', 'pkcs12 -nodes'],
  ['02', 'a key in DER format', 'pkey -inform DER'],
  ['06', 'a PKCS#7 file', 'pkcs7 -inform DER -print_certs'],
  ['', 'in DER format', 'x509 -inform DER'],
];

/** Rejects a DER-encoded file, recognised by the ASN.1 SEQUENCE tag 0x30 followed by a short- or long-form length. */
function rejectBinaryFormat(name: string, content: Uint8Array): void {
  const [type, length = 0] = content;
  const isLongForm = length >= 0x80;
  if (type !== 0x30 || (!isLongForm && content.length !== length + 2)) return;
  const start = isLongForm ? 2 + (length & 0x7f) : 2;
  const leadingHex = Buffer.from(content.subarray(start, start + 3)).toString('hex');
  const [, formatName, command] =
    BINARY_FORMATS.find(([candidate]) => leadingHex.startsWith(candidate)) ?? [];
  rejectFile(
    name,
    `it is ${formatName}; convert it to PEM with openssl ${command} -in ${quoteForShell(name)} -out NEW.pem`,
  );
}
