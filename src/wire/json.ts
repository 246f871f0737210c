/** Whether a parsed JSON value is an object, and not null or a list. */
export function isObject(input: unknown): input is object {
  return typeof input === 'object' && input !== null && !Array.isArray(input);
}

/** From this many characters on, it pays to avoid copies of a string, and passes over it. */
export const LONG_STRING_LENGTH = 2_048;

/** Whether a write has a value of `LONG_STRING_LENGTH` or more. */
export function hasLongValue({ value, then }: { value?: string; then?: readonly object[] }): boolean {
  return value === undefined ? then?.some(hasLongValue) === true : value.length >= LONG_STRING_LENGTH;
}

/** The bytes of a value as JSON in UTF-8. */
export function jsonBytesOf(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value));
}

/** An upper bound for the bytes of a value as JSON. It is rough, but quick to compute. */
export function maxJsonBytesOf(content: unknown): number {
  if (typeof content === 'string') return content.length * 6 + 2;
  if (typeof content !== 'object' || content === null) return 24;
  let sum = 2;
  // `for…in` is slow on an array, since it makes a string of each index.
  if (Array.isArray(content)) for (const item of content) sum += 1 + maxJsonBytesOf(item);
  else
    for (const name in content)
      sum += name.length + 4 + maxJsonBytesOf(content[name as keyof typeof content]);
  return sum;
}

/** Undefined if the text is not JSON. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
