/* What the console must not send to the browser unless the user asks for it. */
import { type Client, ClientError, type Violation } from '../../client/client.ts';
import { ignoring } from '../../client/errors.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { escapeInvisible } from '../../src/wire/text.ts';
import { policiesOf } from '../changes/policies.ts';
import { type Masking, maskingOf } from '../changes/sensitive.ts';

const MAX_LISTED_VIOLATIONS = 100;
const HIDDEN_REASON = 'has a sensitive value that the schema rejects';

/** Call it after reading the values, so that it knows every policy that is older than they are. */
export async function readMasking(client: Client): Promise<Masking> {
  return maskingOf(await policiesOf(client));
}

/** A reason never quotes a value, but it names the members of a JSON value, which are part of the secret. */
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

/** Rethrows the error of a write. If it is a violation, its message gets the same care as those of a review. */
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

/** A violation of a whole document names its prefix, which may be neither readable nor a valid key. */
async function storedValueOf(client: Client, { key }: { readonly key: string }): Promise<string | null> {
  return (await client.get(key).catch(ignoring('DENIED', 'BAD_REQUEST')))?.value ?? null;
}
