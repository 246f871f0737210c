/** The mutation operators: for one node of a syntax tree, the code that could stand in its place by mistake. */
import type { AnyNode, BinaryExpression, CallExpression } from 'acorn';

/** The replacement of a statement that is deleted. */
export const DELETED = ';';

type Replacements = Readonly<Record<string, readonly string[]>>;

const OPERATORS: Replacements = {
  '<': ['<=', '>='],
  '<=': ['<', '>'],
  '>': ['>=', '<='],
  '>=': ['>', '<'],
  '===': ['!=='],
  '!==': ['==='],
  '+': ['-'],
  '-': ['+'],
  '*': ['/'],
  '/': ['*'],
  '%': ['*'],
  '&&': ['||'],
  '||': ['&&'],
  '+=': ['-='],
  '-=': ['+='],
  '||=': ['&&='],
  '&&=': ['||='],
  '??=': ['='],
};

const OPPOSITE_METHODS = new Map(
  [
    ['min', 'max'],
    ['floor', 'ceil'],
    ['some', 'every'],
    ['find', 'findLast'],
    ['findIndex', 'findLastIndex'],
    ['startsWith', 'endsWith'],
  ].flatMap(([a = '', b = '']): [string, string][] => [
    [a, b],
    [b, a],
  ]),
);

/** Methods that return a value of the same type as their receiver, so that the call can be left out. */
const OMITTABLE_METHODS = new Set(['filter', 'slice', 'sort', 'toSorted', 'reverse', 'toReversed']);

/** Returns the source text of each mutant of a node. */
export function replacementsFor(node: AnyNode, parent: AnyNode, source: string): string[] {
  return [...new Set([...forcedOutcomes(node, parent), ...alterations(node, parent, source)])];
}

/** A condition is made constant, and so is each operand of `&&` and `||`, as if that operand had been forgotten. */
function forcedOutcomes(node: AnyNode, parent: AnyNode): string[] {
  switch (parent.type) {
    case 'IfStatement':
    case 'ConditionalExpression':
      return parent.test === node ? ['true', 'false'] : [];
    case 'WhileStatement':
    case 'DoWhileStatement':
    case 'ForStatement':
      return parent.test === node ? ['false'] : [];
    case 'LogicalExpression':
      return parent.operator === '??' ? [] : [String(parent.operator === '&&')];
    default:
      return [];
  }
}

function alterations(node: AnyNode, parent: AnyNode, source: string): string[] {
  const text = ({ start, end }: AnyNode) => source.slice(start, end);
  switch (node.type) {
    case 'BinaryExpression':
    case 'LogicalExpression':
    case 'AssignmentExpression': {
      if (node.type === 'BinaryExpression' && isConcatenation(node)) return [];
      const { left, operator, right } = node;
      const operand = (side: AnyNode) => (side.type === 'LogicalExpression' ? `(${text(side)})` : text(side));
      const swapped = (OPERATORS[operator] ?? []).map(other => `${operand(left)} ${other} ${operand(right)}`);
      const isOffByOne = (operator === '+' || operator === '-') && text(right) === '1';
      return isOffByOne ? [...swapped, text(left)] : swapped;
    }
    case 'UnaryExpression':
      return node.operator === '!' ? [text(node.argument)] : [];
    case 'Literal':
      return typeof node.value === 'boolean' ? [String(!node.value)] : [];
    case 'CallExpression':
      // Parentheses around the first part of `a?.b().c` would end its short circuit.
      return parent.type === 'MemberExpression' && text(node).includes('?.')
        ? []
        : alteredCalls(node, source);
    case 'ExpressionStatement':
      return text(node).startsWith('super(') ? [] : [DELETED];
    case 'ReturnStatement':
      return node.argument ? [] : [DELETED];
    case 'BreakStatement':
    case 'ContinueStatement':
      return [DELETED];
    default:
      return [];
  }
}

function alteredCalls({ callee, start, end }: CallExpression, source: string): string[] {
  if (callee.type !== 'MemberExpression' || callee.computed || callee.property.type !== 'Identifier')
    return [];
  const { object, property } = callee;
  if (OMITTABLE_METHODS.has(property.name)) return [source.slice(object.start, object.end)];
  const oppositeMethod = OPPOSITE_METHODS.get(property.name);
  if (oppositeMethod === undefined) return [];
  return [source.slice(start, property.start) + oppositeMethod + source.slice(property.end, end)];
}

function isConcatenation({ operator, left, right }: BinaryExpression): boolean {
  const isString = (node: AnyNode): boolean =>
    node.type === 'TemplateLiteral' ||
    (node.type === 'Literal' && typeof node.value === 'string') ||
    (node.type === 'BinaryExpression' && isConcatenation(node));
  return operator === '+' && (isString(left) || isString(right));
}
