/* What a JSON text takes once it is parsed, which can be 50 times its length. `JSON.parse` cannot be stopped halfway. */

/** The heap for a list or an object, and for a further item. */
const CONTAINER_BYTES = 56;
const ITEM_BYTES = 16;
/** A name with its slots in the hash table of a wide object. While that table doubles, both sizes exist. */
const NAME_BYTES = 128;
/** For a name such as "34", V8 allocates an array of that many elements. */
const SMALL_INDEX_BYTES = 290;
const SMALL_INDEX = /"(?:\d|\\u003\d){1,3}"\s*:/y;
/** A shorter text takes at most a few megabytes, and counts as nothing. */
const MIN_MEASURED_CHARACTERS = 65_536;

/** An estimate for the lists and objects. It leaves out the strings, which take little more than their text. */
export function parsedJsonBytes(text: string): number {
  if (text.length < MIN_MEASURED_CHARACTERS) return 0;
  let bytes = 0;
  scanJson(text, (character, at) => {
    if (character === '[' || character === '{') bytes += CONTAINER_BYTES;
    else if (character === ',') bytes += ITEM_BYTES;
    else if (character === ':') bytes += NAME_BYTES;
    else if (character === '"') {
      SMALL_INDEX.lastIndex = at;
      if (SMALL_INDEX.test(text)) bytes += SMALL_INDEX_BYTES;
    }
  });
  return bytes;
}

/** Visits each character outside strings, and the opening quote of each string. The text need not be valid. */
export function scanJson(text: string, visit: (character: string, at: number) => void): void {
  for (let at = 0; at < text.length; at += 1) {
    visit(text.charAt(at), at);
    if (text[at] === '"') at = closingQuoteOf(text, at);
  }
}

function closingQuoteOf(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at !== -1; at = text.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (text[at - backslashes - 1] === '\\') backslashes += 1;
    if (backslashes % 2 === 0) return at;
  }
  return text.length;
}
