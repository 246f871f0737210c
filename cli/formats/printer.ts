/* Prints a document such that `parse` of its format, and other programs, read the same tree from it. */

import { withBareParts } from '../../config/document/bare-marks.ts';
import { isTimeOfDay, withFloatTag } from '../../config/document/plain-scalar.ts';
import { type ConfigMap, type ConfigNode, Literal, StrictLiteral } from '../../config/document/tree.ts';
import { type Member, type StoredValue, treeOfMembers } from '../../config/engine/read.ts';
import { printYaml } from './yaml-printer.ts';

/** Replaces characters other than printable ASCII with escapes such as `\u00fc`, which both formats read in quotes. */
export type Escaper = (line: string) => string;

const INDENT = '  ';
const NO_VALUE = new Literal('');
const PRINTABLE_ASCII = /^[ -~]*$/;

/** The tree takes a fraction of the memory of its document, which a caller can drop before it prints. */
export function fileTreeOf(document: Member, format: 'yaml' | 'json'): ConfigMap {
  return format === 'json' ? treeOfMembers(document) : treeOfMembers(document, keepKnownTypes);
}

export function printTree(tree: ConfigMap, format: 'yaml' | 'json', escapeForOutput: Escaper): string {
  const escapeLine = (line: string) =>
    PRINTABLE_ASCII.test(line) ? line : escapeNoncharacters(escapeForOutput(line));
  return `${format === 'json' ? printJson(tree, '', escapeLine) : printYaml(tree, escapeLine)}\n`;
}

/** Any other value, such as the commit `4512e34` of a YAML file, is left to the reader of the file. */
function keepKnownTypes(value: ConfigNode, source: StoredValue | undefined): ConfigNode {
  if (source?.node.isBlank && source.text === undefined) return NO_VALUE;
  const marks = source?.node.marks;
  return withBareParts(marks?.strict ? spellOutTypes(value) : value, marks);
}

/**
 * A tag, unlike another spelling, makes a number one for every parser and still imports as the stored text. `0o17` gets
 * none, because SnakeYAML would reject the whole file. A time becomes a string, which is printed in quotes.
 */
function spellOutTypes(node: ConfigNode): ConfigNode {
  if (Array.isArray(node)) return node.map(spellOutTypes);
  if (node instanceof Map) return new Map([...node].map(([name, member]) => [name, spellOutTypes(member)]));
  if (isTimeOfDay(node)) return node.spelling;
  const tagged = withFloatTag(node);
  return tagged instanceof StrictLiteral ? new Literal(tagged.text, `!!float ${tagged.spelling}`) : node;
}

/** YAML does not allow these two in a file (§5.1). */
function escapeNoncharacters(line: string): string {
  return line.replaceAll('\ufffe', '\\ufffe').replaceAll('\uffff', '\\uffff');
}

/** `JSON.stringify` would lose the digits of numbers, and the order of names. */
function printJson(node: ConfigNode, indent: string, escapeLine: Escaper): string {
  if (node instanceof Literal) return node.text;
  if (node === null || typeof node === 'string') return escapeLine(JSON.stringify(node));
  const [open, close] = Array.isArray(node) ? ['[', ']'] : ['{', '}'];
  const inner = indent + INDENT;
  const lines: string[] = [];
  node.forEach((child: ConfigNode, name: string | number) => {
    const label = typeof name === 'string' ? `${escapeLine(JSON.stringify(name))}: ` : '';
    lines.push(inner + label + printJson(child, inner, escapeLine));
  });
  return lines.length === 0 ? `${open}${close}` : `${open}\n${lines.join(',\n')}\n${indent}${close}`;
}
