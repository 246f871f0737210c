/* The public keys of age, as a policy lists them. No error quotes its input, which may be a secret key. */
import { checkLength, type Field, rejectField } from './fields.ts';
import { MAX_RECIPIENTS } from './limits.ts';

const BECH32_DIGITS = 'qpzry9x8gf2tvdw0s3jn54khce6mua7l';
const BECH32_GENERATOR = [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3];

/** An X25519 key, or a post-quantum hybrid one. */
const RECIPIENT = /^age1[02-9ac-hj-np-z]{58}$|^age1pq1[02-9ac-hj-np-z]{1952}$/;

/** Why a text is not a recipient, worded to follow its name; undefined if it is one. */
export function recipientProblem(text: unknown): string | undefined {
  if (typeof text === 'string' && /AGE-SECRET-KEY-/i.test(text))
    return 'is a secret key, which must stay with the readers; give its public key, which starts with age1';
  if (typeof text !== 'string' || !RECIPIENT.test(text))
    return 'must be an age public key: age1 and 58 more lower-case letters and digits, or a post-quantum key that starts with age1pq1';
  return hasValidChecksum(text) ? undefined : 'has a wrong checksum; copy the public key again';
}

/** The Bech32 checksum (BIP 173). With a mistyped recipient in a policy, no client could write its keys. */
function hasValidChecksum(text: string): boolean {
  const separator = text.lastIndexOf('1');
  const name = [...text.slice(0, separator)].map(char => char.charCodeAt(0));
  const data = [...text.slice(separator + 1)].map(char => BECH32_DIGITS.indexOf(char));
  let checksum = 1;
  for (const digit of [...name.map(code => code >> 5), 0, ...name.map(code => code & 31), ...data]) {
    const overflow = checksum >> 25;
    checksum = ((checksum & 0x1ffffff) << 5) ^ digit;
    for (const [bit, term] of BECH32_GENERATOR.entries()) if ((overflow >> bit) & 1) checksum ^= term;
  }
  return checksum === 1;
}

export const recipients: Field<readonly string[]> = {
  type: 'a list of age public keys, such as ["age1…"]',
  check: (input, name) => {
    if (!Array.isArray(input)) rejectField(name, `"${name}" must be ${recipients.type}`);
    checkLength(input, name, MAX_RECIPIENTS, 'items');
    for (const [index, text] of input.entries()) {
      const problem = recipientProblem(text);
      if (problem !== undefined) rejectField(`${name}[${index}]`, `"${name}[${index}]" ${problem}`);
    }
    return input;
  },
};
