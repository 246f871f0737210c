import { type Headers, isPseudoHeader, isValidField } from './http2-fields.ts';
import { DEFAULT_HTTP2_OPTIONS, type HeaderField, type Http2Options } from './http2-options.ts';

/** RFC 7541, appendix A. Indexes start at 1. */
const STATIC_TABLE: readonly (readonly [name: string, value: string])[] = [
  [':authority', ''],
  [':method', 'GET'],
  [':method', 'POST'],
  [':path', '/'],
  [':path', '/index.html'],
  [':scheme', 'http'],
  [':scheme', 'https'],
  ...['200', '204', '206', '304', '400', '404', '500'].map(code => [':status', code] as const),
  ['accept-charset', ''],
  ['accept-encoding', 'gzip, deflate'],
  ...[
    'accept-language',
    'accept-ranges',
    'accept',
    'access-control-allow-origin',
    'age',
    'allow',
    'authorization',
    'cache-control',
    'content-disposition',
    'content-encoding',
    'content-language',
    'content-length',
    'content-location',
    'content-range',
    'content-type',
    'cookie',
    'date',
    'etag',
    'expect',
    'expires',
    'from',
    'host',
    'if-match',
    'if-modified-since',
    'if-none-match',
    'if-range',
    'if-unmodified-since',
    'last-modified',
    'link',
    'location',
    'max-forwards',
    'proxy-authenticate',
    'proxy-authorization',
    'range',
    'referer',
    'refresh',
    'retry-after',
    'server',
    'set-cookie',
    'strict-transport-security',
    'transfer-encoding',
    'user-agent',
    'vary',
    'via',
    'www-authenticate',
  ].map(name => [name, ''] as const),
];

/**
 * Symbols by the bit length of their Huffman code (RFC 7541, appendix B). The code is canonical (ordered by length,
 * then by symbol), so this table fully determines it. The last 30-bit code is EOS, which never appears.
 */
const SYMBOLS_BY_CODE_LENGTH: Readonly<Record<number, readonly number[]>> = {
  5: [48, 49, 50, 97, 99, 101, 105, 111, 115, 116],
  6: [
    32, 37, 45, 46, 47, 51, 52, 53, 54, 55, 56, 57, 61, 65, 95, 98, 100, 102, 103, 104, 108, 109, 110, 112,
    114, 117,
  ],
  7: [
    58, 66, 67, 68, 69, 70, 71, 72, 73, 74, 75, 76, 77, 78, 79, 80, 81, 82, 83, 84, 85, 86, 87, 89, 106, 107,
    113, 118, 119, 120, 121, 122,
  ],
  8: [38, 42, 44, 59, 88, 90],
  10: [33, 34, 40, 41, 63],
  11: [39, 43, 124],
  12: [35, 62],
  13: [0, 36, 64, 91, 93, 126],
  14: [94, 125],
  15: [60, 96, 123],
  19: [92, 195, 208],
  20: [128, 130, 131, 162, 184, 194, 224, 226],
  21: [153, 161, 167, 172, 176, 177, 179, 209, 216, 217, 227, 229, 230],
  22: [
    129, 132, 133, 134, 136, 146, 154, 156, 160, 163, 164, 169, 170, 173, 178, 181, 185, 186, 187, 189, 190,
    196, 198, 228, 232, 233,
  ],
  23: [
    1, 135, 137, 138, 139, 140, 141, 143, 147, 149, 150, 151, 152, 155, 157, 158, 165, 166, 168, 174, 175,
    180, 182, 183, 188, 191, 197, 231, 239,
  ],
  24: [9, 142, 144, 145, 148, 159, 171, 206, 215, 225, 236, 237],
  25: [199, 207, 234, 235],
  26: [192, 193, 200, 201, 202, 205, 210, 213, 218, 219, 238, 240, 242, 243, 255],
  27: [203, 204, 211, 212, 214, 221, 222, 223, 241, 244, 245, 246, 247, 248, 250, 251, 252, 253, 254],
  28: [
    2, 3, 4, 5, 6, 7, 8, 11, 12, 14, 15, 16, 17, 18, 19, 20, 21, 23, 24, 25, 26, 27, 28, 29, 30, 31, 127, 220,
    249,
  ],
  30: [10, 13, 22],
};

