import { readFileSync } from 'node:fs';

/** The two pages that specify the line protocol. The examples of the second continue those of the first. */
export const PROTOCOL_PAGES: readonly URL[] = ['PROTOCOL.md', 'docs/reference/protocol.md'].map(
  page => new URL(`../../${page}`, import.meta.url),
);

export function readProtocolPages(): string {
  return PROTOCOL_PAGES.map(page => readFileSync(page, 'utf8')).join('\n');
}

/** The lines of the examples on a page, in order. Lines with `> ` are requests, and the others are replies. */
export function protocolExamples(file: string | URL): string[] {
  const blocks = readFileSync(file, 'utf8').matchAll(/^```\n(> .*?)^```$/gms);
  return [...blocks].flatMap(([, block = '']) => block.trimEnd().split('\n'));
}
