/* Keeps sensitive values out of the replies to the browser, including the messages about schema violations. */
import { type Client, ClientError, type Violation } from '../../client/client.ts';
import { ignoring } from '../../client/errors.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { escapeInvisible } from '../../src/wire/text.ts';
import { maskingPoliciesOf } from '../review/policies.ts';
import { type Masking, maskingOf } from '../review/sensitive.ts';

const MAX_LISTED_VIOLATIONS = 100;
const HIDDEN_REASON = 'has a sensitive value that the schema rejects';

/**
 * A masking for the keys with these prefixes. To be safe, it masks every key outside them. Call this after reading the
 * values, so that it includes every policy that was set before they were read.
 */
export async function readMasking(client: Client, prefixes: readonly string[] = ['']): Promise<Masking> {
  const isMasked = maskingOf(await maskingPoliciesOf(client, prefixes));
  return (key, ...values) => !prefixes.some(prefix => key.startsWith(prefix)) || isMasked(key, ...values);
}

/** Whether a value is sensitive JSON. The reason for a violation can name its members, so it must be hidden too. */
export function hasMaskedMembers(value: string | null, isMasked: boolean): boolean {
  return isMasked && /^\s*[[{]/.test(value ?? '');
}

/** The sentences for violations. `maskedWrites` are the keys that are about to get a value with masked members. */
export async function describeViolations(
  client: Client,
  violations: readonly Violation[],
  maskedWrites: ReadonlySet<string> = new Set(),
): Promise<string[]> {
  const listed = violations.slice(0, MAX_LISTED_VIOLATIONS);
  if (listed.length === 0) return [];
  const values = await Promise.all(listed.map(violation => storedValueOf(client, violation)));
  const isMasked = await readMasking(client);
  const sentences = listed.map(({ key, reason, rule }, index) => {
    const value = values[index] ?? null;
    const isHidden = maskedWrites.has(key) || hasMaskedMembers(value, isMasked(key, value));
    return sentenceOf(key, isHidden ? HIDDEN_REASON : reason, rule);
  });
  const omitted = violations.length - listed.length;
  return omitted === 0 ? sentences : [...sentences, `… and ${omitted} more`];
}

/** Rethrows the error of a write. For a schema violation, hides the reason if it could name part of a secret. */
export async function rethrowMasked(
  client: Client,
  error: unknown,
  maskedWrites: ReadonlySet<string> = new Set(),
): Promise<never> {
  const { key, rule } = error instanceof ClientError ? error.failure : { key: undefined, rule: undefined };
  if (typeof key !== 'string' || typeof rule !== 'string') throw error;
  const value = await storedValueOf(client, { key });
  if (!maskedWrites.has(key) && !hasMaskedMembers(value, (await readMasking(client))(key, value)))
    throw error;
  rejectRequest('BAD_REQUEST', sentenceOf(key, HIDDEN_REASON, rule));
}

function sentenceOf(key: string, reason: string, rule: string): string {
  return `${escapeInvisible(key)} ${reason} (rule "${rule}")`;
}

/** The stored value, or null. A violation of a whole document names a prefix, which may not be a readable key. */
async function storedValueOf(client: Client, { key }: { readonly key: string }): Promise<string | null> {
  return (await client.get(key).catch(ignoring('DENIED', 'BAD_REQUEST')))?.value ?? null;
}
