import type { KeyOp } from '../../src/wire/key-ops.ts';
import { execute } from './key-writes.ts';
import type { Model } from './model.ts';
import { type Fields, Rejection } from './replies.ts';
import { ResultSizes } from './result-sizes.ts';
import { WorkBudget } from './work.ts';

/**
 * Runs an operation on the model's keys without permissions and schemas, calls `inspect` while its writes are visible,
 * and undoes them. Returns undefined if the operation fails.
 */
export function tryOut<T>({ keys, leases }: Model, op: KeyOp, inspect: (result: Fields) => T): T | undefined {
  const context = {
    keys,
    owner: undefined,
    work: new WorkBudget(false),
    sizes: new ResultSizes(false),
    hasLease: leases.has.bind(leases),
    checkValue: () => {},
    grant: () => Number.NaN,
  };
  try {
    return inspect(execute(context, op));
  } catch (error) {
    if (error instanceof Rejection) return undefined;
    throw error;
  } finally {
    keys.rollback();
  }
}
