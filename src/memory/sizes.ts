/** What V8 holds for a value, on a 64-bit machine. Replicated limits must not use these sizes. */

const STRING_HEADER_BYTES = 16;
const WORD_BYTES = 8;
/** V8 allocates from pages, and no object spans two. An object above half a page gets a page of its own size. */
const PAGE_BYTES = 262_144;
const PAGE_HEADER_BYTES = 4_608;
const MAX_PAGED_OBJECT_BYTES = PAGE_BYTES / 2;
/** Smaller objects leave less than 2% of a page unused. */
const MAX_WELL_PACKED_BYTES = 4_096;
/** V8 knows that a one-byte string cannot match, and does not scan it. */
const TWO_BYTE_CHARACTER = /[\u0100-\uffff]/;

/** A string with any character above U+00FF takes two bytes for each. Its size includes its share of a page. */
export function stringBytes(text: string): number {
  const payload = TWO_BYTE_CHARACTER.test(text) ? 2 * text.length : text.length;
  const bytes = (STRING_HEADER_BYTES + payload + WORD_BYTES - 1) & -WORD_BYTES;
  if (bytes <= MAX_WELL_PACKED_BYTES) return bytes;
  if (bytes > MAX_PAGED_OBJECT_BYTES) return PAGE_HEADER_BYTES + bytes;
  return Math.ceil(PAGE_BYTES / Math.floor((PAGE_BYTES - PAGE_HEADER_BYTES) / bytes));
}

/** A parsed JSON value, such as a request. */
export function valueBytes(value: unknown): number {
  if (typeof value === 'string') return stringBytes(value);
  if (typeof value !== 'object' || value === null) return 0;
  let bytes = 3 * WORD_BYTES;
  for (const name in value) bytes += WORD_BYTES + valueBytes(value[name as keyof typeof value]);
  return bytes;
}
