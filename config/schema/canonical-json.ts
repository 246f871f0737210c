/*
 * Canonical JSON for `uniqueItems`, and the length by which it is charged. Both use only one stack frame per nesting
 * level, because a value that overflows the stack is rejected.
 */

/** Equal for equal values, whatever the order of their members. */
export function canonicalJson(value: unknown): string {
  if (!isContainer(value)) return typeof value === 'string' ? JSON.stringify(value) : String(value);
  const members: string[] = [];
  if (Array.isArray(value)) {
    for (const item of value) members.push(canonicalJson(item));
    return `[${members}]`;
  }
  for (const name in value) members.push(`${JSON.stringify(name)}:${canonicalJson(value[name])}`);
  return `{${members.sort()}}`;
}

/** The length of `JSON.stringify(value)`. */
export function jsonLengthOf(value: unknown): number {
  if (!isContainer(value)) return JSON.stringify(value).length;
  // Each member is followed by a comma or the closing bracket.
  let length = 0;
  if (Array.isArray(value)) for (const item of value) length += jsonLengthOf(item) + 1;
  else for (const name in value) length += JSON.stringify(name).length + 1 + jsonLengthOf(value[name]) + 1;
  return 1 + Math.max(1, length);
}

function isContainer(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}
