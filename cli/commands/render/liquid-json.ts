/*
 * JSON in templates. An integer above 2^53 is a `bigint`, so that it keeps its digits. Node.js 20 has no way to read or
 * write the source text of a number, so such an integer passes through `JSON` as a marked string.
 */
import { randomUUID } from 'node:crypto';
import { describeJsonFault } from '../../../src/text/json-fault.ts';

/** No stored text has it. */
const MARK = randomUUID();
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const MARKED_INTEGER = new RegExp(`"${MARK}(-?\\d+)"`, 'g');

export function parseJson(text: string): unknown {
  try {
    JSON.parse(text);
  } catch {
    throw new Error(`the value is not JSON${describeJsonFault(text)}`);
  }
  const marked = text.replace(STRING_OR_NUMBER, token =>
    isLargeInteger(token) ? `"${MARK}${token}"` : token,
  );
  return JSON.parse(marked, (_name, value: unknown) =>
    typeof value === 'string' && value.startsWith(MARK) ? BigInt(value.slice(MARK.length)) : value,
  );
}

export function formatJson(value: unknown, indent?: number | string): string | undefined {
  const marked: string | undefined = JSON.stringify(
    value,
    (_name, member: unknown) => (typeof member === 'bigint' ? MARK + member : member),
    indent,
  );
  return marked?.replace(MARKED_INTEGER, '$1');
}

function isLargeInteger(token: string): boolean {
  return /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
}
