/* Finds the tokens that are valid, but that the nodes would not protect, or that a layer's readers could not decrypt. */
import { isToken } from '../../../client/tooling/apply/tokens.ts';
import { isArmoured, markedLeavesOf, mayHoldCiphertext } from '../../../config/engine/secrets.ts';
import { hasNull, type LayerFile, locateKey, overrides } from '../../manifest/layer-files.ts';
import { locate } from '../../manifest/source-file.ts';

interface MisplacedToken {
  readonly location: string;
  readonly message: string;
}

/** `files` has the bases of each of its layers. */
export function* findMisplacedTokens(files: ReadonlyMap<string, LayerFile>): Generator<MisplacedToken> {
  const tokenPaths = new Map(files.values().map(file => [file, tokenPathsOf(file)]));
  for (const file of files.values()) {
    const bases = file.bases.flatMap(({ prefix }) => files.get(prefix) ?? []);
    yield* unmatchedTokensOf(file);
    yield* unreadableTokensOf(file, bases, tokenPaths);
  }
}

function tokenPathsOf({ source }: LayerFile): string[] {
  return [...source.members].flatMap(([path, { node }]) =>
    typeof node === 'string' && isToken(node) ? path : [],
  );
}

function* unmatchedTokensOf(file: LayerFile): Generator<MisplacedToken> {
  for (const [storedKey, value] of file.values) {
    if (!mayHoldCiphertext(value)) continue;
    for (const { key, text, span, isEncrypted } of markedLeavesOf([file.policy], storedKey, value))
      if (isArmoured(text) && !isEncrypted)
        yield {
          location: locateKey(file, key),
          message: `${key} has a token, but matches no pattern, so the nodes would accept plain text in its place; add ${JSON.stringify(patternFor(key.slice(file.prefix.length), span !== undefined))} to "encrypt"`,
        };
  }
}

/** A list is one key, and a pattern that starts with the path of a key encrypts all of its value. */
function patternFor(path: string, isInsideValue: boolean): string {
  return isInsideValue ? `*${path.replace(/\/\d+(?=\/|$)/g, '/*')}` : path;
}

function* unreadableTokensOf(
  file: LayerFile,
  bases: readonly LayerFile[],
  tokenPaths: ReadonlyMap<LayerFile, readonly string[]>,
): Generator<MisplacedToken> {
  for (const [index, base] of bases.entries()) {
    if (base.recipients.some(recipient => file.recipients.includes(recipient))) continue;
    for (const path of tokenPaths.get(base) ?? []) {
      const later = [...bases.slice(index + 1), file];
      if (later.some(({ source }) => source.members.has(path) || overrides(source, path))) continue;
      yield {
        location: locate(file.source, path),
        message: `${file.prefix + path} inherits a token from ${locate(base.source, path)} that no recipient of ${file.prefix} can read; give it a token of its own${hasNull(file) ? ' or null' : ''}, or give both layers a common recipient`,
      };
    }
  }
}
