// A program in TypeScript that uses the types that are new in this release. It is compiled, and does not run.
import {
  type CacheOptions,
  connect,
  type Notice,
  type PlanOptions,
  type ReviewablePlan,
  type Staleness,
} from 'raftline';

export async function use(approvedId: string): Promise<unknown[]> {
  const client = connect('127.0.0.1:7001');
  const cacheOptions: CacheOptions = { cacheFile: 'settings.json' };
  const settings = client.settings(['/common/', '/canary/'], { pageSize: 20 }, cacheOptions);
  const staleness: (Staleness | undefined)[] = [settings.$stale, client.cached('/app/', cacheOptions).stale];

  const planOptions: PlanOptions = { exclude: ['db/*'] };
  const plans: ReviewablePlan[] = [
    await client.planUpdate('/app/', new Map([['db/host', 'pg2'], ['db/replica', null]]), { prune: true }),
    await client.planRollback('/app/', 1, planOptions),
    await client.planPromote('/staging/', '/app/', planOptions),
  ];
  for (const plan of plans) {
    await plan.check();
    if ((await plan.diffId()) === approvedId && plan.withheld.length === 0) await plan.apply();
  }

  const notices: readonly Notice[] = (await client.status()).notices ?? [];
  const codes: string[] = notices.map(({ code }) => code);
  return [settings.$sources, settings.$failure, staleness, codes];
}
