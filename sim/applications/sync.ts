import type { Cached, Client, Settings } from '../../client/client.ts';
import type { Application, Workload } from './application.ts';

/** The settings follow `a` and `b` in two layers, the cache follows `b`, and no view follows `c`. */
const COUNTERS = ['a', 'b', 'c'] as const;
type Counter = (typeof COUNTERS)[number];

const prefixOf = (counter: Counter): string => `/synced/${counter}/`;
const keyOf = (counter: Counter): string => prefixOf(counter) + counter;

interface CounterViews {
  readonly settings: Settings<{ a: number; b: number }>;
  readonly cache: Cached;
}

function openViews(client: Client): CounterViews {
  return {
    settings: client.settings([`optional:${prefixOf('a')}`, `optional:${prefixOf('b')}`], { a: 0, b: 0 }),
    cache: client.cached(prefixOf('b')),
  };
}

/** Increments a counter, and checks that `sync` brings the views to what any application had been told before. */
export function syncWorkloads(): Record<string, Workload> {
  const acknowledged = { a: 0, b: 0, c: 0 };
  const viewsByApplication = new Map<Application, CounterViews>();
  const sync: Workload = async (application, signal) => {
    const { client, run, name } = application;
    const counter = run.rng.pick(COUNTERS);
    const { value } = await client.add(keyOf(counter));
    acknowledged[counter] = Math.max(acknowledged[counter], value);
    // The first call finds views that have not loaded yet.
    const { settings, cache } = viewsByApplication.get(application) ?? openViews(client);
    viewsByApplication.set(application, { settings, cache });
    const expected = { ...acknowledged };
    await client.sync({ signal });
    const cached = Number(cache.get(keyOf('b')) ?? 0);
    run.check(
      'after sync, the views have every earlier commit',
      settings.a >= expected.a && Math.min(settings.b, cached) >= expected.b,
      `${name} has ${JSON.stringify({ ...settings, cached })} after ${JSON.stringify(expected)}`,
    );
  };
  return { sync };
}
