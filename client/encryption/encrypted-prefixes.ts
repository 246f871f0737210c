import type { Fields } from '../call.ts';
import { valueFieldsOf } from './value-fields.ts';

/**
 * The prefixes whose policies encrypt, as far as this client knows. A request for other keys is sent at once.
 *
 * They come with the `status` reply that each connection starts with, so they cost no request. A policy that is set
 * later is noticed when the client sets or lists it, or else when a node rejects plain text.
 */
export class EncryptedPrefixes {
  readonly #prefixes = new Set<string>();

  add(prefixes: readonly string[]): void {
    for (const prefix of prefixes) this.#prefixes.add(prefix);
  }

  /** Also true for a key above such a prefix, whose JSON object may have a member below it. */
  covers(key: string): boolean {
    for (const prefix of this.#prefixes)
      if (key.startsWith(prefix) || prefix.startsWith(`${key}/`)) return true;
    return false;
  }

  /** Whether a request has a value that may need encryption. */
  concerns(op: string, fields: Fields): boolean {
    return this.#prefixes.size > 0 && valueFieldsOf(op, fields).some(({ key }) => this.covers(key));
  }
}
