/** Finds the source line of a position in the page's bundles. */

export interface SourceLine {
  /** The path in the repository. */
  readonly file: string;
  readonly line: number;
}

/** A column of a compiled line, and the source from which the code at that column comes. */
interface Mapping extends SourceLine {
  readonly column: number;
}

const BASE64_DIGITS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/';

export class SourceMap {
  readonly #mappingsByLine: Mapping[][] = [];

  /** Takes the text of a `.map` file. Each number in its `mappings` is relative to the previous one of its kind. */
  constructor(text: string) {
    const { sources, mappings } = JSON.parse(text) as { sources: string[]; mappings: string };
    const files = sources.map(source => source.replace(/^(\.\.\/)+/, ''));
    let [fileIndex, line] = [0, 1];
    for (const segments of mappings.split(';')) {
      let column = 0;
      const decoded = segments.split(',').map(segment => {
        const [columnDelta = 0, fileDelta = 0, lineDelta = 0] = decodeVlq(segment);
        column += columnDelta;
        fileIndex += fileDelta;
        line += lineDelta;
        return { column, file: files[fileIndex] ?? '', line };
      });
      this.#mappingsByLine.push(decoded);
    }
  }

  /** The last mapping at or before a position, which counts from 1 as in a stack trace. */
  sourceOf(line: number, column: number): SourceLine | undefined {
    return this.#mappingsByLine[line - 1]?.findLast(mapping => mapping.column < column);
  }
}

/** Decodes a Base64 VLQ segment of a source map: least significant digit first, with the sign in the lowest bit. */
function decodeVlq(segment: string): number[] {
  const numbers: number[] = [];
  let value = 0;
  let shift = 0;
  for (const digit of segment) {
    const bits = BASE64_DIGITS.indexOf(digit);
    value += (bits & 31) << shift;
    shift += 5;
    if (bits & 32) continue;
    numbers.push(value & 1 ? -(value >> 1) : value >> 1);
    value = 0;
    shift = 0;
  }
  return numbers;
}
