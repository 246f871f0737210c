import { failure } from './errors.ts';

export const PART_OF_REQUEST = failure(
  'BAD_JSON',
  'this line continues the malformed one above, and was not executed: a request takes one line; join the lines with jq -c, or pipe a transaction to raftline txn -',
);

/** JSON has no comments, and a node rejects them. Files for `nc` have them all the same, in any common syntax. */
const COMMENT_LINE = /^\s*(?:#|\/\/|--|;|\*(?!\/)|\*\/\s*$)/;
/** The group is a quoted string, in which nothing is a comment. The look-behind spares a URL. */
const STRING_OR_COMMENT = /("(?:[^"\\]|\\.)*"?|'[^']*'?)|(?<![\w:/])(?:\/\*.*?(?:\*\/|$)|(?:#|\/\/).*)/gs;
/** Nobody writes a longer line by hand, and searching a megabyte would block the node. */
const MAX_SEARCHED_CHARS = 16_384;

/**
 * Recognises the inner lines of indented JSON. One of them can be a valid request, such as the `remove` in a branch of
 * a transaction, which would run without its condition. A comment neither starts nor ends such a request.
 */
export class UnfinishedRequest {
  /** The indentation of the line that started the request, until a line follows that is not indented deeper. */
  #indentation: number | undefined;

  /** Takes the next line that is not blank, and returns false if it is part of the request. */
  admit(line: string): boolean {
    if (this.#indentation === undefined) return true;
    if (indentationOf(line) > this.#indentation) return false;
    if (withoutComments(line) !== '') this.#indentation = undefined;
    return true;
  }

  /** Takes an admitted line that has turned out to be malformed. */
  noteMalformed(line: string): void {
    if (/[{[,]/.test(withoutComments(line).slice(-1))) this.#indentation = indentationOf(line);
  }
}

function withoutComments(line: string): string {
  if (COMMENT_LINE.test(line)) return '';
  return (line.length > MAX_SEARCHED_CHARS ? line : line.replace(STRING_OR_COMMENT, '$1')).trim();
}

function indentationOf(line: string): number {
  return line.search(/[^ \t]|$/);
}
