/*
 * All stored values are strings, but Liquid treats any string as true, and never as equal to a number. This file
 * converts strings such as "false" and "80" wherever a template tests them. Everywhere else they stay strings.
 */
import {
  CaseTag,
  type Context,
  Drop,
  defaultOperators,
  evalToken,
  IfTag,
  type Liquid,
  type Operators,
  Tokenizer,
  toValue,
  toValueSync,
  UnlessTag,
  Value,
} from 'liquidjs';
import { listOf } from './liquid-filters.ts';

// A value that comes from a file keeps its line end.
const DECIMAL = /^\s*[-+]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[-+]?\d+)?\s*$/i;
const INTEGER = /^\s*-?\d+\s*$/;
const BOOLEAN = /^\s*(?:true|false)\s*$/i;

/** As in `if`, a member that an item lacks is `nil`, and no error. */
const IS_LENIENT = true;

type Test = (value: unknown) => boolean;

/** The filters that select items by a property. With the suffix `_exp`, each selects them by an expression. */
const SELECTING_FILTERS: Readonly<Record<string, (items: unknown[], holds: Test) => unknown>> = {
  where: (items, holds) => items.filter(holds),
  reject: (items, holds) => items.filter(item => !holds(item)),
  has: (items, holds) => items.some(holds),
  find: (items, holds) => items.find(holds),
  find_index(items, holds) {
    const index = items.findIndex(holds);
    return index === -1 ? undefined : index;
  },
};

type Operands = readonly [left: unknown, right: unknown];

/** The boolean that a text spells. Any other value is unchanged. */
function asBoolean(value: unknown): unknown {
  return typeof value === 'string' && BOOLEAN.test(value) ? /true/i.test(value) : value;
}

function isTrue(value: unknown): boolean {
  return (asBoolean(toValue(value)) ?? false) !== false;
}

export function isNumeric(value: unknown): boolean {
  return typeof value === 'string'
    ? DECIMAL.test(value)
    : typeof value === 'number' || typeof value === 'bigint';
}

/** Converts two numeric operands. Integers are compared as BigInt, unless one operand is a float already. */
function asNumbers(operands: Operands): Operands {
  if (!operands.every(isNumeric)) return operands;
  const areExact = operands.every(operand => typeof operand !== 'number' && INTEGER.test(String(operand)));
  const convert = areExact ? BigInt : Number;
  return [convert(operands[0] as string), convert(operands[1] as string)];
}

/** Two texts are equal only if they have the same spelling, since `1.10` and `1.1` may be versions. */
function forEquality([left, right]: Operands): Operands {
  if (typeof left === typeof right) return [left, right];
  if (typeof left === 'boolean' || typeof right === 'boolean') return [asBoolean(left), asBoolean(right)];
  return asNumbers([left, right]);
}

function evaluate(operator: string, ...operands: readonly unknown[]): boolean {
  return toValueSync(
    (defaultOperators[operator] as (...operands: readonly unknown[]) => boolean)(...operands),
  );
}

function areEqual(left: unknown, right: unknown): boolean {
  return evaluate('==', ...forEquality([left, right]));
}

/** Liquid's own operator, on converted operands. */
function binary(operator: string, convert: (operands: Operands) => Operands) {
  return (left: unknown, right: unknown, context: Context) =>
    evaluate(operator, ...convert([left, right]), context);
}

/**
 * The result of comparing a number with a string such as `256m`. Liquid does not short-circuit `and` and `or`, so the
 * error is deferred until the result is used.
 */
class Unordered extends Drop {
  override valueOf(): never {
    throw new Error(
      'cannot order a number and a text that is no number; remove a unit first, as with | remove: "m"',
    );
  }

  toJSON(): never {
    return this.valueOf();
  }
}

/** A non-numeric string. A blank does not count, since it stands for a missing value. */
function isWord(value: unknown): boolean {
  return typeof value === 'string' && value.trim() !== '' && !isNumeric(value);
}

function ordering(operator: string) {
  const compare = binary(operator, asNumbers);
  return (left: unknown, right: unknown, context: Context): boolean | Unordered =>
    (isWord(left) && isNumeric(right)) || (isNumeric(left) && isWord(right))
      ? new Unordered()
      : compare(left, right, context);
}

/** `and` or `or`. An operand that equals `decisive` determines the result, even if the other is `Unordered`. */
function logical(decisive: boolean) {
  return (left: unknown, right: unknown): boolean | Unordered => {
    const decides = (operand: unknown) => !(operand instanceof Unordered) && isTrue(operand) === decisive;
    if (decides(left) || decides(right)) return decisive;
    return [left, right].find(operand => operand instanceof Unordered) ?? !decisive;
  };
}

export const OPERATORS = {
  '==': binary('==', forEquality),
  '!=': binary('!=', forEquality),
  '<': ordering('<'),
  '<=': ordering('<='),
  '>': ordering('>'),
  '>=': ordering('>='),
  and: logical(false),
  or: logical(true),
  not: (operand: unknown) => (operand instanceof Unordered ? operand : !isTrue(operand)),
  contains: (whole: unknown, part: unknown) =>
    Array.isArray(whole) ? whole.some(item => areEqual(item, part)) : evaluate('contains', whole, part),
} as Operators;

/** Liquid lets an object with these five methods decide what it equals. */
function comparable(value: unknown): object {
  const isOrdered = () => false;
  return {
    equals: (other: unknown) => areEqual(value, other),
    gt: isOrdered,
    geq: isOrdered,
    lt: isOrdered,
    leq: isOrdered,
  };
}

function convertResult(expression: Value, convert: (result: unknown) => unknown): void {
  const resultOf = expression.value.bind(expression);
  expression.value = (...args) => convert(toValueSync(resultOf(...args)));
}

/** These tags and filters test values without the operators. */
export function registerConditions(engine: Liquid): void {
  for (const [name, BranchingTag] of [
    ['if', IfTag],
    ['unless', UnlessTag],
  ] as [string, typeof IfTag][])
    engine.registerTag(
      name,
      class extends BranchingTag {
        constructor(...parts: ConstructorParameters<typeof IfTag>) {
          super(...parts);
          for (const { value } of this.branches) convertResult(value, asBoolean);
        }
      },
    );
  engine.registerTag(
    'case',
    class extends CaseTag {
      constructor(...parts: ConstructorParameters<typeof CaseTag>) {
        super(...parts);
        convertResult(this.value, comparable);
      }
    },
  );
  for (const [name, select] of Object.entries(SELECTING_FILTERS)) {
    engine.registerFilter(name, function (items: unknown, property: string, expected: unknown) {
      const token = new Tokenizer(String(property)).readScopeValue();
      return select(listOf(items), item => {
        const value = toValueSync(evalToken(token, this.context.spawn(item as object), IS_LENIENT));
        return expected === undefined ? isTrue(value) : areEqual(value, expected);
      });
    });
    engine.registerFilter(`${name}_exp`, function (items: unknown, variable: string, expression: string) {
      const condition = new Value(expression, engine);
      return select(listOf(items), item => {
        this.context.push({ [variable]: item });
        try {
          return isTrue(toValueSync(condition.value(this.context, IS_LENIENT)));
        } finally {
          this.context.pop();
        }
      });
    });
  }
}
