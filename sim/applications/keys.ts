import { isDeepStrictEqual } from 'node:util';
import { type ChangePlan, type Client, ClientError } from '../../client/client.ts';
import type { Action, Result } from '../checks/register.ts';
import type { Application, Workload } from './application.ts';

const REGISTER_KEY = '/register';
const LARGE_VALUE_BYTES = 150_000;

/** Performs an action on the key that native and etcd clients share, and adds it to the history. */
export async function useRegister(
  application: Application,
  perform: (key: string, action: Action) => Promise<Result>,
): Promise<void> {
  const { run, name } = application;
  const latest = run.history.findLast(({ result }) => result.kind === 'ok')?.result;
  const condition = { mod: (latest?.kind === 'ok' && latest.mod) || 0 };
  const set = { op: 'set', value: application.uniqueValue() } as const;
  const action = run.rng.pick<Action>([{ op: 'get' }, { op: 'get' }, set, { ...set, if: condition }]);
  // The outcome stays unknown if the process is killed, or the error is indefinite.
  const result: Result = { kind: 'unknown' };
  const operation = { key: REGISTER_KEY, client: name, action, invoked: run.now, returned: run.now, result };
  run.history.push(operation);
  const outcome = await perform(REGISTER_KEY, action).catch((error: ClientError) => {
    if (error.definite && action.op === 'set')
      Object.assign(operation, { result: { kind: 'failed' }, returned: run.now });
    throw error;
  });
  Object.assign(operation, { result: outcome, returned: run.now });
  run.trace(`${name}: ${JSON.stringify(action)} -> ${JSON.stringify(operation.result)}`);
}

/** Single keys, counters, transactions and plans (docs/design/guarantees.md). */
export function keyWorkloads(): Record<string, Workload> {
  /** The least and the greatest value that the counter of each application can have. */
  const counters = new Map<Application, { min: number; max: number }>();
  return {
    'get or set': application =>
      useRegister(application, (key, action) => call(application.client, key, action)),
    async 'large set'({ client, run, name }) {
      const { mod } = await client.set('/large', name.padEnd(LARGE_VALUE_BYTES));
      const read = await client.get('/large');
      run.check('no acknowledged write is lost', read.mod >= mod, `${name} read ${read.mod} after ${mod}`);
    },
    async add(application) {
      const { client, run, name } = application;
      const counter = counters.getOrInsertComputed(application, () => ({ min: 0, max: 0 }));
      const { min } = counter;
      counter.max += 1;
      const { value } = await client.add(`/counters/${name}`).catch((error: ClientError) => {
        if (error.definite) counter.max -= 1;
        throw error;
      });
      const details = `${name} has counted to ${value}, not to between ${min + 1} and ${counter.max}`;
      run.check('no acknowledged write is lost', value > min, details);
      run.check(
        'a write is applied at most once, and never after a definite error',
        value <= counter.max,
        details,
      );
      counter.min = Math.max(counter.min, value);
    },
    /** Each commit adds 1 to `/pair/up` and subtracts 1 from `/pair/down`, so a value is the version of its key. */
    async transaction({ client, run, name }) {
      await client.transaction(async tx => {
        const [up, down] = await Promise.all([tx.get('/pair/up'), tx.get('/pair/down')]);
        tx.set('/pair/up', String(Number(up) + 1));
        tx.set('/pair/down', String(Number(down) - 1));
      });
      const [down, up] = await valuesAt(client, '/pair/');
      run.check(
        'no read observes a partial transaction',
        Number(up) === -Number(down),
        `${name}: ${up}, ${down}`,
      );
    },
    async promote(application) {
      const { client, run } = application;
      await client.set(`/staging/${run.rng.below(3)}`, application.uniqueValue());
      await applyPlan(application, await client.planPromote('/staging/', '/production/'));
    },
    async rollback(application) {
      const { client, run, name } = application;
      const past = Math.max(1, (await client.get('/')).rev - run.rng.below(40));
      const rev = await applyPlan(application, await client.planRollback('/production/', past));
      const [wanted, got] = await Promise.all([past, rev].map(at => valuesAt(client, '/production/', at)));
      run.check(
        'a rollback restores the past state',
        isDeepStrictEqual(wanted, got),
        `${name}: ${past} at ${rev}`,
      );
    },
  };
}

async function call(client: Client, key: string, action: Action): Promise<Result> {
  try {
    if (action.op === 'set')
      return { kind: 'ok', mod: (await client.set(key, action.value, action.if && { if: action.if })).mod };
    const { value, mod } = await client.get(key);
    return { kind: 'ok', value, mod };
  } catch (error) {
    if (error instanceof ClientError && error.code === 'CONFLICT') return { kind: 'conflict' };
    throw error;
  }
}

/** Resolves with the revision at which the target has the planned state. */
async function applyPlan(application: Application, plan: ChangePlan): Promise<number> {
  const { client, run, name } = application;
  await application.idle(200);
  const { rev } = await plan.apply();
  if (plan.differences.length === 0) return rev;
  const revisions = [plan.rev, rev - 1, rev];
  const [compared, before, after] = await Promise.all(
    revisions.map(at => valuesAt(client, '/production/', at)),
  );
  const details = `${name} planned at ${plan.rev}, and applied at ${rev}`;
  run.check('a plan conflicts if its target has changed', isDeepStrictEqual(compared, before), details);
  const isWhole = plan.differences.every(({ after: value }) => value === null || after?.includes(value));
  run.check('a plan commits in one revision', isWhole, details);
  return rev;
}

/** The values under a prefix in the order of their keys, now or at a revision. */
export async function valuesAt(client: Client, prefix: string, rev?: number): Promise<(string | null)[]> {
  const { entries = [] } = await client.range(prefix, {
    to: `${prefix}~`,
    ...(rev !== undefined && { rev }),
  });
  return entries.map(({ value }) => value ?? null);
}
