import { parse as parseToml, TomlError } from 'smol-toml';
import { isTimeOfDay, plainScalar, withFloatTag } from '../../config/document/plain-scalar.ts';
import { type ConfigMap, type ConfigNode, checkDepth, StrictLiteral } from '../../config/document/tree.ts';
import { type ConfigDocument, type ParseOptions, rejectLine, SettingsError } from './tree.ts';

/** The tokens of valid TOML, except spaces: a comment, the four kinds of string, bare text, or punctuation. */
const TOKEN =
  /#[^\n]*|"""(?:[^\\]|\\.)*?"{3,5}|'''.*?'{3,5}|"(?:[^"\\]|\\.)*"|'[^']*'|[\w+.:-]+(?: \d[\w+.:-]*)?|[=,[\]{}\n]/gs;

interface Scalar {
  readonly spelling: string;
  readonly line: number;
  readonly offset: number;
}

/**
 * The TOML library loses the original spelling of numbers and dates, and returns objects, which reorder names such as
 * `404`. So this function validates the original text, and then parses a rewritten copy that preserves spelling and
 * order.
 */
export function parse(text: string, options?: ParseOptions): ConfigDocument[] {
  try {
    // TOML allows leap seconds, but the library does not.
    parseToml(text.replace(/(?<=\d\d:\d\d:)60/g, '59'), { integersAsBigInt: true });
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    // The other lines of the message quote the file, which may contain a password.
    const [reason = ''] = error.message.replace('Invalid TOML document: ', '').split('\n', 1);
    throw new SettingsError(`${reason} at line ${error.line}, character ${error.column}`);
  }
  const { copy, scalars } = protectSpellings(text);
  return [{ line: 1, root: toNode(parseToml(copy), scalars, 0, options) }];
}

/** Prefixes each name with `_`, and replaces each value with its index in `scalars`. */
function protectSpellings(text: string): { copy: string; scalars: Scalar[] } {
  const scalars: Scalar[] = [];
  const brackets: string[] = [];
  let isValue = false;
  let nextLine = 1;
  const copy = text.replace(TOKEN, (token, offset: number) => {
    const line = nextLine;
    nextLine += token.split('\n').length - 1;
    if (isValue && /^["'\w+.:-]/.test(token))
      return String(scalars.push({ spelling: token, line, offset }) - 1);
    if (/^["']/.test(token)) return `${token[0]}_${token.slice(1)}`;
    if (/^[\w+.:-]/.test(token)) return token.replace(/[\w-]+/g, '_$&');
    if (token === '{' || (token === '[' && isValue)) brackets.push(token);
    else if (token === '}' || token === ']') brackets.pop();
    if (token === '=') isValue = true;
    else if (token === '{' || token === ',' || (token === '\n' && brackets.length === 0))
      isValue = brackets.at(-1) === '[';
    return token;
  });
  return { copy, scalars };
}

function toNode(
  value: unknown,
  scalars: readonly Scalar[],
  depth: number,
  options?: ParseOptions,
): ConfigNode {
  checkDepth(depth);
  if (typeof value === 'number') return parseScalar(scalars[value] as Scalar);
  const parent: ConfigMap | ConfigNode[] = Array.isArray(value) ? [] : new Map();
  for (const [key, child] of Object.entries(value as object)) {
    const name = Array.isArray(parent) ? parent.length : key.slice(1);
    if (typeof child === 'number') {
      const { spelling, line, offset } = scalars[child] as Scalar;
      options?.onMember?.(parent, name, line, [offset, offset + spelling.length]);
    }
    const node = toNode(child, scalars, depth + 1, options);
    if (Array.isArray(parent)) parent.push(node);
    else parent.set(String(name), node);
  }
  return parent;
}

function parseScalar({ spelling, line }: Scalar): ConfigNode {
  if (/^["']/.test(spelling)) return parseToml(`value = ${spelling}`).value as string;
  if (/^[-+]?(?:inf|nan)$/.test(spelling))
    rejectLine(
      line,
      'has inf or nan, which JSON cannot hold; write a finite number, or put it in quotes for a string',
    );
  const node = plainScalar(spelling);
  return isTimeOfDay(node) ? new StrictLiteral(node.text, node.spelling) : withFloatTag(node);
}
