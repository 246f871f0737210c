/**
 * Code excerpts in a handwritten page. A comment names the first and the last line, each by some of its text:
 *
 *     <!-- excerpt: election.ts from "const canVote" to "const granted" -->
 *
 * The code block below the comment is generated. If the last line opens a block, or is inside one that the excerpt has
 * opened, the excerpt continues to the end of that block.
 */
import { extname } from 'node:path';
import { codeBlock } from './markdown.ts';

const EXCERPT = /^(<!-- excerpt:.*)(?:\n```\w*\n[\s\S]*?^```$)?/gm;
const COMMENT = /^<!-- excerpt: (\S+) from "(.+?)" to "(.+)" -->$/;

/** Returns the page with all its excerpts up to date. `readSource` gets each path as the page spells it. */
export function withExcerpts(page: string, readSource: (file: string) => string): string {
  return page.replace(EXCERPT, (_, comment: string) => {
    const [, file, from = '', to = ''] = COMMENT.exec(comment) ?? [];
    if (file === undefined) throw new Error(`${comment} must have the form FILE from "TEXT" to "TEXT"`);
    const lines = readSource(file).split('\n');
    const starts = lines.flatMap((line, index) => (line.includes(from) ? [index] : []));
    if (starts.length !== 1)
      throw new Error(`an excerpt must start at one line of ${file}, but ${starts.length} contain "${from}"`);
    const rest = lines.slice(starts[0]);
    const last = rest.findIndex(line => line.includes(to));
    if (last === -1)
      throw new Error(`an excerpt ends at "${to}", which ${file} does not have after "${from}"`);
    return `${comment}\n${codeBlock(takeBlocks(rest, last), extname(file).slice(1))}`;
  });
}

/** The lines up to `last` and to the end of its block, without the indentation of the first. */
function takeBlocks(lines: readonly string[], last: number): string {
  const indent = lines[0]?.search(/\S/) ?? 0;
  const taken: string[] = [];
  let depth = 0;
  for (const line of lines) {
    taken.push(line.replace(new RegExp(`^ {0,${indent}}`), ''));
    depth += Number(line.endsWith('{')) - Number(line.trimStart().startsWith('}'));
    if (taken.length > last && depth <= 0) break;
  }
  return taken.join('\n');
}
