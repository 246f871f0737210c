import { LoadGenerators } from './generators.ts';
import { cpuTimeMs, type RunningSubject } from './processes.ts';
import type { LoadResult, Task } from './requests.ts';
import type { Load, Row, Table } from './tables.ts';

export interface Plan {
  readonly rounds: number;
  /** Milliseconds of load before each measurement, and during it. */
  readonly warmUp: number;
  readonly duration: number;
  readonly isQuick: boolean;
}

/** The median, the lowest and the highest value of all rounds. */
export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

export interface Measurement extends Load {
  readonly row: string;
  readonly opsPerSecond: Spread;
  /** The throughput relative to the baseline row in the same round. */
  readonly ratio?: Spread;
  readonly goal?: number;
  /** Latencies in milliseconds, each the median of the rounds. */
  readonly p50: number;
  readonly p99: number;
  readonly p999: number;
  /** The CPU time of the server's processes and of the load generator, as a share of one CPU. */
  readonly serverCpu: number;
  readonly loadCpu: number;
}

/** The warm-up load: high enough for V8 to optimise the hot paths, and low enough to exercise unbatched requests. */
const WARM_UP_LOAD: Load = { callers: 16, depth: 1 };

/** With values this large, a quick round may end before any caller gets its first reply. */
const LARGE_VALUE_CHARS = 65_536;
const MIN_LARGE_VALUE_DURATION_MS = 600;

interface Round extends LoadResult {
  readonly serverCpu: number;
}

/**
 * Measures the rows of a table under each of its loads. Each round measures every row, so other load on the machine
 * affects all rows alike. Servers and load generators have their own processes.
 */
export async function measureTable(
  { rows, loads, timeScale = 1 }: Table,
  plan: Plan,
  directory: string,
  report: (load: Load, measurements: readonly Measurement[]) => void,
): Promise<void> {
  const running = new Map<string, RunningSubject>();
  await using generators = new LoadGenerators();
  const subjectOf = (row: Row) => running.get(row.subject.name) as RunningSubject;
  const taskFor = (row: Row, { callers, depth }: Load): Task => {
    const { clientKind, op, size, deletes } = row;
    const duration = Math.max(
      timeScale * plan.duration,
      size < LARGE_VALUE_CHARS ? 0 : MIN_LARGE_VALUE_DURATION_MS,
    );
    return {
      address: subjectOf(row).address,
      clientKind,
      op,
      size,
      deletes,
      callers,
      depth,
      warmUp: timeScale * plan.warmUp,
      duration,
    };
  };
  const measureRound = async (row: Row, load: Load, rate?: number): Promise<Round> => {
    const { pids } = subjectOf(row);
    const before = cpuTimeMs(pids);
    const startedAt = performance.now();
    const results = await generators.run({ ...taskFor(row, load), ...(rate && { rate }) });
    return { ...results, serverCpu: (cpuTimeMs(pids) - before) / (performance.now() - startedAt) };
  };
  /** Finds each row's open-loop request rate: `share` times its closed-loop throughput. */
  const calibrate = async (load: Load, share: number) => {
    const rates = new Map<string, number>();
    for (const row of rows.filter(({ rateOf }) => rateOf === undefined)) {
      const samples: number[] = [];
      while (samples.length < 3) samples.push((await measureRound(row, load)).opsPerSecond);
      rates.set(row.name, share * spread(samples).median);
    }
    return rates;
  };
  try {
    for (const { subject } of rows) {
      if (running.has(subject.name)) continue;
      running.set(subject.name, await subject.start(`${directory}/${subject.name.replace(/\W+/g, '-')}`));
    }
    for (const row of rows)
      if (row.op === 'get' && row.subject.name !== 'echo')
        await generators.prepare(taskFor(row, WARM_UP_LOAD));
    for (const row of rows) await measureRound(row, WARM_UP_LOAD);
    for (const [loadIndex, load] of loads.entries()) {
      const rates = load.share === undefined ? undefined : await calibrate(load, load.share);
      const results = new Map<string, Round[]>(rows.map(({ name }) => [name, []]));
      for (let round = 0; round < plan.rounds; round += 1) {
        // Odd rounds run in reverse order, so that a row does not always follow the same neighbour.
        for (const row of round % 2 ? rows.toReversed() : rows)
          results.get(row.name)?.push(await measureRound(row, load, rates?.get(row.rateOf ?? row.name)));
      }
      const measurements = rows.map(row => summarize(row, load, loadIndex, results));
      report(load, measurements);
    }
  } finally {
    await Promise.all([...running.values()].map(subject => subject.stop()));
  }
}

function summarize(
  row: Row,
  load: Load,
  loadIndex: number,
  results: ReadonlyMap<string, readonly Round[]>,
): Measurement {
  const rounds = results.get(row.name) ?? [];
  const baselineRounds = row.baseline === undefined ? undefined : results.get(row.baseline);
  const median = (pick: (round: Round) => number) => spread(rounds.map(pick)).median;
  const ratios = baselineRounds?.map((other, n) => (rounds[n]?.opsPerSecond ?? 0) / other.opsPerSecond);
  const goal = row.goals?.[loadIndex];
  return {
    ...load,
    row: row.name,
    opsPerSecond: spread(rounds.map(round => round.opsPerSecond)),
    ...(ratios && { ratio: spread(ratios) }),
    ...(goal && { goal }),
    p50: median(round => round.p50),
    p99: median(round => round.p99),
    p999: median(round => round.p999),
    serverCpu: median(round => round.serverCpu),
    loadCpu: median(round => round.cpu),
  };
}

export function spread(values: readonly number[]): Spread {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = sorted.length >> 1;
  const [low = Number.NaN, high = low] =
    sorted.length % 2 ? [sorted[middle]] : sorted.slice(middle - 1, middle + 1);
  return { median: (low + high) / 2, min: sorted[0] ?? Number.NaN, max: sorted.at(-1) ?? Number.NaN };
}