interface CodeLength {
  /** The first code of this length, and the symbols of all codes of this length. */
  readonly first: number;
  readonly bytes: readonly number[];
}

const HUFFMAN_CODES = codesByLength();

function codesByLength(): (CodeLength | undefined)[] {
  const codes: (CodeLength | undefined)[] = [];
  let next = 0;
  for (let length = 1; length <= 30; length += 1) {
    next *= 2;
    const bytes = SYMBOLS_BY_CODE_LENGTH[length];
    codes[length] = bytes && { first: next, bytes };
    next += bytes?.length ?? 0;
  }
  return codes;
}

/** RFC 7541 §4.1. */
const ENTRY_OVERHEAD_BYTES = 32;
const DEFAULT_TABLE_BYTES = 4_096;
const MAX_HEADER_LIST_CHARS = 65_536;
/** Each connection has a cache, and no account charges it. A client with deadlines never repeats a block. */
const MAX_CACHED_BLOCKS = 8;
const MAX_CACHED_FIELDS = 16;

/** A field is validated once, so that a reference to a table entry costs nothing more. */
type Field = readonly [name: string, value: string, isValid: boolean];

const fieldOf = (name: string, value: string): Field => [name, value, isValidField(name, value)];
const STATIC_FIELDS = STATIC_TABLE.map(([name, value]) => fieldOf(name, value));

/** The HPACK decoder of one connection (RFC 7541). */
export class HeaderDecoder {
  /** The newest entry comes first. */
  readonly #dynamicTable: Field[] = [];
  #tableSize = 0;
  #maxTableSize = DEFAULT_TABLE_BYTES;
  /** Blocks decoded since the dynamic table last changed. Most calls of a client repeat the same headers. */
  readonly #blockCache = new Map<string, Headers>();
  #block: Buffer = Buffer.alloc(0);
  #offset = 0;
  readonly #keepsLastValue: boolean;

  constructor({ repeatedField } = DEFAULT_HTTP2_OPTIONS) {
    this.#keepsLastValue = repeatedField === 'last';
  }

  /**
   * Returns undefined if the fields are malformed (RFC 9113 §8.1.1), which affects only their stream. Throws a
   * RangeError if the encoding is invalid. That is fatal for the connection, since the dynamic tables may have diverged.
   */
  decode(block: Buffer): Headers | undefined {
    const cacheKey = block.length <= 128 ? block.toString('latin1') : '';
    const cached = this.#blockCache.get(cacheKey);
    if (cached !== undefined) return cached;
    const headers = new Map<string, string>();
    let characters = 0;
    let hasTableChanged = false;
    let hasRegularField = false;
    let isMalformed = false;
    this.#block = block;
    this.#offset = 0;
    while (this.#offset < block.length) {
      const first = block[this.#offset] as number;
      if (first >= 0x20 && first < 0x40) {
        if (headers.size > 0) throw new RangeError('dynamic table size update after a header field');
        this.#resize(this.#readInteger(5));
        hasTableChanged = true;
        continue;
      }
      const isIndexed = first >= 0x80;
      const addsToTable = first >= 0x40;
      const index = this.#readInteger(isIndexed ? 7 : addsToTable ? 6 : 4);
      const entry = isIndexed ? this.#lookUpEntry(index) : this.#readLiteral(index);
      if (addsToTable && !isIndexed) {
        this.#addEntry(entry);
        hasTableChanged = true;
      }
      const [name, value, isValid] = entry;
      characters += name.length + value.length + ENTRY_OVERHEAD_BYTES;
      if (characters > MAX_HEADER_LIST_CHARS) throw new RangeError('header list too large');
      if (!isValid) isMalformed = true;
      else if (!isPseudoHeader(name)) hasRegularField = true;
      else if (hasRegularField || headers.has(name)) isMalformed = true;
      if (this.#keepsLastValue || !headers.has(name)) headers.set(name, value);
    }
    if (hasTableChanged || this.#blockCache.size >= MAX_CACHED_BLOCKS) this.#blockCache.clear();
    else if (cacheKey !== '' && !isMalformed && headers.size <= MAX_CACHED_FIELDS)
      this.#blockCache.set(cacheKey, headers);
    return isMalformed ? undefined : headers;
  }

  #lookUpEntry(index: number): Field {
    const entry =
      index <= STATIC_TABLE.length
        ? STATIC_FIELDS[index - 1]
        : this.#dynamicTable[index - STATIC_TABLE.length - 1];
    if (entry === undefined) throw new RangeError(`invalid header index ${index}`);
    return entry;
  }

  #readLiteral(index: number): Field {
    const name = index === 0 ? this.#readString() : this.#lookUpEntry(index)[0];
    return fieldOf(name, this.#readString());
  }

  #addEntry(entry: Field): void {
    this.#dynamicTable.unshift(entry);
    this.#tableSize += entry[0].length + entry[1].length + ENTRY_OVERHEAD_BYTES;
    this.#evict();
  }

  #resize(maxSize: number): void {
    if (maxSize > DEFAULT_TABLE_BYTES) throw new RangeError('dynamic table size exceeds the limit');
    this.#maxTableSize = maxSize;
    this.#evict();
  }

