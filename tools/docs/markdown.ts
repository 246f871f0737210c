/** Markdown formatting. A page is a list of blocks, which the caller joins with blank lines. */
import { posix } from 'node:path';

export const code = (text: string): string => `\`${text}\``;

export const codeBlock = (text: string, language = ''): string => `\`\`\`${language}\n${text}\n\`\`\``;

export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const formatRow = (cells: readonly string[]) =>
    `| ${cells.map(cell => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  return [formatRow(header), `|${'---|'.repeat(header.length)}`, ...rows.map(formatRow)].join('\n');
}

/** Escapes plain text, such as a help message, so that Markdown shows it literally. */
export const escapeText = (text: string): string => text.replace(/[\\*<[]|(?<!\w)_|_(?!\w)/g, '\\$&');

/** Converts a path from the repository's root into a link target for the generated pages. */
const fromReference = (path: string): string => posix.relative('docs/reference', path);

/** Converts a sentence of help text. An option becomes code, and the path of a page becomes a link. */
export function helpText(text: string): string {
  return escapeText(text)
    .replace(/(?<![\w-])--[a-z][\w…-]*/g, code)
    .replace(/docs\/[\w/-]+\.md/g, path => `[${posix.basename(path)}](${fromReference(path)})`);
}

/** Converts help text to blocks: runs of indented lines are examples, and the rest is prose. */
export function helpBlocks(text: string): string[] {
  const runs = text.match(/^ .*(?:\n .*)*|^\S.*(?:\n\S.*)*/gm) ?? [];
  return runs.map(run =>
    run.startsWith(' ') ? codeBlock(run.replace(/^ {2}/gm, '')) : helpText(run.replaceAll('\n', ' ')),
  );
}

/**
 * The text under each `###` heading of a Markdown file in `directory`, by heading. Relative links are adjusted, so that
 * they work both in that file and in the generated pages.
 */
export function sectionsOf(markdown: string, directory: string): Map<string, string> {
  const adjusted = markdown.replace(/(?<=\]\()\.[^)]*/g, path => fromReference(posix.join(directory, path)));
  const [, ...sections] = adjusted.split(/^### /m);
  return new Map(
    sections.map(section => {
      const [heading = '', ...lines] = section.split('\n');
      return [heading, lines.join('\n').trim()];
    }),
  );
}
