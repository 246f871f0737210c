/** The CRC-32 at the start of each record (see `record.ts`). */
import { crc32 } from 'node:zlib';

/** Length of the checksum and the space before the JSON text of a record. */
export const PREFIX_LENGTH = 9;
const SPACE = 0x20;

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
  return expected !== undefined && crc32(bytes.subarray(start + PREFIX_LENGTH, end)) === expected;
}

/** Fills in the prefix of the record from `start` to `end`, whose JSON is in place. */
export function writeChecksum(bytes: Buffer, start: number, end: number): void {
  const crc = crc32(bytes.subarray(start + PREFIX_LENGTH, end));
  for (let digit = 0; digit < PREFIX_LENGTH - 1; digit += 1)
    bytes[start + digit] = '0123456789abcdef'.charCodeAt((crc >>> (28 - 4 * digit)) & 0xf);
  bytes[start + PREFIX_LENGTH - 1] = SPACE;
}

/** The length of the shortest prefix that is a record with a matching checksum; undefined if there is none. */
export function endOfRecord(bytes: Buffer): number | undefined {
  const expected = checksumAt(bytes, 0, bytes.length);
  if (expected === undefined) return undefined;
  let crc = 0;
  for (let end = PREFIX_LENGTH + 1; end <= bytes.length; end += 1) {
    crc = crc32(bytes.subarray(end - 1, end), crc);
    if (crc === expected) return end;
  }
  return undefined;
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
