/* Every request with a value under an encrypting policy passes through here before it is sent. */
import { plainParts, recipientsOf, replaceParts, type ValuePart } from '../../config/document/encrypted.ts';
import { unwrapTokens } from '../../config/document/token.ts';
import { parseJson } from '../../src/wire/json.ts';
import type { ListedPolicy, Violation } from '../../src/wire/policy-ops.ts';
import { excerpt } from '../../src/wire/text.ts';
import { encryptText } from '../age/age.ts';
import type { Fields } from '../connection/call.ts';
import { type ClientError, localError } from '../errors.ts';
import type { PlainValueChecker } from './check-plain-values.ts';
import { type ValueField, valueFieldsOf, withValues } from './value-fields.ts';

/** Each value waits several times for Web Crypto's threads. Many more than this at once would delay the client's timers. */
export const CONCURRENT_VALUES = 16;

export interface EncryptedRequest {
  /** The request's own object, if nothing had to be encrypted. */
  readonly fields: Fields;
  /** What the schemas say about the plain text, which no node will see. */
  readonly violation: Violation | undefined;
}

export async function encryptRequest(
  policies: readonly ListedPolicy[],
  checker: PlainValueChecker,
  op: string,
  fields: Fields,
): Promise<EncryptedRequest> {
  const all = valueFieldsOf(op, fields);
  const plain = all.filter(({ key, value }) => plainParts(policies, key, value).length > 0);
  if (plain.length === 0) return { fields, violation: undefined };
  const condition = plain.find(({ isCondition }) => isCondition);
  if (condition !== undefined) {
    const message = `${excerpt(condition.key)} is encrypted, so a condition cannot compare its value; compare its mod revision instead`;
    throw localError('BAD_REQUEST', message, { op }, { key: condition.key, field: 'if' });
  }
  const writes = all.filter(({ isCondition }) => !isCondition);
  const unwrapped = plain.map(field => ({ ...field, value: unwrapTokens(policies, field.key, field.value) }));
  const violation = await checker.findViolation(unwrapped, writes);
  const values = new Map<Fields, string>();
  const encrypt = async ({ key, value, owner }: ValueField) =>
    values.set(owner, await encryptValue(policies, key, value));
  for (let start = 0; start < unwrapped.length; start += CONCURRENT_VALUES)
    await Promise.all(unwrapped.slice(start, start + CONCURRENT_VALUES).map(encrypt));
  return { fields: withValues(fields, values), violation };
}

export function violationError(op: string, { key, prefix, rule, reason }: Violation): ClientError {
  const message = `${excerpt(key)} ${reason} (rule "${rule}" of the schema of ${excerpt(prefix)}); nothing was written`;
  return localError('BAD_REQUEST', message, { op }, { key, prefix, rule });
}

async function encryptValue(policies: readonly ListedPolicy[], key: string, value: string): Promise<string> {
  const replacements = [];
  for (const part of plainParts(policies, key, value)) {
    const recipients = recipientsOf(policies, part.key);
    // The package would make a file that nobody can read.
    if (recipients.length === 0) {
      const message = `${excerpt(part.key)} must be encrypted, but its policy has no recipient; add one with raftline policy set`;
      throw localError('BAD_REQUEST', message, { op: 'encrypt' }, { key });
    }
    replacements.push({ ...part, text: await encryptText(plainTextOf(value, part), recipients) });
  }
  return replaceParts(value, replacements);
}

/**
 * A member is encrypted as its JSON text, so that it gets its type and spelling back. A string loses its quotes, as
 * users of `age -d` expect, unless it would then be read as JSON or be spelled differently.
 */
function plainTextOf(value: string, { text, span }: ValuePart): string {
  if (span === undefined) return text;
  const json = value.slice(...span);
  return json === JSON.stringify(text) && parseJson(text) === undefined && !/\\ud/.test(json) ? text : json;
}
