/* Every request with a value under an encrypting policy passes through here before it is sent. */
import { plainParts, recipientsOf, replaceParts, type ValuePart } from '../../src/document/encrypted.ts';
import { parseJson } from '../../src/wire/json.ts';
import type { Violation } from '../../src/wire/policy-ops.ts';
import { excerpt } from '../../src/wire/text.ts';
import type { Fields } from '../call.ts';
import { localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { ClientContext } from '../recipes/context.ts';
import { listPolicies, type Policy } from '../recipes/policies.ts';
import { encryptText } from './age.ts';
import { checkPlainValues } from './check-plain-values.ts';
import { valueFieldsOf, withValues } from './value-fields.ts';

export interface EncryptedRequest {
  readonly fields: Fields;
  /** What the schemas say about the plain text, which no node will see. */
  readonly violations: readonly Violation[];
}

/** The policies are read for each request, so that no value is encrypted for a recipient that has been removed. */
export async function encryptRequest(
  context: ClientContext,
  op: string,
  fields: Fields,
  options: CallOptions,
): Promise<EncryptedRequest> {
  const policies = await listPolicies(context, options);
  const all = valueFieldsOf(op, fields);
  const plain = all.filter(({ key, value }) => plainParts(policies, key, value).length > 0);
  const condition = plain.find(({ isCondition }) => isCondition);
  if (condition !== undefined) {
    const message = `${excerpt(condition.key)} is encrypted, so a condition cannot compare its value; compare its mod revision instead`;
    throw localError('BAD_REQUEST', message, { op }, { key: condition.key, field: 'if' });
  }
  const writes = all.filter(({ isCondition }) => !isCondition);
  const violations = await checkPlainValues(context, policies, plain, writes, options);
  const values = new Map<Fields, string>();
  for (const { key, value, owner } of plain) values.set(owner, await encryptValue(policies, key, value));
  return { fields: withValues(fields, values), violations };
}

async function encryptValue(policies: readonly Policy[], key: string, value: string): Promise<string> {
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
