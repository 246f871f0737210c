import { isJsonObject } from './json-members.ts';
import { directoriesOf, type OutlineLookup, outlinesIn } from './outline.ts';

/** What a prefix holds before a document is written to it. Paths and directories are relative to the prefix. */
export class StoredKeys {
  readonly outlineOf: OutlineLookup;
  readonly #texts: ReadonlyMap<string, string>;
  readonly #directories = new Set<string>();

  constructor(texts: ReadonlyMap<string, string> = new Map()) {
    this.#texts = texts;
    this.outlineOf = outlinesIn(path => texts.get(path));
    for (const path of texts.keys())
      for (const directory of ['', ...directoriesOf(path)]) this.#directories.add(directory);
  }

  textAt(path: string): string | undefined {
    return this.#texts.get(path);
  }

  hasKeysIn(directory: string): boolean {
    return this.#directories.has(directory);
  }

  /** The text of a member, unless the outline of its directory says that it is a string. */
  jsonAt(directory: string, memberPath: string): string | undefined {
    const isString = this.outlineOf(directory)?.get(memberPath)?.type === 'string';
    return isString ? undefined : this.textAt(directory + memberPath);
  }

  /** Whether a member is an object, stored as keys or as one JSON value. */
  hasObjectAt(directory: string, memberPath: string): boolean {
    return (
      this.hasKeysIn(`${directory}${memberPath}/`) || isJsonObject(this.jsonAt(directory, memberPath) ?? '')
    );
  }
}
