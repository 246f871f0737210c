/** The rules that involve several fields of a request. */
import { rejectField } from './fields.ts';
import { KEY_OP_CHECKS } from './key-ops.ts';
import type { OpName, Request, RequestOf } from './ops.ts';
import { POLICY_SETTINGS } from './policy-ops.ts';

const CHECKS: { readonly [Name in OpName]?: (request: RequestOf<Name>, name: string) => void } = {
  ...KEY_OP_CHECKS,
  renew: request => requireOneOf(request, 'lease', 'leases'),
  list: checkList,
  changes: checkChanges,
  validate: checkValidate,
  'set-policy': checkSetPolicy,
  purge: request => requireOneOf(request, 'key', 'prefix'),
  watch: checkWatch,
};

export function checkCrossFields(request: Request): void {
  // The compiler cannot see that the check and the request belong to the same operation.
  CHECKS[request.op]?.(request as never, request.op);
}

function checkList({ after, since, before }: RequestOf<'list'>): void {
  if ([after, since, before].filter(cursor => cursor !== undefined).length < 2) return;
  const message = 'list: "after", "since" and "before" are mutually exclusive';
  rejectField(since === undefined ? 'before' : 'since', message);
}

function requireOneOf<Checked extends Request>(
  request: Checked,
  first: keyof Checked & string,
  second: keyof Checked & string,
): void {
  if ((request[first] === undefined) === (request[second] === undefined))
    rejectField(first, `${request.op} requires exactly one of "${first}" and "${second}"`);
}

function checkValidate(request: RequestOf<'validate'>): void {
  requireOneOf(request, 'key', 'prefix');
  if ((request.key === undefined) !== (request.value === undefined))
    rejectField('value', 'validate requires "value" with "key", and only with it');
}

function checkSetPolicy(request: RequestOf<'set-policy'>): void {
  const name = POLICY_SETTINGS.find(name => request[name] !== undefined && request.unset?.includes(name));
  if (name !== undefined) rejectField('unset', `set-policy cannot both set and unset "${name}"`);
}

function checkChanges({ key, prefix, since, from }: RequestOf<'changes'>): void {
  if (key !== undefined && prefix !== undefined)
    rejectField('prefix', 'changes: "key" and "prefix" are mutually exclusive');
  if (since !== undefined && from !== undefined)
    rejectField('from', 'changes: "since" and "from" are mutually exclusive');
}

function checkWatch({ key, prefix, cluster, from, prev }: RequestOf<'watch'>): void {
  const targets = [key, prefix, cluster].filter(target => target !== undefined);
  if (targets.length !== 1)
    rejectField('key', 'watch requires exactly one of "key", "prefix" and "cluster": true');
  if (cluster !== undefined && (from ?? prev) !== undefined) {
    const message = 'a cluster watch starts with the current state, and does not accept "from" or "prev"';
    rejectField(from === undefined ? 'prev' : 'from', message);
  }
}
