/* Loads and decrypts what `read` needs, for the CLI and the console. An identity is the text of an age identity file. */

import type { EncryptionPolicy } from '../../../config/document/encrypted.ts';
import { outlinesIn } from '../../../config/document/outline.ts';
import { OutlineIndex } from '../../../config/document/outline-index.ts';
import { splitKey } from '../../../config/document/paths.ts';
import type { Shape } from '../../../config/document/shape.ts';
import { Identity, missingIdentityError } from '../../age/identity.ts';
import type { Client } from '../../client.ts';
import { listPolicies, type Policy } from '../../config/policies.ts';
import { contextOfClient } from '../../config/target.ts';
import { readOuterOutlines, textsOf } from '../../keys/surroundings.ts';
import type { Entry } from '../../results.ts';
import { CacheFile, type ReaderNotes } from '../../views/cache-file.ts';
import { View, type ViewOptions } from '../../views/view.ts';

/** What the document around a key says about it. */
export interface KeyDescription {
  /** Whether it is a string, whatever its text looks like. */
  readonly isString: boolean;
  /** Its shape in the document of a prefix above it, given the shape of that document. */
  shapeIn(prefix: string, root: Shape): Shape;
}

interface CommandViewOptions extends Omit<ViewOptions, 'identity'> {
  readonly identity?: string;
  /** Where the identity has come from, so that it can be read again. */
  readonly identityFiles?: readonly string[];
}

export function openView(client: Client, { identity, identityFiles, ...options }: CommandViewOptions): View {
  return new View(contextOfClient(client), {
    ...options,
    identity: identity === undefined ? undefined : new Identity(identity, identityFiles),
    audience: 'cli',
  });
}

/** For a reader that finds the use of a ciphertext itself. */
export function rejectUndecrypted(key: string): never {
  throw missingIdentityError(key, 'cli');
}

/** The notes that an earlier process has left in a cache file. The view that uses the file reports its problems. */
export function readCacheNotes(client: Client, path: string): ReaderNotes | undefined {
  return new CacheFile(contextOfClient(client), path, () => {}).load()?.notes;
}

/** The policies of the keys with a prefix, and of the members of their values. */
export function readPolicies(client: Client, prefix: string): Promise<Policy[]> {
  return listPolicies(contextOfClient(client), {}, prefix);
}

export async function describeKey(client: Client, key: string): Promise<KeyDescription> {
  const texts = textsOf(await readOuterOutlines(contextOfClient(client), key, {}));
  const outlines = outlinesIn(name => texts.get(name));
  return {
    isString: stringKeysIn(texts).has(key),
    shapeIn: (prefix, root) => splitKey(prefix, key, root, outlines).at(-1)?.shape ?? root,
  };
}

/** The keys that the outlines among these texts list as strings. */
export function stringKeysIn(texts: ReadonlyMap<string, string>): Set<string> {
  const { members } = new OutlineIndex(texts);
  return new Set([...members].flatMap(([key, { type }]) => (type === 'string' ? key : [])));
}

/** Decrypts only what the policies will encrypt again when the value is written back. */
export function decryptForEditing(
  identity: string,
  policies: readonly EncryptionPolicy[],
  { key, value }: Entry,
): Promise<string> {
  return new Identity(identity).decryptForWriting(policies, key, value ?? '');
}
