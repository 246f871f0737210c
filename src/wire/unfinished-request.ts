import { failure } from './errors.ts';

export const PART_OF_REQUEST = failure(
  'BAD_JSON',
  'this line continues the malformed one above, and was not executed: a request takes one line; join the lines with jq -c, or pipe a transaction to raftline txn -',
);

/**
 * Recognises the inner lines of indented JSON. One of them can be a valid request, such as the `remove` in a branch of
 * a transaction, which would run without its condition.
 */
export class UnfinishedRequest {
  /** The indentation of the line that started the request, until a line follows that is not indented deeper. */
  #indentation: number | undefined;

  /** Takes the next line that is not blank, and returns false if it is part of the request. */
  admit(line: string): boolean {
    if (this.#indentation !== undefined && indentationOf(line) > this.#indentation) return false;
    this.#indentation = undefined;
    return true;
  }

  /** Takes an admitted line that has turned out to be malformed. */
  noteMalformed(line: string): void {
    if (/[{[,]/.test(line.trimEnd().slice(-1))) this.#indentation = indentationOf(line);
  }
}

function indentationOf(line: string): number {
  return line.search(/[^ \t]|$/);
}
