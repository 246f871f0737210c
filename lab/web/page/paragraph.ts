import { piecesOf } from '../glossary.ts';
import { html } from './dom.ts';

let explained = 0;

/** A paragraph in which the words of Raft are explained when somebody points at them or reaches them with Tab. */
export function paragraph(text: string, attributes: { readonly class?: string } = {}): HTMLParagraphElement {
  const pieces = piecesOf(text).map(({ text: piece, entry }) => {
    if (entry === undefined) return piece;
    explained += 1;
    const id = `word-${explained}`;
    const tip = html('span', { id, role: 'tooltip' }, entry);
    return html('span', { class: 'word' }, html('dfn', { tabindex: 0, 'aria-describedby': id }, piece), tip);
  });
  return html('p', attributes, ...pieces);
}
