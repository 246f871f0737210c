/* Turns a line of the protocol into a request. Only servers need this, whereas clients also check requests. */
import { describeJsonFault } from '../text/json-fault.ts';
import { foreignMeaning } from '../text/suggestions.ts';
import { type Failure, failure, RaftlineError, rejectRequest } from './errors.ts';
import { rejectField } from './fields.ts';
import { isObject } from './json.ts';
import { LARGE_LIMITS, LARGE_MARKER_BYTES, LIMITS } from './limits.ts';
import { OP_ALIASES, OPS, type OpName, type Request } from './ops.ts';
import type { RequestId } from './reply.ts';
import { checkRequest } from './request.ts';
import { excerpt, isLongerThan } from './text.ts';

/** Words that a person may type without JSON: `ping` means `{"op":"ping"}`. */
const BARE_WORDS: ReadonlySet<string> = new Set(['help', 'ping', 'status', 'quit']);

type Input = Record<string, unknown>;
type JsonParser = (line: string) => unknown;

/** A parsed line: a request, or the failure to reply with. `id` is echoed in the reply. */
export type ParsedLine =
  | { readonly request: Request; readonly id: RequestId | undefined }
  | { readonly failure: RaftlineError['failure']; readonly id: RequestId | null | undefined };

/** A `JsonParser` has rejected a line, of which it has read only the `id`. */
export class UnparsedRequestError extends RaftlineError {
  readonly id: unknown;

  constructor(cause: Failure, id: unknown) {
    super(cause);
    this.id = id;
  }
}

/** Never throws for bad input. */
export function parseRequestLine(
  line: string,
  stage: number,
  parseJson: JsonParser = JSON.parse,
): ParsedLine {
  // A reply has `"id":null` if the id could not be read, and no id if the request has none.
  let id: RequestId | null | undefined = null;
  try {
    const input = parseInput(line, parseJson);
    id = undefined;
    if (input.id !== undefined) {
      id = null;
      id = checkRequestId(input.id);
    }
    return { request: checkRequest(input, stage), id };
  } catch (error) {
    if (error instanceof UnparsedRequestError)
      id = error.id === undefined || isRequestId(error.id) ? error.id : null;
    if (error instanceof RaftlineError) return { failure: error.failure, id };
    throw error;
  }
}

/**
 * Whether a line is an HTTP request line. A web page may have made a browser send it (cross-protocol scripting), so
 * nothing on this connection may be executed. The method can be any RFC 9110 token, and the path can be long.
 */
export function isHttp(line: string): boolean {
  const space = line.indexOf(' ');
  return (
    space > 0 && /^[\w!#$%&'*+.^`|~-]+$/.test(line.slice(0, space)) && / HTTP\/\d/.test(line.slice(space + 1))
  );
}

/** Recognises `help` and `help OP`, which get a plain-text reply for people instead of JSON. */
export function parseHelpLine(line: string): { readonly topic: string | undefined } | undefined {
  const match = line.length < 64 ? /^help(?:[ \t]+([a-z-]+))?$/.exec(trimJsonSpace(line)) : null;
  return match === null ? undefined : { topic: match[1] };
}

/** Whether a line starts like a JSON object, which rules out blank lines, bare words and HTTP. */
export function startsLikeObject(line: string): boolean {
  return line.startsWith('{');
}

/** The maximum length of the request line that starts with these bytes. */
export function maxBytesOfLine(start: Buffer): number {
  const isLarge = /"large" ?: ?true/.test(start.toString('latin1', 0, LARGE_MARKER_BYTES));
  return isLarge ? LARGE_LIMITS.line : LIMITS.line;
}

/** Whether a line has only white space, as JSON defines it. Other characters, such as U+2028, are not white space. */
export function isBlank(line: string): boolean {
  return /^[ \t\r]*$/.test(line);
}

/** The line without white space at its ends. A regular expression would take quadratic time on a line of spaces. */
function trimJsonSpace(line: string): string {
  let start = 0;
  let end = line.length;
  while (start < end && isSpace(line.charCodeAt(start))) start += 1;
  while (start < end && isSpace(line.charCodeAt(end - 1))) end -= 1;
  return line.slice(start, end);
}

/** Space, tab and carriage return. */
function isSpace(unit: number): boolean {
  return unit === 0x20 || unit === 0x09 || unit === 0x0d;
}

function parseInput(line: string, parseJson: JsonParser): Input {
  const word = startsLikeObject(line) ? '' : trimJsonSpace(line);
  if (BARE_WORDS.has(word)) return { op: word };
  let input: unknown;
  try {
    input = parseJson(line);
  } catch (error) {
    if (error instanceof UnparsedRequestError) throw error;
    // Errors end up in logs, so a line that may contain a password is not quoted.
    const subject = /password/i.test(line) ? 'the line' : excerpt(trimJsonSpace(line), 40);
    const looksLikeJson = /^[\s\p{Cf}]*[{["]/u.test(line);
    const reason = looksLikeJson ? describeJsonFault(line) : `: ${usageHint(line)}`;
    throw new RaftlineError(failure('BAD_JSON', `${subject} is not JSON${reason}`));
  }
  if (isObject(input)) return input as Input;
  const message = 'a request must be a JSON object, such as {"op":"get","key":"/app/db"}';
  rejectRequest('BAD_REQUEST', `${message}; send help for a list of operations`);
}

/** The hint for a line that was not meant as JSON, such as `get /app/db`. */
function usageHint(line: string): string {
  const [word = ''] = /[a-z-]+/i.exec(line.slice(0, 40)) ?? [];
  const name = word.toLowerCase();
  const op = OP_ALIASES.get(name) ?? foreignMeaning('command', name) ?? name;
  return Object.hasOwn(OPS, op)
    ? `write it as in ${OPS[op as OpName].example}; send help for a list of operations`
    : 'send one JSON object per line, or the word help';
}

function isRequestId(id: unknown): id is RequestId {
  return typeof id === 'string'
    ? !isLongerThan(id, LIMITS.id) && id.isWellFormed()
    : Number.isSafeInteger(id);
}

function checkRequestId(id: unknown): RequestId {
  if (isRequestId(id)) return id;
  rejectField('id', `"id" must be a string of at most ${LIMITS.id} bytes or an integer within ±(2^53-1)`);
}
