/*
 * Decrypts the secrets of a view. Decryption is asynchronous and publishing is not, so decryption comes first.
 *
 * An overridden secret is decrypted too, because its override inherits its type, and a setting may fall back to it. A
 * secret that cannot be decrypted is an error only if the reader uses it.
 */

import { directoriesOf } from '../../config/document/outline.ts';
import type { Layer } from '../../config/engine/read.ts';
import { mayHoldCiphertext, type Secret, secretsInValue } from '../../config/engine/secrets.ts';
import type { Decrypter } from '../age/identity.ts';
import type { Entry } from '../results.ts';
import type { Layers } from './layer-names.ts';
import { pathIn, type WatchTarget } from './watch.ts';

/**
 * Returns the ciphertexts in these layers that a reader would use. It may omit those outside `keys`, and must not
 * throw.
 */
export type SecretFinder = (layers: readonly Layer[], keys: readonly string[]) => Iterable<Secret>;

export interface SecretUse {
  /** For a reader of layers. Any other reader uses every secret. */
  readonly findSecrets?: SecretFinder | undefined;
  /** Other keys are never decrypted. `path` is the key without the prefix of its layer. Default: all may be read. */
  readonly mayRead?: (path: string) => boolean;
  readonly layers?: Layers | undefined;
}

/** The entries of one prefix, as the cluster stores them. */
export interface StoredEntries {
  get(key: string): Entry | undefined;
  values(): Iterable<Entry>;
}

export interface StoredLayer {
  readonly prefix: string;
  readonly entries: StoredEntries;
  /** As in a `Section`. */
  readonly outerValue?: Entry | undefined;
}

interface Decrypted {
  readonly entry: Entry;
  /** The ciphertexts that are left, which in a JSON value may be only some members. */
  readonly errors?: Map<string, Error>;
  /** How many secret keys have failed on them. */
  readonly triedKeyCount?: number;
}

/**
 * The secrets that a reader uses. If a section comes from a JSON value above it, all secrets in that value count, since
 * the section has its members under other keys.
 */
export function usedSecrets(
  findSecrets: SecretFinder,
  layers: readonly (Layer & Pick<StoredLayer, 'outerValue'>)[],
  keys: readonly string[],
): Secret[] {
  const outerValues = layers.flatMap(({ outerValue }) => outerValue ?? []);
  return [
    ...findSecrets(layers, keys),
    ...outerValues.flatMap(({ key, value }) => secretsInValue(key, value)),
  ];
}

export class ViewSecrets {
  readonly #identity: Decrypter;
  readonly #use: SecretUse;
  /** By stored entry. */
  readonly #decrypted = new WeakMap<Entry, Decrypted>();

  constructor(identity: Decrypter, use: SecretUse) {
    this.#identity = identity;
    this.#use = use;
  }

  /** A stored entry, as far as it has been decrypted. */
  reveal(entry: Entry): Entry {
    return this.#decrypted.get(entry)?.entry ?? entry;
  }

  /** Whether a stored entry has yet to be passed to `decrypt`. */
  isSealed(entry: Entry, target: WatchTarget): boolean {
    if (!mayHoldCiphertext(entry.value) || this.#decrypted.has(entry)) return false;
    const { mayRead, layers } = this.#use;
    const path = pathIn(target, entry.key);
    if (mayRead === undefined || mayRead(path)) return true;
    if (!('prefix' in target) || layers === undefined || layers.prefixes.includes(target.prefix))
      return false;
    // The feed may be the whole layer around a named section. A cache file is decrypted before that layer is known, so
    // try each possible section.
    return layers.prefixes
      .flatMap(prefix => ['', ...directoriesOf(prefix.slice(0, -1))].map(outer => prefix.slice(outer.length)))
      .some(section =>
        path.startsWith(section) ? mayRead(path.slice(section.length)) : section.startsWith(`${path}/`),
      );
  }

  /** Why some part of a stored entry could not be decrypted. */
  errorOf(entry: Entry): Error | undefined {
    return this.#decrypted.get(entry)?.errors?.values().next().value;
  }

  /** Decrypts as much of a stored entry as it can, and records why the rest fails. */
  async decrypt(entry: Entry): Promise<void> {
    const { key } = entry;
    const stored = entry.value ?? '';
    const triedKeyCount = this.#identity.keyCount;
    try {
      this.#decrypted.set(entry, { entry: { ...entry, value: await this.#identity.decrypt(key, stored) } });
    } catch {
      const errors = new Map<string, Error>();
      for (const { ciphertext } of secretsInValue(key, stored)) {
        const alone = this.#identity.decrypt(key, stored, text => text === ciphertext);
        await alone.catch(error => errors.set(ciphertext, error));
      }
      const value = await this.#identity.decrypt(key, stored, text => !errors.has(text));
      this.#decrypted.set(entry, { entry: { ...entry, value }, errors, triedKeyCount });
    }
  }

  /** Those of these unreadable entries that the reader needs, each with the error of a part that it needs. */
  findFailures(unreadable: readonly Entry[], storedLayers: () => readonly StoredLayer[]): Map<Entry, Error> {
    const { findSecrets } = this.#use;
    if (unreadable.length === 0 || findSecrets === undefined)
      return new Map(unreadable.map(entry => [entry, this.errorOf(entry) as Error]));
    const layers = storedLayers().map(layer => ({ ...layer, entries: this.#revealAll(layer.entries) }));
    const keys = unreadable.map(({ key }) => key);
    const used = new Set(
      usedSecrets(findSecrets, layers, keys).map(({ key, ciphertext }) => key + ciphertext),
    );
    return new Map(
      unreadable.flatMap(entry =>
        [...(this.#decrypted.get(entry)?.errors ?? [])]
          .filter(([ciphertext]) => used.has(entry.key + ciphertext))
          .map(([, error]) => [entry, error] as const),
      ),
    );
  }

  /** Reads the files of the identity again. */
  reloadIdentity(): Promise<void> {
    return this.#identity.reload();
  }

  /** Makes an unreadable entry sealed again if the identity has gained a key since. Returns whether it did. */
  resealForNewKeys(entry: Entry): boolean {
    const { triedKeyCount = Number.POSITIVE_INFINITY } = this.#decrypted.get(entry) ?? {};
    return triedKeyCount < this.#identity.keyCount && this.#decrypted.delete(entry);
  }

  /** Rejects if one of the secrets cannot be decrypted. */
  async checkReadable(secrets: readonly Secret[]): Promise<void> {
    for (const { key, ciphertext } of secrets) await this.#identity.decrypt(key, ciphertext);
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
