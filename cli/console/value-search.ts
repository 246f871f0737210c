import type { Client } from '../../client/client.ts';
import { isOutline } from '../../config/engine/read.ts';
import { mayHoldCiphertext } from '../../config/engine/secrets.ts';
import { isDataUrl } from '../../src/wire/binary-value.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { pagesOf } from '../program/command-context.ts';
import type { Excerpt, Match, SearchResult, Skipped } from './api.ts';
import { readMasking } from './masks.ts';

const MAX_MATCHES = 200;
const KEYS_PER_PAGE = 1_000;
const MAX_QUERY_CHARS = 1_000;
/** A narrow window shows only the start of an excerpt, so the match comes early. */
const CHARS_BEFORE_MATCH = 24;
const CHARS_AFTER_MATCH = 120;

/** Looks for a text in one value after the other, ignoring case. */
export class ValueSearch {
  readonly skipped = { maskedValues: 0, encryptedValues: 0, binaryValues: 0 } satisfies Skipped;
  /** Lowercasing would change the length of some texts, and so the position of the match. */
  readonly pattern: RegExp;

  constructor(text: string) {
    if (text === '' || text.length > MAX_QUERY_CHARS)
      rejectRequest('BAD_REQUEST', `the text to search for must have 1 to ${MAX_QUERY_CHARS} characters`);
    this.pattern = new RegExp(RegExp.escape(text), 'iu');
  }

  /**
   * A masked value is never compared, since even a count of matches would let it be guessed one character at a time.
   */
  findIn(value: string, isMasked: boolean): Excerpt | undefined {
    if (isMasked) this.skipped[mayHoldCiphertext(value) ? 'encryptedValues' : 'maskedValues'] += 1;
    else if (isDataUrl(value)) this.skipped.binaryValues += 1;
    else {
      const found = this.pattern.exec(value);
      if (found !== null) return excerptOf(value, found);
    }
    return undefined;
  }
}

/** Finds the stored keys of a prefix whose values contain a text. */
export async function searchValues(client: Client, prefix: string, text: string): Promise<SearchResult> {
  const search = new ValueSearch(text);
  const matches: Match[] = [];
  const fields = { prefix, values: true, limit: KEYS_PER_PAGE };
  for await (const { entries = [] } of pagesOf({ client }, 'list', 'after', fields)) {
    const isMasked = await readMasking(client, [prefix]);
    for (const { key, value, lease } of entries) {
      const found = isOutline(key, value) ? undefined : search.findIn(value ?? '', isMasked(key, value));
      if (found === undefined) continue;
      if (matches.length === MAX_MATCHES) return { matches, hasMore: true, ...search.skipped };
      matches.push({ key, isLeased: lease !== undefined, ...found });
    }
  }
  return { matches, hasMore: false, ...search.skipped };
}

function excerptOf(value: string, { index, 0: text }: RegExpExecArray): Excerpt {
  const matchEnd = index + text.length;
  const [start, end] = [Math.max(0, index - CHARS_BEFORE_MATCH), matchEnd + CHARS_AFTER_MATCH];
  // A cut may split a surrogate pair.
  const oneLine = (part: string) => part.replace(/^\p{Cs}|\p{Cs}$/gu, '').replace(/\r?\n\s*/g, ' ');
  return {
    before: (start > 0 ? '…' : '') + oneLine(value.slice(start, index)),
    text,
    after: oneLine(value.slice(matchEnd, end)) + (end < value.length ? '…' : ''),
  };
}
