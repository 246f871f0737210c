import { subschemasOf } from './dialect.ts';
import type { KeySchema, Validation } from './key-schema.ts';
import type { BrokenRule } from './value-rule.ts';

/** A rule that the integers `from` to `to` (inclusive) break. Without bounds, it applies to every integer. */
export type InvalidIntegers = BrokenRule & { readonly from?: number; readonly to?: number };

const BOUND_KEYWORDS = ['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum', 'const', 'enum'];
/** The integers that satisfy these keywords do not form a few ranges. */
const IRREGULAR_KEYWORDS = ['multipleOf', 'pattern', 'minLength', 'maxLength'];
const MAX_BOUNDS = 32;

/**
 * The integers that a schema rejects at a path. Validity can change only at a number that the schema names, so one
 * integer is tested for each range between those numbers.
 */
export function* invalidIntegers(schema: KeySchema, path: string): Validation<InvalidIntegers[]> {
  const subschemas = (yield* schema.rulesAt(path)).flatMap(rule => subschemasOf(rule.schema));
  const constants = subschemas.flatMap(subschema =>
    BOUND_KEYWORDS.flatMap(keyword => subschema[keyword] ?? []),
  );
  // A constant such as "5" matters too, because the sum is stored as a string.
  const bounds = new Set(
    constants
      .map(constant => (typeof constant === 'object' ? Number.NaN : Math.floor(Number(constant))))
      .filter(Number.isSafeInteger),
  );
  const keyword = IRREGULAR_KEYWORDS.find(name => subschemas.some(subschema => name in subschema));
  if (keyword !== undefined || bounds.size > MAX_BOUNDS)
    return [
      {
        rule: keyword ?? 'enum',
        reason: 'has a rule that cannot be checked for add; use set with a condition',
      },
    ];
  const starts = new Set([Number.MIN_SAFE_INTEGER, ...[...bounds].flatMap(bound => [bound, bound + 1])]);
  const sorted = [...starts].filter(Number.isSafeInteger).sort((a, b) => a - b);
  const ranges: Required<InvalidIntegers>[] = [];
  for (const [index, from] of sorted.entries()) {
    const broken = yield* schema.check(path, String(from));
    if (broken === undefined) continue;
    const to = (sorted[index + 1] ?? Number.MAX_SAFE_INTEGER + 1) - 1;
    const previous = ranges.at(-1);
    if (previous?.to === from - 1 && previous.reason === broken.reason)
      ranges[ranges.length - 1] = { ...previous, to };
    else ranges.push({ ...broken, from, to });
  }
  return ranges;
}
