import type { LeaseId } from '../../src/wire/fields.ts';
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
export function tryOut<T>(model: Model, op: KeyOp, inspect: (result: Fields) => T): T | undefined {
  const { keys, leases } = model;
  const granted: number[] = [];
  const context = {
    keys,
    owner: undefined,
    work: new WorkBudget(false),
    sizes: new ResultSizes(false),
    hasLease: (id: LeaseId) => leases.has(id) || granted.includes(id as number),
    checkValue: () => {},
    grant: () => {
      const id = model.nextLeaseId(granted.at(-1));
      granted.push(id);
      return id;
    },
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
