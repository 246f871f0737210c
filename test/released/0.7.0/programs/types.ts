// A program in TypeScript that uses the types that are new in this release. It is compiled, and does not run.
import { connect, type HiddenKey, type PlanOptions, type SelectionOptions } from 'raftline';

export async function use(identity: string | undefined): Promise<unknown[]> {
  const client = connect('127.0.0.1:7001', { identity });
  const selection: SelectionOptions = { plainPrefix: true };
  const hidden: HiddenKey[] = [{ key: '/app/db/pool', hiddenBy: '/app/db' }];
  const options: PlanOptions = {
    ...selection,
    includeEncrypted: true,
    identity,
    onHidden: keys => hidden.push(...keys),
  };
  const plan = await client.planPromote('/staging/', '/app/', options);
  const skipped: (readonly string[] | undefined)[] = [plan.encrypted, plan.pinned];
  return [await client.diff('/staging', '/app', selection), plan.hidden, skipped];
}