  #evict(): void {
    while (this.#tableSize > this.#maxTableSize) {
      const [name = '', value = ''] = this.#dynamicTable.pop() ?? [];
      this.#tableSize -= name.length + value.length + ENTRY_OVERHEAD_BYTES;
    }
  }

  /** An integer with an N-bit prefix (RFC 7541 §5.1). */
  #readInteger(bits: number): number {
    const prefixMax = 2 ** bits - 1;
    let value = this.#readByte() & prefixMax;
    if (value < prefixMax) return value;
    for (let scale = 1; scale <= 2 ** 21; scale *= 128) {
      const byte = this.#readByte();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
    throw new RangeError('integer overflow in header block');
  }

  #readByte(): number {
    const byte = this.#block[this.#offset];
    if (byte === undefined) throw new RangeError('truncated header block');
    this.#offset += 1;
    return byte;
  }

  #readString(): string {
    const isHuffman = (this.#block[this.#offset] ?? 0) >= 0x80;
    const size = this.#readInteger(7);
    const bytes = this.#block.subarray(this.#offset, this.#offset + size);
    if (bytes.length < size) throw new RangeError('truncated header block');
    this.#offset += size;
    return isHuffman ? decodeHuffman(bytes) : bytes.toString('latin1');
  }
}

function decodeHuffman(bytes: Buffer): string {
  const text: number[] = [];
  let code = 0;
  let length = 0;
  for (const byte of bytes) {
    for (let bit = 7; bit >= 0; bit -= 1) {
      code = code * 2 + ((byte >> bit) & 1);
      length += 1;
      const codes = HUFFMAN_CODES[length];
      const symbol = codes?.bytes[code - codes.first];
      if (symbol !== undefined) {
        text.push(symbol);
        code = 0;
        length = 0;
      } else if (length >= 30) throw new RangeError('invalid Huffman code');
    }
  }
  // The last byte must be padded with ones.
  if (length > 7 || code !== 2 ** length - 1) throw new RangeError('invalid Huffman padding');
  return Buffer.from(text).toString('latin1');
}

/** A literal header field. With `addsToTable`, it enters the client's dynamic table. */
function encodeHeader(name: string, value: string, addsToTable = false): Buffer {
  return Buffer.concat([Buffer.from([addsToTable ? 0x40 : 0]), ...[name, value].map(encodeString)]);
}

function encodeString(text: string): Buffer {
  const bytes = Buffer.from(text, 'latin1');
  const prefix: number[] = [];
  if (bytes.length < 0x7f) prefix.push(bytes.length);
  else {
    prefix.push(0x7f);
    let rest = bytes.length - 0x7f;
    for (; rest >= 0x80; rest = Math.floor(rest / 128)) prefix.push((rest & 0x7f) | 0x80);
    prefix.push(rest);
  }
  return Buffer.concat([Buffer.from(prefix), bytes]);
}

