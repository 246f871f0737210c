/** The rules that the header fields of an HTTP/2 request must follow (RFC 9113 §8.2 and §8.3). */

const REQUEST_PSEUDO_HEADERS: ReadonlySet<string> = new Set([':authority', ':method', ':path', ':scheme']);
const CONNECTION_SPECIFIC_HEADERS: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'transfer-encoding',
  'upgrade',
]);
/** Visible ASCII, except for the colon and upper-case letters. */
const FIELD_NAME = /^[!-9;-@[-~]+$/;
const FORBIDDEN_IN_VALUE = /[\0\r\n]/;

export type Headers = ReadonlyMap<string, string>;

export function isPseudoHeader(name: string): boolean {
  return name[0] === ':';
}

export function isValidField(name: string, value: string): boolean {
  if (FORBIDDEN_IN_VALUE.test(value)) return false;
  if (isPseudoHeader(name)) return REQUEST_PSEUDO_HEADERS.has(name);
  if (name === 'te') return value.toLowerCase() === 'trailers';
  if (name === 'content-length') return /^\d+$/.test(value);
  return FIELD_NAME.test(name) && !CONNECTION_SPECIFIC_HEADERS.has(name);
}

/** CONNECT, the only method without a scheme and a path, is not supported. */
export function hasRequestPseudoHeaders(headers: Headers): boolean {
  return Boolean(headers.get(':method') && headers.get(':scheme') && headers.get(':path'));
}
