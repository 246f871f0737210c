import { type CommentNode, Properties, type PropertyNode } from 'properties-file/parser';
import type { ConfigMap } from '../../config/document/tree.ts';
import { additiveListOf, pathOfProperty, renderedNameOf } from '../../config/engine/properties.ts';
import { lineAt } from '../../src/text/json-fault.ts';
import { quoteIfNeeded } from '../program/output.ts';
import { isCondition } from './spring-conditions.ts';
import {
  type ConfigDocument,
  formatTruncatedList,
  hasInvisibleEdge,
  type ParseOptions,
  rejectDuplicate,
  rejectInvisibleSpace,
  rejectLine,
  spanFinderOf,
} from './tree.ts';

/** Spring Boot separates documents with this comment. */
const DOCUMENT_SEPARATOR = /^[#!]---\s*$/;
/** The drive of a Windows path, at the start of a value, of an option or of a list's item. */
const WINDOWS_DRIVE = /(?:^|[=;,]|file:\/*)[A-Za-z]:(?=\\)/;
/** An escaped colon means that a program wrote the line, so `\n` is a real escape and not a lost backslash. */
const ESCAPED_DRIVE_WITH_LOST_BACKSLASH = /^[A-Za-z]\\:\\[^\\ntrfu]/;

type Node = Properties['nodes'][number];

interface Section {
  readonly line: number;
  readonly root: ConfigMap;
  readonly nodes: Map<string, PropertyNode>;
}

export function parse(text: string, options: ParseOptions): ConfigDocument[] {
  const all = parseNodes(text);
  const sections: Section[] = [{ line: 1, root: new Map(), nodes: new Map() }];
  const respelled: PropertyNode[] = [];
  for (const node of all) {
    if (node.type === 'comment' && isSeparator(node))
      sections.push({ line: node.lineNumber, root: new Map(), nodes: new Map() });
    if (node.type !== 'property') continue;
    const { root, nodes } = sections.at(-1) as Section;
    const { key, escapedKey, value, escapedValue, startingLineNumber: line } = node;
    if (/^\[.*\]$/.test(`${key} ${value}`.trim()))
      rejectLine(line, 'is a section of an INI file; use --format ini');
    if (/^\.*$/.test(key)) rejectLine(line, 'has an empty name; write NAME=value');
    if (hasInvisibleEdge(escapedKey)) rejectInvisibleSpace(line);
    const name = pathOfProperty(key);
    if (root.has(name)) rejectDuplicate(line, key);
    if (renderedNameOf(key) !== key) respelled.push(node);
    if (losesBackslashes(escapedValue))
      rejectLine(line, 'has a Windows path that would lose its backslashes, as in Java; write \\\\ or /');
    root.set(name, value);
    nodes.set(name, node);
  }
  if (respelled.length > 0) options.warn(describeRespelled(respelled));
  const documents = sections.filter(section => section.root.size > 0);
  if (options.profiles !== undefined) checkSeparators(all, documents);
  const keepsSections = options.documents !== undefined || options.profiles !== undefined;
  const result = keepsSections ? documents : mergeIfIndependent(documents);
  const spanAt = spanFinderOf(text);
  for (const { root, nodes } of result)
    for (const [name, node] of nodes) {
      const { startingLineNumber: line, rawLines } = node;
      // A continuation may even be in the name, so the span of such a property is all of it.
      const column = rawLines.length > 1 ? 0 : valueColumnOf(node);
      options.onMember?.(root, name, line, spanAt(line, column, rawLines.join('\n').length - column));
    }
  return result;
}

function isSeparator({ rawLine }: CommentNode): boolean {
  return DOCUMENT_SEPARATOR.test(rawLine);
}

/**
 * Outside Spring the separator is an ordinary comment, so sections are merged unless they repeat a name or a list of
 * imports, or have conditions.
 */
function mergeIfIndependent(sections: Section[]): Section[] {
  const entries = sections.flatMap(({ root }) => [...root]);
  const root = new Map(entries);
  const lists = sections.flatMap(additiveListsIn);
  const hasRepetition = root.size < entries.length || new Set(lists).size < lists.length;
  if (hasRepetition || sections.some(hasCondition)) return sections;
  return [{ line: 1, root, nodes: new Map(sections.flatMap(({ nodes }) => [...nodes])) }];
}

function additiveListsIn({ nodes }: Section): string[] {
  return [...new Set([...nodes.values()].flatMap(({ key }) => additiveListOf(key) ?? []))];
}

function hasCondition({ nodes }: Section): boolean {
  return [...nodes.values()].some(({ key }) => isCondition({ name: key }));
}

/** Spring ignores a separator that is next to a comment, so a condition would cover more than the file suggests. */
function checkSeparators(nodes: readonly Node[], sections: readonly Section[]): void {
  const markOf = (node: Node | undefined): string | undefined =>
    node?.type === 'comment' && !isSeparator(node) ? node.delimiter : undefined;
  for (const [index, node] of nodes.entries()) {
    if (node.type !== 'comment' || !isSeparator(node)) continue;
    const { delimiter, lineNumber } = node;
    const position = sections.findIndex(({ line }) => line === lineNumber);
    if (position < 1 || !sections.slice(position - 1, position + 1).some(hasCondition)) continue;
    const next = nodes.find(({ type }, other) => other > index && type !== 'blank');
    if (markOf(nodes[index - 1]) === delimiter || markOf(next) !== undefined)
      rejectLine(
        lineNumber,
        `has ${delimiter}--- next to a comment, where Spring Boot does not start a document; move the comment below the condition`,
      );
  }
}

/** Java reads `C:\data` as `C:data`, and finds a tab in `C:\temp`. */
function losesBackslashes(escapedValue: string): boolean {
  const start = escapedValue.search(WINDOWS_DRIVE);
  if (start === -1) return ESCAPED_DRIVE_WITH_LOST_BACKSLASH.test(escapedValue);
  return /\\[^\s:=]/.test(escapedValue.slice(start).replace(/\\\\|\\u[\da-fA-F]{4}/g, ''));
}

function describeRespelled(nodes: readonly PropertyNode[]): string {
  const { key } = nodes[0] as PropertyNode;
  const example = `${quoteIfNeeded(key)} as ${quoteIfNeeded(renderedNameOf(key))}`;
  const lines = formatTruncatedList(nodes.map(({ startingLineNumber }) => `line ${startingLineNumber}`));
  return `render will spell a name differently (${lines}), such as ${example}, because a key stores dots as slashes; to keep a name, write it whole at the top level of a YAML file`;
}

function valueColumnOf(node: PropertyNode): number {
  const { leadingWhitespace, escapedKey, separatorLeading, separatorChar = '', separatorTrailing } = node;
  return (leadingWhitespace + escapedKey + separatorLeading + separatorChar + separatorTrailing).length;
}

function parseNodes(text: string): readonly Node[] {
  try {
    return new Properties(text).nodes;
  } catch (error) {
    // The parser's only error, an invalid \u escape, has no position, so locate it here.
    const escapes = text.matchAll(/^[ \t\f]*[#!].*|\\\\|(\\u(?![\da-fA-F]{4}))/gm);
    for (const { 1: malformed, index } of escapes)
      if (malformed !== undefined)
        rejectLine(lineAt(text, index), 'has \\u without four hex digits; write a backslash as \\\\');
    throw error;
  }
}
