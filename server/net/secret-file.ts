/**
 * Parses the file of the cluster secret.
 *
 * The file is text with comments, or random bytes. Nodes of different versions read the same file during a rolling
 * upgrade, so the secrets that a file yields must never change.
 */

import { type NamedFile, rejectFile } from '../../src/files/pem.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import { RaftlineError, rejectRequest } from '../../src/wire/errors.ts';

/** A shorter secret could be guessed from a recorded handshake. */
const MIN_SECRET_CHARS = 16;
/** Distinguishes a generated password from a separator such as `#---------------`. */
const MIN_DISTINCT_CHARS = 6;
/** About half of all random bytes are invalid UTF-8 or control characters. Text in Latin-1 has far fewer. */
const MIN_UNPRINTABLE_RATIO = 0.25;

const SECRET_FORMAT_HINT = `a secret is a line of at least ${MIN_SECRET_CHARS} characters; openssl rand -hex 32 creates a good one`;

/** Returns the secrets in the order of their lines. Throws BAD_REQUEST if the file has none, or an unsafe one. */
export function parseSecretFile({ name, content }: NamedFile): readonly string[] {
  const text = tryDecodeText(content);
  const bytes = Buffer.from(content);
  const lines = (text?.split(/\r\n?|\n/) ?? bytes.toString().split('\n')).map(line => line.trim());

  if (text === undefined && looksBinary(bytes.toString()) && !lines.some(isProseComment)) {
    const secrets = lines.filter(line => line !== '');
    if (secrets.every(({ length }) => length >= MIN_SECRET_CHARS)) return secrets;
    // A random binary secret may contain line feeds, so the whole file counts.
    if (bytes.length >= MIN_SECRET_CHARS) return [bytes.toString('base64')];
  }

  const secrets: string[] = [];
  for (const [index, line] of lines.entries()) {
    if (line === '' || line.startsWith('#')) continue;
    const position = `${name}, line ${index + 1},`;
    // A PEM header is the same in every file, so it is not a secret.
    if (line.startsWith('-----'))
      rejectRequest('BAD_REQUEST', `${position} belongs to a key or a certificate: ${SECRET_FORMAT_HINT}`);
    if (line.length < MIN_SECRET_CHARS)
      rejectRequest('BAD_REQUEST', `${position} is too short: ${SECRET_FORMAT_HINT}`);
    secrets.push(line);
  }
  if (secrets.length > 0) return secrets;

  // A generated secret may start with `#`. Accept such lines only if the file has no other secret, since they could
  // otherwise be revoked secrets that were commented out.
  const generated = lines.filter(looksLikeGeneratedSecret);
  if (generated.length === 0) rejectFile(name, `it has no secret; ${SECRET_FORMAT_HINT}`);
  return generated;
}

function tryDecodeText(content: Uint8Array): string | undefined {
  try {
    return decodeTextFile(content, '');
  } catch (error) {
    if (error instanceof RaftlineError) return undefined;
    throw error;
  }
}

function looksBinary(decoded: string): boolean {
  const unprintable = decoded.match(/[\ufffd\p{Cc}]/gu)?.length ?? 0;
  return unprintable >= decoded.length * MIN_UNPRINTABLE_RATIO;
}

function isProseComment(line: string): boolean {
  return line.startsWith('# ') && !looksBinary(line);
}

function looksLikeGeneratedSecret(line: string): boolean {
  return line.length >= MIN_SECRET_CHARS && !/\s/.test(line) && new Set(line).size >= MIN_DISTINCT_CHARS;
}
