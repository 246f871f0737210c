/* Spring uses a document of a file only if its conditions hold. */
import { isDeepStrictEqual } from 'node:util';
import { quoteIfNeeded } from '../program/output.ts';
import type { SpringDocument, SpringProperty } from './spring-document.ts';
import { rejectLine } from './tree.ts';

/** Spring Boot called the condition `spring.profiles` before version 2.4. */
const CONDITION = /^spring\.(?:config\.activate\.|profiles(?:\[\d+\])?$)/i;
const OPERATOR = /([()&|!])/;
const MAX_TOKENS = 1_000;

export function isCondition({ name }: Pick<SpringProperty, 'name'>): boolean {
  return CONDITION.test(name);
}

/** The names of the conditions that the documents do not all share. Merged documents have the conditions of all. */
export function findSpreadConditions(documents: readonly SpringDocument[]): string[] {
  const conditions = documents.map(
    ({ properties }) => new Map(properties.filter(isCondition).map(({ name, value }) => [name, value])),
  );
  return [...new Map(conditions.flatMap(own => [...own]))].flatMap(([name, value]) =>
    conditions.every(own => isDeepStrictEqual(own.get(name), value)) ? [] : name,
  );
}

/** The profiles in an expression such as `prod & !(eu | us)`. */
export function profilesIn(expression: string): string[] {
  return tokensOf(expression).filter(token => !OPERATOR.test(token));
}

/** Whether an expression holds. As in Spring, `&` and `|` cannot be mixed without parentheses. */
export function holds(expression: string, active: ReadonlySet<string>, line: number): boolean {
  const tokens = tokensOf(expression);

  function reject(): never {
    rejectLine(
      line,
      `starts a document with the malformed condition ${quoteIfNeeded(expression)}; write it like "prod & !(eu | us)"`,
    );
  }
  function readOperand(): boolean {
    const token = tokens.shift() ?? reject();
    if (token === '!') return !readOperand();
    if (token !== '(') return OPERATOR.test(token) ? reject() : active.has(token);
    const result = readOperation();
    return tokens.shift() === ')' ? result : reject();
  }
  function readOperation(): boolean {
    const operands = [readOperand()];
    const operator = tokens[0] === '&' ? '&' : '|';
    while (tokens[0] === operator) {
      tokens.shift();
      operands.push(readOperand());
    }
    return operator === '&' ? !operands.includes(false) : operands.includes(true);
  }

  // The limit keeps the recursion within the stack.
  if (tokens.length > MAX_TOKENS)
    rejectLine(line, 'starts a document whose condition is too long; shorten it');
  const result = readOperation();
  return tokens.length === 0 ? result : reject();
}

function tokensOf(expression: string): string[] {
  return expression.split(OPERATOR).flatMap(token => token.trim() || []);
}
