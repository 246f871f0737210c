import { parse as parseToml, TomlError } from 'smol-toml';
import { isTimeOfDay, plainScalar, withFloatTag } from '../../../src/document/plain-scalar.ts';
import { type ConfigNode, checkDepth, StrictLiteral } from '../../../src/document/tree.ts';
import { type ConfigDocument, SettingsError } from './tree.ts';

/** The tokens of valid TOML, except spaces: a comment, the four kinds of string, bare text, or punctuation. */
const TOKEN =
  /#[^\n]*|"""(?:[^\\]|\\.)*?"{3,5}|'''.*?'{3,5}|"(?:[^"\\]|\\.)*"|'[^']*'|[\w+.:-]+(?: \d[\w+.:-]*)?|[=,[\]{}\n]/gs;

/**
 * The TOML library loses the original spelling of numbers and dates, and returns objects, which reorder names such as
 * `404`. So this function validates the original text, and then parses a rewritten copy that preserves spelling and
 * order.
 */
export function parse(text: string): ConfigDocument[] {
  try {
    // TOML allows leap seconds, but the library does not.
    parseToml(text.replace(/(?<=\d\d:\d\d:)60/g, '59'), { integersAsBigInt: true });
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    // The other lines of the message quote the file, which may contain a password.
    const [reason = ''] = error.message.replace('Invalid TOML document: ', '').split('\n', 1);
    throw new SettingsError(`${reason} at line ${error.line}, character ${error.column}`);
  }
  const { copy, spellings } = protectSpellings(text);
  return [{ line: 1, root: toNode(parseToml(copy), spellings, 0) }];
}

/** Prefixes each name with `_`, and replaces each unquoted value with its index in `spellings`. */
function protectSpellings(text: string): { copy: string; spellings: string[] } {
  const spellings: string[] = [];
  const brackets: string[] = [];
  let isValue = false;
  const copy = text.replace(TOKEN, token => {
    if (/^["']/.test(token)) return isValue ? token : `${token[0]}_${token.slice(1)}`;
    if (/^[\w+.:-]/.test(token))
      return isValue ? String(spellings.push(token) - 1) : token.replace(/[\w-]+/g, '_$&');
    if (token === '{' || (token === '[' && isValue)) brackets.push(token);
    else if (token === '}' || token === ']') brackets.pop();
    if (token === '=') isValue = true;
    else if (token === '{' || token === ',' || (token === '\n' && brackets.length === 0))
      isValue = brackets.at(-1) === '[';
    return token;
  });
  return { copy, spellings };
}

function toNode(value: unknown, spellings: readonly string[], depth: number): ConfigNode {
  checkDepth(depth);
  if (typeof value === 'string') return value;
  if (typeof value === 'number') {
    const node = plainScalar(spellings[value] ?? '');
    return isTimeOfDay(node) ? new StrictLiteral(node.text, node.spelling) : withFloatTag(node);
  }
  if (Array.isArray(value)) return value.map(item => toNode(item, spellings, depth + 1));
  return new Map(
    Object.entries(value as object).map(([name, child]) => [
      name.slice(1),
      toNode(child, spellings, depth + 1),
    ]),
  );
}
