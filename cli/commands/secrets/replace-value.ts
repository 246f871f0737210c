/* Puts a token into the bytes of a file, so that its comments, layout and encoding stay. */
import { leavesOf } from '../../../config/engine/secrets.ts';
import { SettingsError, type Span } from '../../formats/tree.ts';
import type { Layer } from '../../manifest/manifest.ts';
import { encodeLike, formatOf, parseSourceFile, type SourceFile } from '../../manifest/source-file.ts';

/**
 * The file with a token as the value at a path. `others` are the layers of that file whose values must not change.
 * Throws a `SettingsError` that says why this is not possible.
 */
export async function replaceValue(
  source: SourceFile,
  path: string,
  token: string,
  others: readonly Pick<Layer, 'prefix' | 'profiles'>[] = [],
): Promise<Buffer> {
  const { bytes, text } = source;
  const [start, end] = spanOf(source, path);
  // Counting from the end leaves a byte-order mark in place.
  const byteOffsetOf = (offset: number): number =>
    bytes.length - encodeLike(source, text.slice(offset)).length;
  const result = Buffer.concat([
    bytes.subarray(0, byteOffsetOf(start)),
    encodeLike(source, spellToken(source, [start, end], token)),
    bytes.subarray(byteOffsetOf(end)),
  ]);
  const holders = await findHolders(source.path, result, token, source.profiles);
  if (!holders.includes(path)) throw new SettingsError('a token would not be read as its value there');
  const other = holders.find(holder => holder !== path);
  if (other !== undefined) throw new SettingsError(`it shares its value with ${other} through an alias`);
  for (const { prefix, profiles } of others) {
    const before = await findHolders(source.path, bytes, token, profiles);
    if ((await findHolders(source.path, result, token, profiles)).length > before.length)
      throw new SettingsError(
        `${prefix} reads that line too, and only a document for one profile keeps them apart`,
      );
  }
  return result;
}

function spanOf({ members, text }: SourceFile, path: string): Span {
  const member = members.get(path);
  if (member === undefined) throw new SettingsError('the file has no such member');
  if (member.node instanceof Map || Array.isArray(member.node))
    throw new SettingsError('it is an object or a list');
  if (member.span === undefined) throw new SettingsError('it is merged from another mapping');
  const [start, end] = [offsetIn(text, member.span[0]), offsetIn(text, member.span[1])];
  if (/[\r\n]/.test(text.slice(start, end))) throw new SettingsError('its value has several lines');
  return [start, end];
}

/** The parsers see each CRLF as one character. */
function offsetIn(text: string, parserOffset: number): number {
  let offset = 0;
  for (let count = 0; count < parserOffset; count += 1) offset += text.startsWith('\r\n', offset) ? 2 : 1;
  return offset;
}

/** A token needs no escapes, so it can keep the quotes of the old value. */
function spellToken({ path, text }: SourceFile, [start, end]: Span, token: string): string {
  const format = formatOf(path);
  if (format === 'properties') return token;
  const [quote = format === 'json' || format === 'toml' ? '"' : ''] =
    /^["']/.exec(text.slice(start, end)) ?? [];
  if (start < end) return quote + token + quote;
  // In place of a blank, the token must not touch the colon of YAML, or a comment.
  const before = format === 'yaml' && /\S/.test(text.charAt(start - 1)) ? ' ' : '';
  return before + token + (text[end] === '#' ? ' ' : '');
}

/** The paths at which `apply` would find the token. None if it could not read the file. */
async function findHolders(
  file: string,
  bytes: Buffer,
  token: string,
  profiles: SourceFile['profiles'],
): Promise<string[]> {
  try {
    const { texts } = await parseSourceFile(file, bytes, { profiles });
    const leaves = [...texts].flatMap(([path, value]) => leavesOf(path, value, ({ text }) => text === token));
    return leaves.map(({ key }) => key);
  } catch (error) {
    if (error instanceof SettingsError) return [];
    throw error;
  }
}
