import type { ConfigMap } from '../../config/document/tree.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import {
  type ConfigDocument,
  hasInvisibleEdge,
  type ParseOptions,
  rejectDuplicate,
  rejectInvisibleSpace,
  rejectLine,
  spanFinderOf,
} from './tree.ts';

const SECTION = /^\s*\[([^\]]*)\]\s*(?:[#;].*)?$/;
const SETTING = /^([^=:]*)=(.*)$/;
/** A comment may follow the closing quote. */
const QUOTED_VALUE = /^(["'])((?:(?!\1).)*)\1\s*(?:[#;].*)?$/;

/** INI has no standard, so syntax that parsers interpret differently is rejected. */
export function parse(text: string, options?: ParseOptions): ConfigDocument[] {
  const root: ConfigMap = new Map();
  const spanAt = spanFinderOf(text);
  let section = '';
  let indent = Number.POSITIVE_INFINITY;
  for (const [index, content] of text.split('\n').entries()) {
    const line = index + 1;
    if (/^\s*(?:[#;]|$)/.test(content)) continue;
    const sectionName = SECTION.exec(content)?.[1]?.trim();
    if (sectionName !== undefined) {
      if (sectionName === '') rejectLine(line, 'has a section without a name; write a name');
      if (sectionName.length > LIMITS.key)
        rejectLine(line, `has a section name that exceeds the key limit of ${LIMITS.key} bytes`);
      section = `${sectionName}/`;
      indent = Number.POSITIVE_INFINITY;
      continue;
    }
    // Python's configparser treats a line that is indented more than the previous setting as a continuation.
    if (content.search(/\S/) > indent)
      rejectLine(
        line,
        'is indented, which continues the previous line in some parsers; write each value on one line',
      );
    indent = content.search(/\S/);
    // Trim afterwards: doing it in the regular expression would backtrack for minutes on thousands of spaces.
    const [name = '', raw = ''] = (SETTING.exec(content.trim()) ?? []).slice(1).map(part => part.trim());
    if (name === '') rejectLine(line, 'is not NAME = value; correct it, or comment it out with ;');
    if (hasInvisibleEdge(name)) rejectInvisibleSpace(line);
    if (root.has(section + name)) rejectDuplicate(line, section + name);
    const value = parseValue(raw, line);
    root.set(section + name, value);
    const length = value === raw ? raw.length : value.length + '""'.length;
    options?.onMember?.(root, section + name, line, spanAt(line, content.lastIndexOf(raw), length));
  }
  return [{ line: 1, root }];
}

function parseValue(raw: string, line: number): string {
  const [, quote, quoted] = QUOTED_VALUE.exec(raw) ?? [];
  if (quoted !== undefined) {
    if (quote === '"' && quoted.includes('\\\\'))
      rejectLine(line, 'has \\\\ in a value, which parsers read differently; put the value in single quotes');
    return quoted;
  }
  if (/^["']/.test(raw))
    rejectLine(line, 'has no closing quote at the end of its value; put the whole value in quotes');
  const [special] = /[#;]|\\$/.exec(raw) ?? [];
  if (special === '\\')
    rejectLine(line, 'ends with \\, which continues the line in some parsers; put the value in quotes');
  if (special !== undefined)
    rejectLine(
      line,
      `has a ${special} in a value, which starts a comment in some parsers; put the value in quotes`,
    );
  return raw;
}
