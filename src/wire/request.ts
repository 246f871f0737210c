import { suggestName } from '../text/suggestions.ts';
import { checkCrossFields } from './cross-field-checks.ts';
import { rejectRequest } from './errors.ts';
import { type Field, rejectField, rejectWrongStage } from './fields.ts';
import { jsonBytesOf, maxJsonBytesOf } from './json.ts';
import { LARGE_LIMITS, LIMITS } from './limits.ts';
import type { Op } from './op-traits.ts';
import { COMMON_FIELDS, OP_ALIASES, OPS, opsOfStage, type Request, type WriteRequest } from './ops.ts';
import { excerpt, truncateText } from './text.ts';

type Input = Record<string, unknown>;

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
    const suggestion = OP_ALIASES.get(op) ?? suggestName('command', op, Object.keys(OPS));
    const hint = suggestion === undefined ? '' : ` (did you mean ${suggestion}?)`;
    rejectRequest('UNKNOWN_OP', `unknown op ${excerpt(op)}${hint}; send help for a list of operations`);
  }
  const availableOps = opsOfStage(stage).join(', ');
  const message = `${op} requires stage ${firstStage}; this node runs stage ${stage}, which supports ${availableOps}`;
  rejectRequest('WRONG_STAGE', message, { stage: firstStage });
}

function rejectUnknownField(op: string, spec: Op, name: string): never {
  const names = ['op', 'id', ...[spec.required, spec.optional, COMMON_FIELDS].flatMap(Object.keys)];
  const suggestion = suggestName('field', name, names);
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
  if (Array.isArray(input)) return input.every(item => isWithinDepth(item, levels - 1));
  for (const name in input) if (!isWithinDepth(input[name as keyof typeof input], levels - 1)) return false;
  return true;
}