const EMPTY_BUFFER = Buffer.alloc(0);
/** Indexed header fields (RFC 7541 §6.1). Index 62 is the newest entry of the dynamic table. */
const STATUS_200 = 0x88;
const NEWEST_ENTRY = 0x80 | 62;

/** Refers to fields that entered the dynamic table in their order, followed by `newerCount` others. */
function referencesTo(fields: readonly HeaderField[], newerCount = 0): number[] {
  return fields.map((_, index) => NEWEST_ENTRY + newerCount + fields.length - 1 - index);
}

/**
 * Encodes the few headers of gRPC responses. Those of a successful response enter the client's dynamic table, and
 * take one byte each from then on (RFC 7541 §2.3.2).
 */
export class ReplyHeaderEncoder {
  readonly #options: Http2Options;
  /** The blocks to send once their fields are in the client's dynamic table. The headers enter it first. */
  #indexedHeaders: Buffer | undefined;
  #indexedTrailers: Buffer | undefined;
  #mayIndex = true;
  /** A pending table size update, which must come first in the next header block. */
  #pendingSizeUpdate = EMPTY_BUFFER;

  constructor(options: Http2Options) {
    this.#options = options;
  }

  /** Applies SETTINGS_HEADER_TABLE_SIZE. Anything below the default disables indexing. */
  setTableSize(size: number): void {
    if (size >= DEFAULT_TABLE_BYTES || !this.#mayIndex) return;
    this.#mayIndex = false;
    this.#indexedHeaders = undefined;
    this.#indexedTrailers = undefined;
    this.#pendingSizeUpdate = Buffer.from([0x20]); // a dynamic table size update to 0
  }

  encodeHeaders(): Buffer {
    if (this.#indexedHeaders !== undefined) return this.#indexedHeaders;
    const { replyHeaders } = this.#options;
    if (this.#mayIndex) this.#indexedHeaders = Buffer.of(STATUS_200, ...referencesTo(replyHeaders));
    return this.#buildBlock(
      Buffer.of(STATUS_200),
      ...replyHeaders.map(field => encodeHeader(...field, this.#mayIndex)),
    );
  }

  /** The headers of a response that is not gRPC. They are never indexed. */
  encodeHead(status: number, headers: Readonly<Record<string, string | number>>): Buffer {
    const fields = Object.entries({ ':status': status, ...headers });
    return this.#buildBlock(...fields.map(([name, value]) => encodeHeader(name, String(value))));
  }

  /** `isTrailersOnly`: the response had no headers or messages. */
  encodeTrailers(
    isTrailersOnly: boolean,
    status: number,
    message: string,
    metadata?: Readonly<Record<string, string>>,
  ): Buffer {
    if (status === 0 && !isTrailersOnly) return this.#indexedTrailers ?? this.#encodeOkTrailers();
    const { replyHeaders, okTrailers, maxErrorChars } = this.#options;
    // A field value must not start or end with a space (RFC 9113 §8.2.1).
    const text = message
      .slice(0, maxErrorChars)
      .toWellFormed()
      .replace(/[^ -$&-~]|^ | $/gu, encodeURIComponent);
    const fields =
      status === 0
        ? okTrailers
        : Object.entries({ 'grpc-status': String(status), 'grpc-message': text, ...metadata });
    const head = isTrailersOnly ? [Buffer.of(STATUS_200), encodeHeader(...replyHeaders[0])] : [];
    return this.#buildBlock(...head, ...fields.map(([name, value]) => encodeHeader(name, value)));
  }

  #encodeOkTrailers(): Buffer {
    const { replyHeaders, okTrailers } = this.#options;
    if (this.#mayIndex) {
      this.#indexedHeaders = Buffer.of(STATUS_200, ...referencesTo(replyHeaders, okTrailers.length));
      this.#indexedTrailers = Buffer.of(...referencesTo(okTrailers));
    }
    return this.#buildBlock(...okTrailers.map(field => encodeHeader(...field, this.#mayIndex)));
  }

  #buildBlock(...fields: readonly Buffer[]): Buffer {
    const block = Buffer.concat([this.#pendingSizeUpdate, ...fields]);
    this.#pendingSizeUpdate = EMPTY_BUFFER;
    return block;
  }
}
