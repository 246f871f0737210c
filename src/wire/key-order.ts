/**
 * Compares strings by code point, which is the order of their UTF-8 bytes. JavaScript's `<` compares UTF-16 code units
 * instead, and so sorts U+FF5E after U+1F600, whose surrogates are smaller.
 */
export function byCodePoint(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  const start = length > MIN_BLOCK_LENGTH ? skipEqualBlocks(a, b, length) : 0;
  for (let index = start; index < length; index += 1) {
    const x = a.charCodeAt(index);
    const y = b.charCodeAt(index);
    if (x !== y) return isSurrogate(x) === isSurrogate(y) ? x - y : isSurrogate(x) ? 1 : -1;
  }
  return a.length - b.length;
}

/** Below this length, comparing character by character is as fast as comparing slices. */
const MIN_BLOCK_LENGTH = 64;

/**
 * Skips the common prefix of two strings, stopping within `MIN_BLOCK_LENGTH` characters of their first difference.
 * `===` compares whole blocks in native code, about a hundred times as fast as a loop over characters.
 */
function skipEqualBlocks(a: string, b: string, length: number): number {
  let index = 0;
  for (let blockLength = 65_536; blockLength >= MIN_BLOCK_LENGTH; blockLength /= 4) {
    while (
      index + blockLength <= length &&
      a.slice(index, index + blockLength) === b.slice(index, index + blockLength)
    )
      index += blockLength;
  }
  return index;
}

/** A surrogate is half of a code point above U+FFFF, so it sorts after all other units. */
function isSurrogate(unit: number): boolean {
  return unit >= 0xd800 && unit <= 0xdfff;
}

/** The smallest string that is greater than all strings that begin with `prefix`; undefined when there is none. */
export function prefixEnd(prefix: string): string | undefined {
  const codePoints = Array.from(prefix);
  while (codePoints.length > 0) {
    const last = codePoints.pop()?.codePointAt(0) ?? 0;
    if (last === 0x10ffff) continue;
    const next = last === 0xd7ff ? 0xe000 : last + 1;
    return codePoints.join('') + String.fromCodePoint(next);
  }
  return undefined;
}

/**
 * A faster `byCodePoint` for a growing set of keys. It uses the native `<` as long as no key contains a code unit of
 * U+D800 or above. That is correct even if the other operand contains one: the two orders differ only if both do.
 */
export class KeyOrder {
  #canCompareNatively = true;

  readonly compare = (a: string, b: string): number => {
    if (!this.#canCompareNatively) return byCodePoint(a, b);
    return a < b ? -1 : a === b ? 0 : 1;
  };

  /** Must be called with each key before it is added to the set. */
  registerKey(key: string): void {
    if (this.#canCompareNatively && /[\ud800-\uffff]/.test(key)) this.#canCompareNatively = false;
  }
}
