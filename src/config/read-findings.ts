/* What `read` can find. */
import { type Describers, listKeys } from './wording.ts';

/** A reader without an identity returns these values as ciphertext. */
export type ReadFinding = { readonly code: 'not-decrypted'; readonly keys: readonly string[] };

export const READ_DESCRIBERS: Describers<ReadFinding> = {
  'not-decrypted': ({ keys }, audience) => {
    const remedy = audience === 'library' ? 'connect with the option identity' : 'pass --identity';
    return `ciphertext is used as the value of ${listKeys(keys)}; to decrypt it, ${remedy}`;
  },
};
