/** The Raft terms that the page's texts may use. The first tour explains each term where it first appears. */
export const GLOSSARY: Readonly<Record<string, string>> = {
  term: 'Term: the time from one election to the next. Terms are numbered, and a term has at most one leader.',
  vote: 'Vote: each computer has one in each term. It gives its vote to the first that asks and has all committed changes.',
  majority: 'Majority: more than half, so three of five. Any two majorities have a computer in common.',
  quorum: 'Quorum: as many computers as a decision needs. In Raft this is a majority.',
  commit: 'Committed: a majority has the change on disk. It can no longer be lost.',
};

/** A segment of a text, with its definition if it is a glossary term. */
interface TextSegment {
  readonly text: string;
  readonly entry?: string;
}

const TERM_PATTERN = /\b(term|vote|majorit|quorum|commit)(?:s|d|y|ies|ted)?\b/gi;

/** Splits a text at glossary terms. Only the first occurrence of each term is marked. */
export function splitAtGlossaryTerms(text: string): readonly TextSegment[] {
  const segments: TextSegment[] = [];
  const seenTerms = new Set<string>();
  let end = 0;
  for (const match of text.matchAll(TERM_PATTERN)) {
    const [word, stem = ''] = match;
    const name = stem.toLowerCase() === 'majorit' ? 'majority' : stem.toLowerCase();
    const entry = GLOSSARY[name];
    if (entry === undefined || seenTerms.has(name)) continue;
    seenTerms.add(name);
    if (match.index > end) segments.push({ text: text.slice(end, match.index) });
    segments.push({ text: word, entry });
    end = match.index + word.length;
  }
  if (end < text.length) segments.push({ text: text.slice(end) });
  return segments;
}
