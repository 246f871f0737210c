/* Loads and decrypts what `read` needs, for the CLI and the console. An identity is the text of an age identity file. */
import type { EncryptionPolicy } from '../../src/document/encrypted.ts';
import { outlinesIn } from '../../src/document/outline.ts';
import { OutlineIndex } from '../../src/document/outline-index.ts';
import { splitKey } from '../../src/document/paths.ts';
import type { Shape } from '../../src/document/shape.ts';
import type { Client } from '../client.ts';
import { Identity } from '../encryption/identity.ts';
import { readState } from '../recipes/key-state.ts';
import { View, type ViewOptions } from '../recipes/view.ts';
import type { Entry } from '../results.ts';
import { readOuterOutlines, textsOf } from './surroundings.ts';
import { contextOfClient } from './target.ts';

interface Value {
  readonly key: string;
  readonly value: string | null;
}

/** What the document around a key says about it. */
export interface KeyDescription {
  /** Whether it is a string, whatever its text looks like. */
  readonly isString: boolean;
  /** Its shape in the document of a prefix above it, given the shape of that document. */
  shapeIn(prefix: string, root: Shape): Shape;
}

export function openView(
  client: Client,
  { identity, ...options }: Omit<ViewOptions, 'identity'> & { readonly identity?: string },
): View {
  return new View(contextOfClient(client), {
    ...options,
    identity: identity === undefined ? undefined : new Identity(identity),
  });
}

/** Reads all keys with a prefix at one revision, as they are stored. */
export async function loadPrefix(
  client: Client,
  prefix: string,
): Promise<{ readonly rev: number; readonly entries: readonly Entry[] }> {
  const { rev, entries } = await readState(contextOfClient(client), { keys: prefix, base: prefix }, {});
  return { rev, entries: [...entries.values()] };
}

export async function describeKey(client: Client, key: string): Promise<KeyDescription> {
  const texts = textsOf(await readOuterOutlines(contextOfClient(client), key, {}));
  const outlines = outlinesIn(name => texts.get(name));
  return {
    isString: new OutlineIndex(texts).members.get(key)?.type === 'string',
    shapeIn: (prefix, root) => splitKey(prefix, key, root, outlines).at(-1)?.shape ?? root,
  };
}

/** Decrypts entries one by one, and remembers which were encrypted. */
export class Decrypter {
  readonly decryptedKeys: string[] = [];
  readonly #identity: Identity;

  constructor(identity: string) {
    this.#identity = new Identity(identity);
  }

  async *decryptEach<Item extends Value>(entries: AsyncIterable<Item>): AsyncGenerator<Item> {
    for await (const entry of entries)
      yield entry.value
        ? this.#withValue(entry, await this.#identity.decrypt(entry.key, entry.value))
        : entry;
  }

  /** Decrypts only what the policies will encrypt again when the value is written back. */
  async decryptForEditing<Item extends Value>(
    entry: Item,
    policies: readonly EncryptionPolicy[],
  ): Promise<Item> {
    return this.#withValue(
      entry,
      await this.#identity.decryptForWriting(policies, entry.key, entry.value ?? ''),
    );
  }

  #withValue<Item extends Value>(entry: Item, value: string): Item {
    if (value === entry.value) return entry;
    this.decryptedKeys.push(entry.key);
    return { ...entry, value };
  }
}
