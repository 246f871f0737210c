import { splitAtGlossaryTerms } from '../glossary.ts';
import { html } from './dom.ts';

let tooltipCount = 0;

/** A paragraph whose Raft terms show a definition on hover or focus. */
export function paragraph(text: string, attributes: { readonly class?: string } = {}): HTMLParagraphElement {
  const segments = splitAtGlossaryTerms(text).map(({ text: segment, entry }) => {
    if (entry === undefined) return segment;
    tooltipCount += 1;
    const id = `word-${tooltipCount}`;
    const tip = html('span', { id, role: 'tooltip' }, entry);
    const term = html('dfn', { tabindex: 0, 'aria-describedby': id }, segment);
    return html('span', { class: 'word' }, term, tip);
  });
  return html('p', attributes, ...segments);
}
