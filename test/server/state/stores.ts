import { expect } from 'chai';
import { type Command, MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { readStore } from '../../../server/state/queries.ts';
import { Store } from '../../../server/state/store.ts';
import type { Work } from '../../../server/state/work.ts';
import type { ReadRequest } from '../../../src/wire/ops.ts';

export const set = (key: string, value = 'x', fields: object = {}) => ({ op: 'set', key, value, ...fields });

/** Applies commands, all of which must succeed. */
export function write(store: Store, ...commands: object[]): Store {
  for (const command of commands) {
    const outcome = apply(store, command as Command);
    if (!outcome.ok) expect.fail(`${JSON.stringify(command)}: ${outcome.error.message}`);
  }
  return store;
}

/** A store at the latest feature level, after these commands. */
export function storeAfter(...commands: object[]): Store {
  return write(new Store(), { op: 'upgrade', level: MAX_FEATURE_LEVEL, version: 'test' }, ...commands);
}

/** Adds the keys `/00000`, `/00001` and so on, in one revision. */
export function fill(store: Store, count: number, value = 'x', lease?: number): Store {
  for (let index = 0; index < count; index += 1)
    store.put(`/${String(index).padStart(5, '0')}`, value, lease);
  store.commit();
  return store;
}

// biome-ignore lint/suspicious/noExplicitAny: each test states what it expects of the reply
export function read(store: Store, query: object, login?: number, maxBytes?: number): Record<string, any> {
  return readStore(store, query as ReadRequest, login, maxBytes);
}

/** Runs work to its end, and returns how often it has yielded. */
export function yieldsOf(work: Work<unknown> | undefined): number | undefined {
  return work && [...work].length;
}

export const txn = (...operations: unknown[]) => ({ op: 'txn', then: operations });

/** Applies a command that may fail. */
export function attempt(store: Store, command: object): ReturnType<typeof read> {
  return apply(store, command as Command);
}

/** The id of the user `ann` in a `storeWithAnn`, which also serves as her login. */
export const ANN = 1;

/** A store with access control, after these commands. `ann` has the role `app`, and `root` may do everything. */
export function storeWithAnn(role: object, ...commands: object[]): Store {
  return storeAfter(
    { op: 'set-role', role: 'app', ...role },
    { op: 'set-user', user: 'ann', roles: ['app'] },
    { op: 'set-user', user: 'root', hash: 'h', all: true },
    ...commands,
    { op: 'access', on: true },
  );
}

/** Makes a table report a size, so that a test can reach its limit without filling it. */
export function fakeSize(table: { readonly size: number }, size: number): void {
  Object.defineProperty(table, 'size', { value: size, configurable: true });
}
