/* Without an identity, a template may read a key with ciphertext, as when it lists a prefix, but must not use that. */
import type { Liquid } from 'liquidjs';
import { rejectUndecrypted } from '../../../client/tooling/read/reader.ts';
import { mayHoldCiphertext, type Secret } from '../../../config/engine/secrets.ts';

/** These pass a ciphertext on as it is, so a later step shows whether it is used. */
const PASSING_FILTERS: ReadonlySet<string> = new Set(['default', 'parse_json']);

/** Throws if a text has one of these ciphertexts. */
export function assertDecrypted(text: unknown, secrets: readonly Secret[]): void {
  if (secrets.length === 0 || typeof text !== 'string' || !mayHoldCiphertext(text)) return;
  // JSON escapes the line ends, and each ciphertext has its own first line after the header.
  const used = secrets.find(({ ciphertext }) => text.includes(ciphertext.trim().split('\n')[1] ?? ''));
  if (used !== undefined) rejectUndecrypted(used.key);
}

/** Checks the inputs of all filters, since one such as `base64_encode` would disguise a ciphertext. */
export function guardFilters(engine: Liquid, currentSecrets: () => readonly Secret[]): void {
  for (const [name, filter] of Object.entries(engine.filters)) {
    if (PASSING_FILTERS.has(name) || typeof filter !== 'function') continue;
    engine.registerFilter(name, function (...inputs) {
      for (const input of inputs) assertDecrypted(input, currentSecrets());
      return filter.apply(this, inputs);
    });
  }
}
