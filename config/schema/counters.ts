import type { BrokenRule } from './evaluator.ts';
import type { KeyRules } from './standard-schema.ts';
import { closureOf, inPlaceSubschemasOf } from './subschema.ts';
import type { Validation } from './work.ts';

/** A rule that the integers `from` to `to` (inclusive) break. Without bounds, it applies to every integer. */
export type InvalidIntegers = BrokenRule & { readonly from?: number; readonly to?: number };

const BOUND_KEYWORDS = ['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum', 'const', 'enum'];
/** The integers that satisfy these keywords do not form a few ranges. */
const IRREGULAR_KEYWORDS = ['multipleOf', 'pattern', 'minLength', 'maxLength'];
/** The integers at which the verdict of a `format` can change: the bounds of `int32`, and the change of sign. */
const FORMAT_BOUNDS = [-(2 ** 31), 0, 2 ** 31];
const MAX_BOUNDS = 32;

/**
 * The integers that a schema rejects for a key. Validity can change only at a number that the schema names, so one
 * integer is tested for each range between those numbers.
 */
export function* invalidIntegers(schema: KeyRules, key: string): Validation<InvalidIntegers[]> {
  const subschemas = closureOf(yield* schema.subschemasOfCounter(key), inPlaceSubschemasOf).map(
    ({ source }) => source,
  );
  const constants = subschemas.flatMap(subschema => [
    ...BOUND_KEYWORDS.flatMap(keyword => subschema[keyword] ?? []),
    ...('format' in subschema ? FORMAT_BOUNDS : []),
  ]);
  schema.meter.charge(subschemas.length + constants.length);
  // A constant such as "5" matters too, because the result of an `add` is stored as a string.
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
    const broken = yield* schema.checkKey(key, String(from));
    if (broken === undefined) continue;
    const to = (sorted[index + 1] ?? Number.MAX_SAFE_INTEGER + 1) - 1;
    const previous = ranges.at(-1);
    if (previous?.to === from - 1 && previous.reason === broken.reason)
      ranges[ranges.length - 1] = { ...previous, to };
    else ranges.push({ ...broken, from, to });
  }
  return ranges;
}
