import { hash } from 'node:crypto';
import { mayHoldCiphertext } from '../../config/engine/secrets.ts';
import { decodeBinaryValue } from '../../src/wire/binary-value.ts';
import { truncateText } from '../../src/wire/text.ts';
import { diffLines } from '../review/line-diff.ts';
import type { Diff, DiffLine } from './api.ts';

/** A change of a value. null means that the key does not exist. */
export interface ValueChange {
  readonly before: string | null;
  readonly after: string | null;
}

const MAX_PREVIEW_CHARS = 200;
const MAX_DIFF_LINES = 5_000;
/** In a list of changes, a change with more characters than this is sent without its diff. */
const MAX_LISTED_CHANGE_CHARS = 8_000;
/** The budget for the values of one list. A change that exceeds what is left is also sent without its diff. */
const MAX_LIST_CHARS = 200_000;
const LINE_TYPES: Readonly<Record<string, DiffLine['type']>> = {
  '+': 'added',
  '-': 'removed',
  ' ': 'context',
};

export function diffOf(change: ValueChange, isMasked: boolean): Diff {
  if (isMasked)
    return {
      state: 'masked',
      ...(mayHoldCiphertext(change.after ?? change.before) && { isEncrypted: true }),
    };
  const lines = linesOf(change);
  const omittedLines = Math.max(0, lines.length - MAX_DIFF_LINES);
  return { state: 'shown', lines: lines.slice(0, MAX_DIFF_LINES), omittedLines };
}

/** Returns a `diffOf` for the changes of one list, which bounds the size of the reply. */
export function listedDiffs(): typeof diffOf {
  let remainingChars = MAX_LIST_CHARS;
  return (change, isMasked) => {
    if (isMasked) return diffOf(change, true);
    const chars = (change.before?.length ?? 0) + (change.after?.length ?? 0);
    if (chars > Math.min(MAX_LISTED_CHANGE_CHARS, remainingChars)) return { state: 'deferred' };
    remainingChars -= chars;
    return diffOf(change, false);
  };
}

/** Returns text unchanged, and describes binary data by its size and hash, so that a diff shows any change. */
function displayValue(value: string): string {
  const bytes = decodeBinaryValue(value);
  if (typeof bytes === 'string') return value;
  const digest = hash('sha256', bytes).slice(0, 12);
  return `(binary data, ${bytes.length} bytes, SHA-256 ${digest}…)`;
}

/** The start of a value, on one line. */
export function previewOf(value: string): string {
  return truncateText(displayValue(value), MAX_PREVIEW_CHARS).replace(/\r?\n\s*/g, ' ');
}

function linesOf({ before, after }: ValueChange): DiffLine[] {
  if (before === after) return [];
  // As a line diff, a missing key and an empty value would look equal.
  if (!before && !after) return [{ type: before === null ? 'added' : 'removed', text: '' }];
  return diffLines(displayValue(before ?? ''), displayValue(after ?? '')).flatMap(({ header, lines }) => [
    ...(/^@@ -[01],/.test(header) ? [] : [{ type: 'gap', text: header } as const]),
    ...lines.map(line => ({ type: LINE_TYPES[line.charAt(0)] ?? 'gap', text: line.slice(1) })),
  ]);
}
