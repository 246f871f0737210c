/* Decrypts the secrets that the reader of a view uses. That is asynchronous and publishing is not, so it comes first. */
import { isArmoured, mayHoldCiphertext, type Secret } from '../../src/config/ciphertext.ts';
import type { Layer } from '../../src/config/read-layer.ts';
import type { Identity } from '../encryption/identity.ts';
import type { Entry } from '../results.ts';

/**
 * Returns the ciphertexts that a reader would use. `entriesOf` gives the entries of one of its prefixes, decrypted as far
 * as earlier calls have asked for. Only `sealedKeys` can have any. It must not throw.
 */
export type SecretFinder = (
  entriesOf: (prefix: string) => Layer['entries'],
  sealedKeys: readonly string[],
) => Iterable<Secret>;

/** The entries of one prefix, as the cluster stores them. */
export interface StoredEntries {
  get(key: string): Entry | undefined;
  values(): Iterable<Entry>;
}

/** An entry to decrypt. Without `ciphertexts`, all its parts are needed. */
export interface SealedEntry {
  readonly entry: Entry;
  readonly ciphertexts?: ReadonlySet<string>;
}

export class ViewSecrets {
  readonly #identity: Identity;
  readonly #findSecrets: SecretFinder | undefined;
  /** By stored entry. A JSON value is incomplete while it has encrypted members that nobody has needed. */
  readonly #decrypted = new WeakMap<Entry, { readonly entry: Entry; readonly isComplete: boolean }>();

  /** Without `findSecrets`, every value counts as used. */
  constructor(identity: Identity, findSecrets: SecretFinder | undefined) {
    this.#identity = identity;
    this.#findSecrets = findSecrets;
  }

  /** A stored entry, as far as it has been decrypted. */
  reveal(entry: Entry): Entry {
    return this.#decrypted.get(entry)?.entry ?? entry;
  }

  isSealed(entry: Entry): boolean {
    return mayHoldCiphertext(entry.value) && this.#decrypted.get(entry)?.isComplete !== true;
  }

  /** Those of the sealed entries that the reader needs. Ask again after decrypting them, until there are none. */
  selectUsed(
    sealed: readonly Entry[],
    storedAt: (prefix: string) => StoredEntries | undefined,
  ): SealedEntry[] {
    if (sealed.length === 0 || this.#findSecrets === undefined) return sealed.map(entry => ({ entry }));
    const used = new Map<string, Set<string>>();
    const entriesOf = (prefix: string) => this.#revealAll(storedAt(prefix) ?? new Map());
    const sealedKeys = sealed.map(({ key }) => key);
    for (const { key, ciphertext } of this.#findSecrets(entriesOf, sealedKeys))
      used.set(key, (used.get(key) ?? new Set<string>()).add(ciphertext));
    return sealed.flatMap(entry => {
      const ciphertexts = used.get(entry.key);
      return ciphertexts === undefined ? [] : { entry, ciphertexts };
    });
  }

  async decrypt({ entry, ciphertexts }: SealedEntry): Promise<void> {
    const before = this.reveal(entry).value ?? '';
    const value = await this.#identity.decrypt(entry.key, before, text => ciphertexts?.has(text) ?? true);
    const hasUnusedParts = ciphertexts !== undefined && !isArmoured(before) && mayHoldCiphertext(value);
    this.#decrypted.set(entry, {
      entry: { ...entry, value },
      isComplete: !hasUnusedParts || value === before,
    });
  }

  async decryptCopies(entries: readonly Entry[], secrets: readonly Secret[]): Promise<Entry[]> {
    const ciphertexts = new Set(secrets.map(({ ciphertext }) => ciphertext));
    const copies = entries.map(entry => ({ ...entry }));
    for (const entry of copies) if (this.isSealed(entry)) await this.decrypt({ entry, ciphertexts });
    return copies.map(entry => this.reveal(entry));
  }

  #revealAll(entries: StoredEntries): Layer['entries'] {
    return {
      get: key => {
        const entry = entries.get(key);
        return entry && this.reveal(entry);
      },
      values: () => [...entries.values()].map(entry => this.reveal(entry)),
    };
  }
}
