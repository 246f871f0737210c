/* The filters that take numbers. LiquidJS would take any other text for 0, round large integers, and print `Infinity`. */
import { ForTag, type Liquid, toValue, toValueSync } from 'liquidjs';
import { isNumeric } from './liquid-conditions.ts';
import { type Filter, listOf, wrapFilter } from './liquid-filters.ts';

interface NumberFilter {
  /** Where it takes numbers. 0 is its input, and 1 its first argument. */
  readonly positions: readonly number[];
  /** Its result for two integers, if that or a step towards it can exceed 2^53. */
  readonly exact?: (left: bigint, right: bigint) => bigint;
}

const NUMBER_FILTERS: Readonly<Record<string, NumberFilter>> = {
  plus: { positions: [0, 1], exact: (left, right) => left + right },
  minus: { positions: [0, 1], exact: (left, right) => left - right },
  times: { positions: [0, 1], exact: (left, right) => left * right },
  modulo: { positions: [0, 1], exact: (left, right) => ((left % right) + right) % right },
  divided_by: { positions: [0, 1] },
  at_least: { positions: [0, 1] },
  at_most: { positions: [0, 1] },
  round: { positions: [0, 1] },
  abs: { positions: [0] },
  ceil: { positions: [0] },
  floor: { positions: [0] },
  to_integer: { positions: [0] },
  slice: { positions: [1, 2] },
  sample: { positions: [1] },
  truncate: { positions: [1] },
  truncatewords: { positions: [1] },
};

const INTEGER = /^\s*(?:[-+]?\d+|0[box][\da-f]+)\s*$/i;

export function registerNumberFilters(engine: Liquid): void {
  for (const [name, { positions, exact }] of Object.entries(NUMBER_FILTERS))
    wrapFilter(engine, name, (filter, inputs) => {
      const operands = inputs.map((input, at) => (positions.includes(at) ? numberOf(input, name) : input));
      const result = filter(...operands);
      if (typeof result !== 'number') return result;
      if (!Number.isFinite(result))
        throw new Error(`${name} gives no finite number; check its operands, and test a divisor for 0`);
      if (exact === undefined || !operands.every(Number.isSafeInteger)) return result;
      const integer = exact(BigInt(operands[0] as number), BigInt(operands[1] as number));
      return Number.isSafeInteger(Number(integer)) ? Number(integer) : integer;
    });

  const { map, plus } = engine.filters as Record<'map' | 'plus', Filter>;
  function valuesOf(scope: ThisParameterType<Filter>, items: unknown, property: unknown): unknown[] {
    return property ? toValueSync(map.call(scope, items, property)) : listOf(items);
  }
  engine.registerFilter('sum', function (items: unknown, property: unknown) {
    return valuesOf(this, items, property).reduce(
      (sum, value) => plus.call(this, numberOf(sum, 'sum'), numberOf(value ?? 0, 'sum')),
      0,
    );
  });
  const sortAsText = engine.filters.sort as Filter;
  engine.registerFilter('sort', function (items: unknown, property: unknown) {
    const values = valuesOf(this, items, property);
    if (!values.every(value => isNumeric(value ?? 0))) return sortAsText.call(this, items, property);
    return listOf(items)
      .map((item, index) => ({ item, rank: rankOf(values[index]) }))
      .sort((a, b) => (a.rank < b.rank ? -1 : Number(a.rank > b.rank)))
      .map(({ item }) => item);
  });
}

/** Liquid's `for` would run no round for a `limit` that is no number. */
export class CheckedForTag extends ForTag {
  constructor(...parts: ConstructorParameters<typeof ForTag>) {
    super(...parts);
    const render = this.hash.render.bind(this.hash);
    this.hash.render = function* (context) {
      const parameters = yield* render(context);
      for (const name of ['limit', 'offset'])
        if (typeof parameters[name] === 'string') parameters[name] = numberOf(parameters[name], name);
      return parameters;
    };
  }
}

/** The messages do not quote the value, since it may be a secret. */
function numberOf(input: unknown, filterName: string): number {
  const value: unknown = toValue(input);
  const isText = typeof value === 'string' && value.trim() !== '';
  const number = isText || isNumeric(value) ? Number(value) : Number.NaN;
  if (!Number.isFinite(number))
    throw new Error(
      `${filterName} needs a number; remove a unit first, as with | remove: "m", or replace a blank with | default: 0`,
    );
  const isRounded = typeof value !== 'number' && !Number.isSafeInteger(number) && INTEGER.test(String(value));
  if (isRounded && filterName !== 'to_integer')
    throw new Error(`${filterName} would round an integer above 2^53: to allow that, add | to_integer first`);
  return number;
}

/** An item without a value comes last, as in Liquid's own `sort`. */
function rankOf(value: unknown): number | bigint {
  if (value === null || value === undefined) return Number.POSITIVE_INFINITY;
  return INTEGER.test(String(value)) ? BigInt(value as string) : Number(value);
}
