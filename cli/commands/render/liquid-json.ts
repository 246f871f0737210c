/* JSON in templates. An integer above 2^53 is a `bigint`, so that it keeps its digits. */
import { describeJsonFault } from '../../../src/text/json-fault.ts';

export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text, (_name, value: unknown, { source = '' }) =>
      isLargeInteger(source) ? BigInt(source) : value,
    );
  } catch {
    throw new Error(`the value is not JSON${describeJsonFault(text)}`);
  }
}

export function formatJson(value: unknown, indent?: number | string): string | undefined {
  return JSON.stringify(
    value,
    (_name, member: unknown) => (typeof member === 'bigint' ? JSON.rawJSON(String(member)) : member),
    indent,
  );
}

function isLargeInteger(token: string): boolean {
  return /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
}
