import { parseDocuments, type SettingFormat } from '../../formats/settings.ts';
import { encodeLike, formatOf, type SourceFile } from '../../manifest/source-file.ts';

/** The text of a file, for edits that must stay within one of its documents. Documents are counted from 0. */
export class DocumentTexts {
  readonly #source: SourceFile;
  /** The first line of each document. */
  readonly #starts: readonly number[];
  readonly #texts: string[];

  static async of(source: SourceFile): Promise<DocumentTexts> {
    const { path, text, profiles } = source;
    // Only a file with profiles can have several documents. Asking for some by number keeps them apart.
    const documents =
      profiles === undefined
        ? []
        : await parseDocuments(text, formatOf(path) as SettingFormat, { documents: [], warn() {} });
    return new DocumentTexts(source, [1, ...documents.slice(1).map(({ line }) => line)]);
  }

  private constructor(source: SourceFile, starts: readonly number[]) {
    const lines = linesOf(source.text);
    const ends = [...starts.slice(1), lines.length + 1];
    this.#source = source;
    this.#starts = starts;
    this.#texts = starts.map((start, index) => lines.slice(start - 1, (ends[index] as number) - 1).join(''));
  }

  documentAt(line: number): number {
    return this.#starts.findLastIndex(start => start <= line);
  }

  /** Returns whether the document had the old text. */
  replaceAll(document: number, old: string, text: string): boolean {
    const before = this.#texts[document] as string;
    this.#texts[document] = before.replaceAll(old, text);
    return before.includes(old);
  }

  /** What looked like a token before the edits, except on lines that are comments. */
  *tokensBefore(): Generator<{ readonly document: number; readonly line: number; readonly token: string }> {
    for (const [index, text] of linesOf(this.#source.text).entries())
      for (const [token] of /^\s*(?:[#!;]|\/\/)/.test(text) ? [] : text.matchAll(/encrypted:[\w:+/=]+/g))
        yield { document: this.documentAt(index + 1), line: index + 1, token };
  }

  toBytes(): Buffer {
    return encodeLike(this.#source, this.#texts.join(''));
  }
}

/** Each with its line break. */
function linesOf(text: string): string[] {
  return text.split(/(?<=\n|\r(?!\n))/);
}
