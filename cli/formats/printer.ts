/* Prints a document such that `parse` of its format, and other programs, read the same tree from it. */
import { Scalar, type ScalarTag, visit, Document as YamlDocument } from 'yaml';
import { type Member, type StoredValue, treeOfMembers } from '../../src/config/read.ts';
import { isTimeOfDay, withFloatTag } from '../../src/document/plain-scalar.ts';
import { type ConfigMap, type ConfigNode, Literal, StrictLiteral } from '../../src/document/tree.ts';

/** Replaces characters with escapes such as `\u00fc`, which both formats read in double quotes. */
export type Escaper = (line: string) => string;

const INDENT = '  ';
/** Prints a number exactly as it was written, without a YAML tag. */
const LITERAL_TAG: ScalarTag = {
  tag: '!literal',
  default: true,
  identify: value => value instanceof Literal,
  resolve: text => new Literal(text),
  stringify: ({ value }) => (value as Literal).spelling,
};
const NO_VALUE = new Literal('');
/** White space that a reader cannot see, an editor may trim, or `parse` rejects outside quotes. */
const FRAGILE_SPACE = /^\s| $|(?![ \n])[\s\p{Cf}]| \n|\n\n$/u;
/** The merge key and the default value of YAML 1.1. Without quotes, PyYAML refuses the whole file. */
const YAML_1_1_INDICATOR = /^(?:<<|=)$/;

/** The tree takes a fraction of the memory of its document, which a caller can drop before it prints. */
export function fileTreeOf(document: Member, format: 'yaml' | 'json'): ConfigMap {
  return format === 'json' ? treeOfMembers(document) : treeOfMembers(document, keepKnownTypes);
}

export function printTree(tree: ConfigMap, format: 'yaml' | 'json', escapeForOutput: Escaper): string {
  const escapeLine = (line: string) => escapeNoncharacters(escapeForOutput(line));
  const text = format === 'json' ? `${printJson(tree, '')}\n` : printYaml(tree, escapeLine);
  return text.split('\n').map(escapeLine).join('\n');
}

/** Any other value, such as the commit `4512e34` of a YAML file, is left to the reader of the file. */
function keepKnownTypes(value: ConfigNode, source: StoredValue | undefined): ConfigNode {
  if (source?.node.isBlank && source.text === undefined) return NO_VALUE;
  return source?.node.isStrict ? spellOutTypes(value) : value;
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
function printJson(node: ConfigNode, indent: string): string {
  if (node instanceof Literal) return node.text;
  if (node === null || typeof node === 'string') return JSON.stringify(node);
  const [open, close] = Array.isArray(node) ? '[]' : '{}';
  const lines = [...node.entries()].map(([name, child]) => {
    const label = typeof name === 'string' ? `${JSON.stringify(name)}: ` : '';
    return indent + INDENT + label + printJson(child, indent + INDENT);
  });
  return lines.length === 0 ? `${open}${close}` : `${open}\n${lines.join(',\n')}\n${indent}${close}`;
}

function printYaml(tree: ConfigMap, escapeLine: Escaper): string {
  // Helm and other readers of YAML 1.1 need quotes around `no`, `0777` and `12:30`.
  const document = new YamlDocument(tree, {
    compat: 'yaml-1.1',
    customTags: tags => [LITERAL_TAG, ...tags],
    aliasDuplicateObjects: false,
  });
  visit(document, {
    Scalar(position, node) {
      if (typeof node.value !== 'string') return;
      const lines = node.value.split('\n');
      const needsEscapes =
        lines.some(line => escapeLine(line) !== line) || (position === 'key' && lines.length > 1);
      if (needsEscapes || FRAGILE_SPACE.test(node.value) || YAML_1_1_INDICATOR.test(node.value))
        node.type = Scalar.QUOTE_DOUBLE;
    },
  });
  // A name without a value is printed with a space after it. No string has a line that ends in one (`FRAGILE_SPACE`).
  return document.toString({ lineWidth: 0, doubleQuotedAsJSON: true }).replaceAll(': \n', ':\n');
}
