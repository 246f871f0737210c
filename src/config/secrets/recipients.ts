/* What is probably a mistake in a new list of recipients. */
import { type EncryptionPolicy, recipientsOf } from '../../document/encrypted.ts';
import { type Describers, listKeys, quoteKey } from '../findings/phrases.ts';

/** `keys` is the prefix of the policy. */
export type RecipientFinding =
  | {
      readonly code: 'dropped-recipients';
      readonly keys: readonly string[];
      readonly recipients: readonly string[];
    }
  | { readonly code: 'mixed-recipients'; readonly keys: readonly string[] };

const POST_QUANTUM_START = 'age1pq1';
/** A classic recipient has 62 characters, and a post-quantum one about 2,000. */
const MAX_SHOWN_CHARS = 62;

/** Compares the recipients that a prefix has under two sets of policies, including those that it inherits. */
export function reviewRecipients(
  prefix: string,
  before: readonly EncryptionPolicy[],
  after: readonly EncryptionPolicy[],
): RecipientFinding[] {
  const current = recipientsOf(after, prefix);
  if (current.length === 0) return [];
  const findings: RecipientFinding[] = [];
  const dropped = recipientsOf(before, prefix).filter(recipient => !current.includes(recipient));
  if (dropped.length > 0) findings.push({ code: 'dropped-recipients', keys: [prefix], recipients: dropped });
  if (new Set(current.map(recipient => recipient.startsWith(POST_QUANTUM_START))).size > 1)
    findings.push({ code: 'mixed-recipients', keys: [prefix] });
  return findings;
}

export const RECIPIENT_DESCRIBERS: Describers<RecipientFinding> = {
  'dropped-recipients': ({ keys: [prefix = ''], recipients }) => {
    const names = recipients.map(text =>
      text.length > MAX_SHOWN_CHARS ? `${text.slice(0, MAX_SHOWN_CHARS)}…` : text,
    );
    const problem = `new values in ${quoteKey(prefix)} are no longer encrypted for ${names.join(', ')}`;
    return `${problem}; to keep a recipient, repeat it with --recipient, and to lock it out of the stored values, run raftline secrets rotate ${quoteKey(prefix)}`;
  },
  'mixed-recipients': ({ keys }) =>
    `${listKeys(keys)} has both post-quantum and classic recipients, so its values are not safe from a quantum computer; give --recipient keys of one kind`,
};
