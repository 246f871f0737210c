import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { listPages, readPage, root } from './pages.ts';

const stripCodeBlocks = (markdown: string): string => markdown.replace(/^ *```.*\n[\s\S]*?^ *```$/gm, '');

/** The anchors that GitHub generates for the headings of a page. Repeated headings get a numeric suffix. */
function anchorsOf(markdown: string): string[] {
  const anchors: string[] = [];
  for (const [, heading = ''] of stripCodeBlocks(markdown).matchAll(/^#{1,6} +(.*)$/gm)) {
    const slug = heading
      .replace(/\]\([^)]*\)/g, '')
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-');
    let anchor = slug;
    for (let suffix = 1; anchors.includes(anchor); suffix += 1) anchor = `${slug}-${suffix}`;
    anchors.push(anchor);
  }
  return anchors;
}

/** The links of a page into the repository. `../../deployments/` is a page of GitHub, not a file. */
function linksOf(page: string): { page: string; file: string; anchor: string | undefined }[] {
  const matches = stripCodeBlocks(readPage(page)).matchAll(
    /\]\((?!https?:|\.\.\/\.\.\/deployments\/)([^)#\s]*)(?:#([^)\s]*))?/g,
  );
  return [...matches].map(([, path, anchor]) => ({
    page,
    file: path ? join(dirname(page), path) : page,
    anchor,
  }));
}

describe('links in the documentation', () => {
  const links = listPages().flatMap(linksOf);

  it('every link points to an existing file', () => {
    const brokenLinks = links.filter(({ file }) => !existsSync(join(root, file)));
    expect(brokenLinks.map(({ page, file }) => `${page}: ${file}`).join('\n')).to.equal('');
  });

  it('every anchor matches a heading of the linked page', () => {
    const anchored = links.filter(({ anchor }) => anchor !== undefined);
    const brokenAnchors = anchored.filter(({ file, anchor = '' }) => {
      // A link to a directory shows its README.
      const target = file.endsWith('.md') ? file : join(file, 'README.md');
      return !existsSync(join(root, target)) || !anchorsOf(readPage(target)).includes(anchor);
    });
    expect(anchored).not.to.deep.equal([]);
    expect(brokenAnchors.map(({ page, file, anchor }) => `${page}: ${file}#${anchor}`).join('\n')).to.equal(
      '',
    );
  });

  it('anchors ignore punctuation and code blocks, and number repeated headings', () => {
    const page = '# Mutual TLS (mTLS)\n```\n# a comment\n```\n## `serve` in 0.1.0\n## Flags\n### Flags\n';
    expect(anchorsOf(page)).to.deep.equal(['mutual-tls-mtls', 'serve-in-010', 'flags', 'flags-1']);
  });
});
