/** Markdown formatting. A page is a list of blocks, which the caller joins with blank lines. */

export const code = (text: string): string => `\`${text}\``;

export const codeBlock = (text: string, language = ''): string => `\`\`\`${language}\n${text}\n\`\`\``;

export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const formatRow = (cells: readonly string[]) =>
    `| ${cells.map(cell => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  return [formatRow(header), `|${'---|'.repeat(header.length)}`, ...rows.map(formatRow)].join('\n');
}

/** Escapes plain text, such as a help message, so that Markdown shows it literally. */
export const escapeText = (text: string): string => text.replace(/[\\*<[]|(?<!\w)_|_(?!\w)/g, '\\$&');

/** Help names a reference page by its path in the package. The generated pages lie beside it. */
const linkPages = (text: string): string => text.replace(/docs\/reference\/([\w-]+\.md)/g, '[$1]($1)');

/** Converts help text to blocks: runs of indented lines are examples, and the rest is prose. */
export function helpBlocks(text: string): string[] {
  const runs = text.match(/^ .*(?:\n .*)*|^\S.*(?:\n\S.*)*/gm) ?? [];
  return runs.map(run =>
    run.startsWith(' ')
      ? codeBlock(run.replace(/^ {2}/gm, ''))
      : linkPages(escapeText(run.replaceAll('\n', ' '))),
  );
}
