import { parseDocuments, type SettingFormat } from '../../formats/settings.ts';
import { encodeLike, formatOf, type SourceFile } from '../../manifest/source-file.ts';

const TOKEN = /encrypted:[\da-f]{8}:[\da-f]{4}:[A-Za-z\d+/]+=*/g;

/** The words in a text that have the form of a token. */
export function tokensIn(text: string): string[] {
  return text.match(TOKEN) ?? [];
}

/** The text of a file, for edits that must stay within one of its documents. Documents are counted from 0. */
export class DocumentTexts {
  readonly #source: SourceFile;
  /** The first line of each document. */
  readonly #starts: readonly number[];
  readonly #texts: readonly string[];
  /** For each document, maps each token to its replacement. */
  readonly #tokens: readonly Map<string, string>[];

  static async of(source: SourceFile): Promise<DocumentTexts> {
    const { path, text, profiles } = source;
    // Only a file with profiles can have several documents. The option `documents` stops the parser from merging them.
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
    this.#tokens = this.#texts.map(text => new Map(tokensIn(text).map(token => [token, token])));
  }

  documentAt(line: number): number {
    return this.#starts.findLastIndex(start => start <= line);
  }

  /** Returns whether the document has the old token. */
  replaceAll(document: number, old: string, token: string): boolean {
    const tokens = this.#tokens[document];
    if (!tokens?.has(old)) return false;
    tokens.set(old, token);
    return true;
  }

  /** What looked like a token before the edits, except on lines that are comments. */
  *tokensBefore(): Generator<{ readonly document: number; readonly line: number; readonly token: string }> {
    for (const [index, text] of linesOf(this.#source.text).entries())
      for (const token of /^\s*(?:[#!;]|\/\/)/.test(text) ? [] : tokensIn(text))
        yield { document: this.documentAt(index + 1), line: index + 1, token };
  }

  toBytes(): Buffer {
    const texts = this.#texts.map((text, index) =>
      text.replace(TOKEN, old => this.#tokens[index]?.get(old) ?? old),
    );
    return encodeLike(this.#source, texts.join(''));
  }
}

/** Each with its line break. */
function linesOf(text: string): string[] {
  return text.split(/(?<=\n|\r(?!\n))/);
}
