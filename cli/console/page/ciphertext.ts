/* An edited ciphertext is unreadable, or is taken for a new password and encrypted again. So it can only be replaced. */
import { EditorState } from '@codemirror/state';

const ARMOUR = '-----BEGIN AGE ENCRYPTED FILE-----[^"]*?-----END AGE ENCRYPTED FILE-----';
const WHOLE_VALUE = new RegExp(`^\\s*${ARMOUR}\\s*$`);
const JSON_STRING = new RegExp(`(?<=")${ARMOUR}(?:\\\\[rn])*(?=")`, 'g');

export function isCiphertext(text: string): boolean {
  return WHOLE_VALUE.test(text);
}

function ciphertextRangesOf(text: string): (readonly [start: number, end: number])[] {
  if (isCiphertext(text)) return [[0, text.length]];
  return [...text.matchAll(JSON_STRING)].map(({ index, 0: { length } }) => [index, index + length]);
}

/** An editor extension that drops each change which touches a ciphertext without replacing all of it. */
export const protectCiphertext = EditorState.changeFilter.of(({ changes, startState }) => {
  if (changes.empty) return true;
  const ranges = ciphertextRangesOf(startState.doc.toString());
  let isHarmless = true;
  changes.iterChangedRanges((from, to) => {
    isHarmless &&= ranges.every(([start, end]) => to < start || from > end || (from <= start && to >= end));
  });
  return isHarmless;
});
