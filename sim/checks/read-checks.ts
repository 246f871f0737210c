/* The checks of the reads that `ReplyChecker` cannot look up by revision, since the model has only the latest accounts. */
import { isDeepStrictEqual } from 'node:util';
import type { KeyOp } from '../../src/wire/key-ops.ts';
import type { Request, RequestOf } from '../../src/wire/ops.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import type { Success } from '../../src/wire/reply.ts';
import { type KeyChange, startsWithBytes } from '../model/keys.ts';
import type { Model } from '../model/model.ts';
import { abbreviate, type Fields, replyOf } from '../model/replies.ts';
import { tryOut } from '../model/trial.ts';
import { violated } from './violation.ts';

/** Checks a successful read at a node that has applied every committed entry. */
export function checkCurrentRead(model: Model, request: Request, login: number, outcome: Success): void {
  const expect = (actual: unknown, expected: unknown): void => {
    if (includes(actual, expected)) return;
    const details = `${abbreviate(request)} got ${abbreviate(actual)}, not ${abbreviate(expected)}`;
    violated('a read shows the store as it was', details);
  };
  switch (request.op) {
    case 'get':
    case 'list': {
      const { code } = replyOf(() => {
        model.accounts.authorize(login, request);
        return {};
      });
      if (code !== undefined)
        violated('a read needs its permission', `${abbreviate(request)} deserves ${code}`);
      return;
    }
    case 'users':
    case 'roles':
    case 'policies':
    case 'leases': {
      const { code, fields } = model.read(request, login);
      // The time that a lease has left depends on the node's clock.
      const leases = (fields.leases as Fields[] | undefined)?.map(({ left: _, ...lease }) => lease);
      expect(outcome, { ...fields, ...(leases && { leases }), ok: code === undefined });
      return;
    }
    case 'txn':
      if ('isReadOnly' in request)
        expect(
          outcome,
          tryOut(model, request as KeyOp, result => result),
        );
      return;
    default:
  }
}

/** Whether `actual` has all that `expected` has. Its objects may have more fields. */
function includes(actual: unknown, expected: unknown): boolean {
  if (typeof expected !== 'object' || expected === null) return expected === undefined || actual === expected;
  if (typeof actual !== 'object' || actual === null) return false;
  if (Array.isArray(expected) && expected.length !== (actual as unknown[]).length) return false;
  return Object.entries(expected).every(([name, value]) => includes((actual as Fields)[name], value));
}

/**
 * A page of `changes` has only changes that happened. If it is the only page, it lacks only those that kept versions may
 * omit: changes of leased keys, and of keys that one transaction created and removed.
 */
export function checkChanges(
  { keys, policies }: Model,
  request: RequestOf<'changes'>,
  reply: ReplyOf<'changes'>,
): void {
  const listed = new Set<KeyChange>();
  for (const change of reply.changes) {
    if (change.type === 'access') continue;
    const real = keys.changesOf(change.rev).find(({ key }) => key === change.key);
    const values = [change.type === 'set' ? change.value : null, change.prev?.value ?? null];
    if (
      real === undefined ||
      listed.has(real) ||
      !isDeepStrictEqual(values, [real.after.value, real.before.value])
    )
      violated('the history shows what happened', `it has ${abbreviate(change)}, not ${abbreviate(real)}`);
    listed.add(real);
  }
  if (reply.next !== null || request.after !== undefined) return;
  const isRequested = (key: string) =>
    request.key === undefined ? startsWithBytes(key, request.prefix ?? '') : key === request.key;
  for (let rev = reply.before.rev + 1; rev <= reply.rev; rev += 1)
    for (const change of keys.changesOf(rev)) {
      const isLeased = (change.before.lease ?? change.after.lease) !== undefined;
      const mayNotBeKept =
        (change.before.value ?? change.after.value) === null &&
        [...policies.keptPrefixes].some(prefix => startsWithBytes(change.key, prefix));
      if (isRequested(change.key) && !mayNotBeKept && !isLeased && !listed.has(change))
        violated('the history shows what happened', `${abbreviate(request)} lacks ${change.key} at ${rev}`);
    }
}
