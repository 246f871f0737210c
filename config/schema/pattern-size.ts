/* Estimates the size of an RE2 program without compiling it. The pattern is in RE2's syntax, not in JavaScript's. */

/** A `]` at the start of a class is one of its characters. */
const CLASS = String.raw`\[\^?\]?(?:\\.|\[:\^?[a-z]+:\]|[^\]\\])*\]`;
const ESCAPE_IN_BRACES = String.raw`\\[pPx]\{[^}]*\}`;
const CHARACTER = String.raw`(?:${CLASS}|${ESCAPE_IN_BRACES}|\\[dDsSwWfnrtv\W]|[^\\()[|^$*+?])`;
const PART = new RegExp(
  [
    String.raw`\{(?:\d+,)?(?<count>\d+),?\}`,
    // RE2 folds these alternatives into one class. A group that captures would add instructions to each copy.
    String.raw`(?<choice>\(\?:${CHARACTER}(?:\|${CHARACTER})+\))`,
    // Parentheses mean nothing in a quotation, and a count after an empty one or after flags applies to the part
    // before.
    String.raw`(?<quote>\\Q.*?(?:\\E|$)|\(\?[imsU-]*\))`,
    String.raw`\((?:\?(?::|P?<\w+>))?`,
    `${CLASS}|${ESCAPE_IN_BRACES}`,
    String.raw`\\.|.`,
  ].join('|'),
  'gs',
);

/** How many atoms and parentheses a pattern has once its counted repetitions are written out, as RE2 does. */
export function expandedAtomsOf(pattern: string): number {
  const groupStarts: number[] = [];
  let [total, lastSize] = [0, 0];
  for (const { 0: part, groups: { count, choice, quote } = {} } of pattern.matchAll(PART)) {
    if (count !== undefined || '*+?'.includes(part)) {
      const growth = count === undefined ? 1 : lastSize * Math.max(0, Number(count) - 1);
      [total, lastSize] = [total + growth, lastSize + growth];
    } else if (quote !== undefined) [total, lastSize] = [total + quote.length, Math.max(1, lastSize)];
    else {
      if (choice === undefined && part.startsWith('(')) groupStarts.push(total);
      total += 1;
      lastSize = part === ')' ? total - (groupStarts.pop() ?? 0) : 1;
    }
  }
  return total;
}
