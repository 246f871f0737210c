import { structuredPatch } from 'diff';
import { applyEdits, format } from 'jsonc-parser';
import { parseJson } from '../../src/wire/json.ts';

/** Adjacent lines of a diff. Each begins with `-` (removed), `+` (added) or a space (unchanged). */
export interface Hunk {
  /** Such as `@@ -1,3 +1,4 @@`. */
  readonly header: string;
  readonly lines: readonly string[];
}

const CONTEXT_LINES = 3;
/** The search for the shortest diff takes quadratic time. Beyond this many edits, all lines count as replaced. */
const MAX_EDITS = 2_000;
/** A JSON value longer than this is compared field by field, even if it is a single line. */
const MAX_INLINE_LENGTH = 60;
/** Longer JSON is not pretty-printed, which takes quadratic time and, for deep nesting, quadratic space. */
const MAX_INDENTED_LENGTH = 20_000;

/** Whether two values are too long to be compared at a glance. */
export function needsLineDiff(before: string, after: string): boolean {
  return [before, after].some(value => value.includes('\n') || value.length > MAX_INLINE_LENGTH);
}

/** Compares two values line by line, in the unified format. JSON on one line is indented first. */
export function diffLines(before: string, after: string): Hunk[] {
  const [oldText, newText] = comparableTexts(before, after);
  const options = { context: CONTEXT_LINES, maxEditLength: MAX_EDITS };
  const hunks = structuredPatch('', '', oldText, newText, '', '', options)?.hunks;
  return (hunks ?? [replacement(oldText, newText)]).map(
    ({ oldStart, oldLines, newStart, newLines, lines }) => ({
      header: `@@ -${oldStart},${oldLines} +${newStart},${newLines} @@`,
      lines,
    }),
  );
}

function comparableTexts(before: string, after: string): [string, string] {
  const [oldJson, newJson] = [indentedJson(before), indentedJson(after)];
  // Values that differ only in spacing must not look equal.
  const [oldText, newText] =
    oldJson !== undefined && newJson !== undefined && oldJson !== newJson
      ? [oldJson, newJson]
      : [before, after];
  // The diff should mention a missing final newline only if the other value has one.
  const lacksNewline = [oldText, newText].every(text => !text.endsWith('\n'));
  const terminate = (text: string) => (lacksNewline && text !== '' ? `${text}\n` : text);
  return [terminate(oldText), terminate(newText)];
}

/** Pretty-prints one line of JSON; undefined for other text. `JSON.stringify` would reformat numbers and strings. */
function indentedJson(value: string): string | undefined {
  if (!/^[[{][^\n]*$/.test(value) || value.length > MAX_INDENTED_LENGTH) return undefined;
  if (parseJson(value) === undefined) return undefined;
  return applyEdits(value, format(value, undefined, { insertSpaces: true, tabSize: 2, eol: '\n' }));
}

function replacement(oldText: string, newText: string) {
  const linesOf = (sign: string, text: string) =>
    text === ''
      ? []
      : text
          .replace(/\n$/, '')
          .split('\n')
          .map(line => sign + line);
  const [removed, added] = [linesOf('-', oldText), linesOf('+', newText)];
  return {
    oldStart: 1,
    oldLines: removed.length,
    newStart: 1,
    newLines: added.length,
    lines: [...removed, ...added],
  };
}
