/* JSON as an argument at a prompt: `set /c {"host": "db"}`. `splitWords` alone would split it, and remove its quotes. */
import { parseJson } from '../../src/wire/json.ts';

/** A command's name, after the node that the lab may name. A raw request has none. */
const COMMAND = /^\s*(?:@\S*\s+)?[^\s{@]\S*/;
/** The next word as `splitWords` delimits it, unless a comment begins. */
const WORD = /^(\s+)(?!#)((?:[^\s'"]+|'[^']*'|"(?:[^"\\]|\\.)*")+)/;
const STRING_OR_BRACKET = /"(?:[^"\\]|\\.)*"|[[\]{}]/g;

export interface PromptLine {
  /** The line for `splitWords`. */
  readonly line: string;
  /** Set if an argument that looks like JSON loses its quotes. It never cites the argument, which may be secret. */
  readonly warning: string | undefined;
}

/** Quotes each JSON object or array that a person has typed. A script's line stays as it is, since it may rely on that. */
export function protectJson(text: string, { isTyped }: { readonly isTyped: boolean }): PromptLine {
  let line = COMMAND.exec(text)?.[0];
  if (line === undefined) return { line: text, warning: undefined };
  let rest = text.slice(line.length);
  let warning: string | undefined;
  // Unprotected JSON with spaces spans several words, and its first quote may be in any of them.
  let openBrackets = 0;
  for (let match = WORD.exec(rest); match !== null; match = WORD.exec(rest)) {
    const [, space = '', word = ''] = match;
    const json = isTyped ? leadingJson(rest.slice(space.length)) : undefined;
    if (json === undefined && (openBrackets > 0 || /^[[{]/.test(word))) {
      openBrackets += word.split(/[[{]/).length - word.split(/[\]}]/).length;
      const subject = isTyped ? 'an argument that is not valid JSON' : 'JSON in piped input';
      if (/['"]/.test(word))
        warning = `warning: ${subject} loses its quotes; to keep them, enclose it in '…'`;
    }
    line += space + (json === undefined ? word : `'${json.replaceAll("'", `'"'"'`)}'`);
    rest = rest.slice(space.length + (json ?? word).length);
  }
  return { line: line + rest, warning };
}

/** The JSON object or array with which a text starts, if it is a whole argument. */
function leadingJson(text: string): string | undefined {
  if (!/^[[{]/.test(text)) return undefined;
  let depth = 0;
  for (const { 0: token, index } of text.matchAll(STRING_OR_BRACKET)) {
    if (token === '{' || token === '[') depth += 1;
    if (token === '}' || token === ']') depth -= 1;
    if (depth > 0) continue;
    const json = text.slice(0, index + 1);
    const endsArgument = !/\S/.test(text.charAt(json.length));
    return endsArgument && parseJson(json) !== undefined ? json : undefined;
  }
  return undefined;
}
