/**
 * Decodes base64, which may be wrapped, unpadded or URL-safe. Returns undefined for other text, from which
 * `Buffer.from` would silently drop characters.
 */
export function decodeBase64(text: string): Buffer | undefined {
  const digits = text
    .trim()
    .replace(/[\r\n]/g, '')
    .replace(/==?$/, '')
    .replaceAll('+', '-')
    .replaceAll('/', '_');
  const bytes = Buffer.from(digits, 'base64url');
  return bytes.toString('base64url') === digits ? bytes : undefined;
}
