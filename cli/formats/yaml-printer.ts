/* Prints a tree as block-style YAML, which the common parsers read alike. */
import { isBareString } from '../../config/document/bare-strings.ts';
import { type ConfigMap, type ConfigNode, Literal } from '../../config/document/tree.ts';
import { decodeBinaryValue, encodeBinaryValue } from '../../src/wire/binary-value.ts';

const INDENT = '  ';
/** A longer name needs the indicator `?` (§7.4.2). */
const MAX_IMPLICIT_KEY_CHARS = 1024;
/** White space that a reader cannot see, an editor may trim, or `parse` rejects outside quotes. */
const FRAGILE_SPACE = /^\s| $|(?![ \n])[\s\p{Cf}]| \n|\n\n$/u;
/** A character that is allowed only as an escape (§5.1). */
const UNPRINTABLE = /(?!\n)[\p{Cc}\p{Cs}]/u;
/** What would start another kind of node, or end a plain scalar (§7.3.3). */
const INDICATOR = /^[,[\]{}#&*!|>'"%@`]|^[?-](?: |$)|:(?: |$)| #/;
const DOCUMENT_MARKER = /^(?:---|\.\.\.)/;

export function printYaml(tree: ConfigMap, escapeLine: (line: string) => string): string {
  /** `indent` is that of the lines after the first, which the caller has begun. */
  function printNode(node: ConfigNode, indent: string): string {
    if (node === null) return 'null';
    if (node instanceof Literal) return node.spelling;
    if (typeof node === 'string') return printIfBinary(node) ?? printString(node, indent);
    if (isEmpty(node)) return Array.isArray(node) ? '[]' : '{}';
    const lines: string[] = [];
    if (Array.isArray(node)) for (const item of node) lines.push(`- ${printNode(item, indent + INDENT)}`);
    else
      for (const [name, member] of node)
        lines.push(printMember(name, member, indent, node.bareNames?.has(name)));
    return lines.join(`\n${indent}`);
  }

  function printMember(name: string, node: ConfigNode, indent: string, isBare = false): string {
    const needsQuotes = name.includes('\n') || (indent === '' && DOCUMENT_MARKER.test(name));
    const key = needsQuotes ? quote(name) : printString(name, indent, isBare);
    const value = printNode(node, indent + INDENT);
    const space = value === '' ? '' : ' ';
    if (isLongKey(name, key)) return `? ${key}\n${indent}:${space}${value}`;
    const isBlock = (node instanceof Map || Array.isArray(node)) && !isEmpty(node);
    return isBlock ? `${key}:\n${indent}${INDENT}${value}` : `${key}:${space}${value}`;
  }

  function printString(text: string, indent: string, isBare = false): string {
    if (needsEscapes(text)) return quote(text);
    if (text.includes('\n')) return printBlockScalar(text, indent);
    return INDICATOR.test(text) || !(isBare || isBareString(text)) ? quote(text) : text;
  }

  function quote(text: string): string {
    const prefersSingle = text.includes('"') && !/['\n]/.test(text) && !needsEscapes(text);
    return prefersSingle ? `'${text}'` : escapeLine(JSON.stringify(text));
  }

  function needsEscapes(text: string): boolean {
    if (/^[!-~]*$/.test(text)) return false;
    return (
      FRAGILE_SPACE.test(text) ||
      UNPRINTABLE.test(text) ||
      text.split('\n').some(line => escapeLine(line) !== line)
    );
  }

  return printNode(tree, '');
}

/** A data URL of plain text stays a string, since an import would store the `!!binary` value as that text. */
function printIfBinary(value: string): string | undefined {
  const bytes = decodeBinaryValue(value);
  const isBinary = typeof bytes !== 'string' && encodeBinaryValue(bytes) === value;
  return isBinary ? `!!binary ${bytes.toString('base64')}` : undefined;
}

/** Measures the name before `escapeLine`, so that the layout does not depend on the terminal. */
function isLongKey(name: string, key: string): boolean {
  return (key.startsWith('"') ? JSON.stringify(name) : key).length > MAX_IMPLICIT_KEY_CHARS;
}

function printBlockScalar(text: string, indent: string): string {
  const [header, lines] = text.endsWith('\n') ? ['|', text.slice(0, -1)] : ['|-', text];
  return `${header}\n${indent}${lines.replace(/\n+/g, `$&${indent}`)}`;
}

function isEmpty(node: ConfigMap | ConfigNode[]): boolean {
  return (Array.isArray(node) ? node.length : node.size) === 0;
}
