import { expect } from 'chai';
import { FIRST_TOUR } from '../../../lab/web/first-tour.ts';
import { GLOSSARY, splitAtGlossaryTerms } from '../../../lab/web/glossary.ts';

describe('glossary annotations for Raft terms', () => {
  it('each term is explained once, in any of its forms', () => {
    const found = (text: string) =>
      splitAtGlossaryTerms(text).flatMap(({ text: word, entry }) => (entry ? [word] : []));
    expect(found('A majority commits it. Majorities have committed.')).to.deep.equal(['majority', 'commits']);
    expect(found('It determines votes, and a quorum votes in terms.')).to.deep.equal([
      'votes',
      'quorum',
      'terms',
    ]);
  });

  it('adding glossary annotations does not change the words of a text', () => {
    for (const text of ['Term 2', 'No word of it.', 'A vote', ''])
      expect(
        splitAtGlossaryTerms(text)
          .map(chunk => chunk.text)
          .join(''),
      ).to.equal(text);
  });

  it('every explained term appears in the first tour', () => {
    const texts = FIRST_TOUR.flatMap(({ intro, steps }) => [
      intro,
      ...steps.flatMap(({ text, outcome }) => [text, outcome]),
    ]);
    const entries = new Set(splitAtGlossaryTerms(texts.join(' ')).flatMap(({ entry }) => entry ?? []));
    expect(entries).to.deep.equal(new Set(Object.values(GLOSSARY)));
  });
});
