import { jsonTextOf } from './json-text.ts';
import { trimName } from './shape.ts';
import { type ConfigMap, checkDepth, DocumentError } from './tree.ts';

/** Alias expansion and repeated parent paths can make the result far larger than the file. */
const MAX_RESULT_CHARS = 64 * 1_048_576;
/** Charged per name, so that the size limit also bounds the number of keys. */
const NAME_OVERHEAD_CHARS = 128;

/** Collects texts by path. Throws a `DocumentError` if a path is repeated, or if there are too many. */
export class KeyTexts {
  readonly byPath = new Map<string, string>();
  #chars = 0;

  add(path: string, text: string): void {
    if (this.byPath.has(path)) throw new DocumentError('is defined twice; remove or rename one', path);
    this.#charge(text.length);
    this.byPath.set(path, text);
  }

  /** Counts a member, whether or not it gets a key. */
  chargeMember(path: string): void {
    this.#charge(NAME_OVERHEAD_CHARS + path.length);
  }

  #charge(chars: number): void {
    this.#chars += chars;
    if (this.#chars > MAX_RESULT_CHARS)
      throw new DocumentError(
        `its keys and values expand to more than ${MAX_RESULT_CHARS} characters; split it`,
      );
  }
}

/** The text of each value of an object by its path, without outlines. A null and an empty object have none. */
export function textsByPathOf(root: ConfigMap): Map<string, string> {
  const texts = new KeyTexts();
  function addMembers(object: ConfigMap, directory: string, depth: number): void {
    checkDepth(depth);
    for (const [name, node] of object) {
      // An empty name is an empty segment: `a: {"": x}` is `a/`. At the top level it would be the prefix itself.
      const path = directory + trimName(name);
      if (path === '') throw new DocumentError('a name at the top level is empty; rename it');
      texts.chargeMember(path);
      if (node instanceof Map) addMembers(node, `${path}/`, depth + 1);
      else if (node !== null) texts.add(path, typeof node === 'string' ? node : jsonTextOf(node, path));
    }
  }
  addMembers(root, '', 0);
  return texts.byPath;
}
