/** The CRC-32 at the start of each record (see `record.ts`). */
import { crc32 } from 'node:zlib';

/** Length of the checksum and the space before the JSON text of a record. */
export const PREFIX_LENGTH = 9;
const SPACE = 0x20;
/** Below this length `inlineCrc32` is faster than a call into zlib. */
const MAX_INLINE_CRC_BYTES = 192;

/** Slicing-by-4 lookup tables for CRC-32. */
const CRC_TABLE = new Int32Array(1_024);
for (let index = 0; index < CRC_TABLE.length; index += 1) {
  let crc = index < 256 ? index : (CRC_TABLE[index - 256] ?? 0);
  for (let bit = 0; bit < 8; bit += 1) crc = crc & 1 ? 0xedb88320 ^ (crc >>> 1) : crc >>> 1;
  CRC_TABLE[index] = crc;
}

/** The value of each lower-case hex digit, -1 for every other byte. */
const HEX_DIGIT_VALUES = new Int8Array(256).fill(-1);
for (let value = 0; value < 16; value += 1) HEX_DIGIT_VALUES[value.toString(16).charCodeAt(0)] = value;

const HEX_DIGITS = '0123456789abcdef';

/** Formats a CRC as eight hex digits. It avoids `toString(16)`, which is twenty times slower from 2^31 on. */
export function formatChecksum(crc: number): string {
  const digit = (shift: number) => HEX_DIGITS.charCodeAt((crc >>> shift) & 0xf);
  return String.fromCharCode(
    digit(28),
    digit(24),
    digit(20),
    digit(16),
    digit(12),
    digit(8),
    digit(4),
    digit(0),
  );
}

/** Undefined if the line does not start with a checksum. */
export function parseChecksum(line: string): number | undefined {
  if (line[PREFIX_LENGTH - 1] !== ' ') return undefined;
  let value = 0;
  for (let index = 0; index < PREFIX_LENGTH - 1; index += 1) {
    const digit = HEX_DIGIT_VALUES[line.charCodeAt(index)] ?? -1;
    if (digit < 0) return undefined;
    value = value * 16 + digit;
  }
  return value;
}

/** Whether the bytes from `start` to `end` are a record with the right checksum. */
export function isValidRecord(bytes: Buffer, start: number, end: number): boolean {
  const expected = checksumAt(bytes, start, end);
  return expected !== undefined && crcOf(bytes, start + PREFIX_LENGTH, end) === expected;
}

/** Fills in the prefix of the record from `start` to `end`, whose JSON is in place. */
export function writeChecksum(bytes: Buffer, start: number, end: number): void {
  const crc = crcOf(bytes, start + PREFIX_LENGTH, end);
  for (let digit = 0; digit < PREFIX_LENGTH - 1; digit += 1)
    bytes[start + digit] = '0123456789abcdef'.charCodeAt((crc >>> (28 - 4 * digit)) & 0xf);
  bytes[start + PREFIX_LENGTH - 1] = SPACE;
}

function crcOf(bytes: Buffer, from: number, end: number): number {
  return end - from > MAX_INLINE_CRC_BYTES ? crc32(bytes.subarray(from, end)) : inlineCrc32(bytes, from, end);
}

/** The CRC-32 of the bytes from `from` to `end`, computed four bytes at a time. */
function inlineCrc32(bytes: Buffer, from: number, end: number): number {
  let crc = -1;
  let index = from;
  for (const last = end - 3; index < last; index += 4) {
    crc ^=
      (bytes[index] ?? 0) |
      ((bytes[index + 1] ?? 0) << 8) |
      ((bytes[index + 2] ?? 0) << 16) |
      ((bytes[index + 3] ?? 0) << 24);
    crc =
      (CRC_TABLE[768 + (crc & 0xff)] ?? 0) ^
      (CRC_TABLE[512 + ((crc >>> 8) & 0xff)] ?? 0) ^
      (CRC_TABLE[256 + ((crc >>> 16) & 0xff)] ?? 0) ^
      (CRC_TABLE[crc >>> 24] ?? 0);
  }
  for (; index < end; index += 1) crc = updateCrc(crc, bytes[index] ?? 0);
  return (crc ^ -1) >>> 0;
}

/** The length of the shortest prefix that is a record with a matching checksum; undefined if there is none. */
export function endOfRecord(bytes: Buffer): number | undefined {
  const expected = checksumAt(bytes, 0, bytes.length);
  if (expected === undefined) return undefined;
  let crc = -1;
  for (let index = PREFIX_LENGTH; index < bytes.length; index += 1) {
    crc = updateCrc(crc, bytes[index] ?? 0);
    if ((crc ^ -1) >>> 0 === expected) return index + 1;
  }
  return undefined;
}

function updateCrc(crc: number, byte: number): number {
  return (CRC_TABLE[(crc ^ byte) & 0xff] ?? 0) ^ (crc >>> 8);
}

function checksumAt(bytes: Buffer, start: number, end: number): number | undefined {
  if (end - start <= PREFIX_LENGTH || bytes[start + PREFIX_LENGTH - 1] !== SPACE) return undefined;
  let value = 0;
  for (let index = start; index < start + PREFIX_LENGTH - 1; index += 1) {
    const digit = HEX_DIGIT_VALUES[bytes[index] ?? 0] ?? -1;
    if (digit < 0) return undefined;
    value = value * 16 + digit;
  }
  return value;
}
