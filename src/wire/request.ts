import { describeJsonFault } from '../text/json-fault.ts';
import { closestMatch } from '../text/suggestions.ts';
import { checkCrossFields } from './cross-field-checks.ts';
import { type Failure, failure, RaftlineError, rejectRequest } from './errors.ts';
import { type Field, rejectField, rejectWrongStage } from './fields.ts';
import { isObject, jsonBytesOf, maxJsonBytesOf } from './json.ts';
import { LARGE_LIMITS, LARGE_MARKER_BYTES, LIMITS } from './limits.ts';
import type { Op } from './op-traits.ts';
import {
  COMMON_FIELDS,
  OP_ALIASES,
  OPS,
  opsOfStage,
  type Request,
  type RequestId,
  type WriteRequest,
} from './ops.ts';
import { excerpt, isLongerThan, truncateText } from './text.ts';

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

/** Whether the line is the bare word `help`, which gets a plain-text reply for people instead of JSON. */
export function isHelpWord(line: string): boolean {
  return line.length < 64 && trimJsonSpace(line) === 'help';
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
  const schema = OP_SCHEMAS.get(word.toLowerCase());
  return schema === undefined
    ? 'send one JSON object per line, or the word help'
    : `write it as in ${schema.spec.example}; send help for a list of operations`;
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

interface OpSchema {
  readonly op: Request['op'];
  readonly spec: Op;
  /** All fields that the operation may have. */
  readonly fields: ReadonlyMap<string, Field<unknown>>;
  readonly requiredNames: readonly string[];
}

const OP_SCHEMAS: ReadonlyMap<unknown, OpSchema> = new Map(
  Object.entries(OPS).map(([op, spec]: [string, Op]) => {
    const fields = new Map(Object.entries({ ...COMMON_FIELDS, ...spec.optional, ...spec.required }));
    return [op, { op: op as Request['op'], spec, fields, requiredNames: Object.keys(spec.required ?? {}) }];
  }),
);

/**
 * Checks each field of a parsed request, and returns the request with the checked values. Throws a `RaftlineError`
 * when the request is wrong, or when this stage does not have the operation.
 */
export function checkRequest(input: Input, stage: number): Request {
  const schema = OP_SCHEMAS.get(input.op);
  if (schema === undefined || schema.spec.stage > stage) rejectUnknownOp(input.op, stage);
  const { op, spec, fields, requiredNames } = schema;
  input.op = op; // the interned string, which V8 compares by address
  const isLarge = input.large === true;
  const { nesting } = isLarge ? LARGE_LIMITS : LIMITS;
  for (const name in input) {
    const content = input[name];
    if (typeof content === 'object' && !isWithinDepth(content, nesting - 1)) {
      rejectRequest('BAD_REQUEST', `"${truncateText(name)}" is nested deeper than ${nesting} levels`);
    }
    if (name === 'op' || name === 'id') continue;
    const field = fields.get(name);
    if (field === undefined) rejectUnknownField(op, spec, name);
    if (field.stage !== undefined && field.stage > stage) rejectWrongStage(name, field.stage, stage);
    const checked = field.check(content, name, stage, isLarge);
    if (checked !== content) input[name] = checked;
  }
  for (const name of requiredNames) {
    if (input[name] === undefined) rejectField(name, `${op} requires "${name}", as in ${spec.example}`);
  }
  const request = input as unknown as Request;
  checkCrossFields(request);
  if (spec.kind === 'change') {
    checkSessionFields(request as WriteRequest);
    checkSize(request as WriteRequest, isLarge ? LARGE_LIMITS.entry : LIMITS.line);
  }
  return request;
}

/**
 * Rejects a write that would be too long as a log record, which followers could never accept. The record can be
 * longer than the request: `9e15` becomes sixteen digits, and strings from gRPC need escapes.
 */
function checkSize(request: WriteRequest, limit: number): void {
  if (maxJsonBytesOf(request) <= limit || jsonBytesOf(request) <= limit) return;
  const message = `${request.op} would exceed ${limit} bytes as a log entry; split it into several requests`;
  rejectRequest('TOO_LARGE', message, { limit });
}

function rejectUnknownOp(op: unknown, stage: number): never {
  if (op === undefined) rejectField('op', 'the request has no "op"; send help for a list of operations');
  if (typeof op !== 'string') rejectField('op', '"op" must be a string');
  const firstStage = OP_SCHEMAS.get(op)?.spec.stage;
  if (firstStage === undefined) {
    const suggestion = OP_ALIASES.get(op) ?? closestMatch(op, Object.keys(OPS));
    const hint = suggestion === undefined ? '' : ` (did you mean ${suggestion}?)`;
    rejectRequest('UNKNOWN_OP', `unknown op ${excerpt(op)}${hint}; send help for a list of operations`);
  }
  const availableOps = opsOfStage(stage).join(', ');
  const message = `${op} requires stage ${firstStage}; this node runs stage ${stage}, which supports ${availableOps}`;
  rejectRequest('WRONG_STAGE', message, { stage: firstStage });
}

function rejectUnknownField(op: string, spec: Op, name: string): never {
  const names = ['op', 'id', ...[spec.required, spec.optional, COMMON_FIELDS].flatMap(Object.keys)];
  const suggestion = closestMatch(name, names);
  const hint =
    suggestion === undefined ? `its fields are ${names.join(', ')}` : `did you mean "${suggestion}"?`;
  rejectField(truncateText(name), `${op} has no field ${excerpt(name)}: ${hint}`);
}

function checkSessionFields({ op, session, seq, answered }: WriteRequest): void {
  if (answered !== undefined && !(seq !== undefined && answered < seq)) {
    const message = `"answered" must be less than the "seq" of this ${op}: it is the seq up to which the client has all replies`;
    rejectField('answered', message);
  }
  if ((session === undefined) === (seq === undefined)) return;
  const missing = session === undefined ? 'session' : 'seq';
  rejectField(missing, `${op}: "session" and "seq" must be given together`);
}

/** Whether a parsed JSON value has at most `levels` levels of arrays and objects. */
function isWithinDepth(input: unknown, levels: number): boolean {
  if (typeof input !== 'object' || input === null) return true;
  if (levels === 0) return false;
  return Object.values(input).every(item => isWithinDepth(item, levels - 1));
}
