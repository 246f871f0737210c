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
  readonly least: number;
  readonly most: number;
}

/** The results of one row under one load. */
export interface Measurement extends Load {
  readonly row: string;
  readonly opsPerSecond: Spread;
  /** The rate and the median latency, divided by those of the row that it is compared with in the same round. */
  readonly ratio?: Spread;
  readonly latencyRatio?: Spread;
  readonly goal?: number;
  readonly latencyGoal?: number;
  /** Latencies in milliseconds, each the median of the rounds. */
  readonly p50: number;
  readonly p99: number;
  readonly p999: number;
  /** The CPU time of the server's processes and of the load generator, as a share of one CPU. */
  readonly serverCpu: number;
  readonly loadCpu: number;
}

/** The load of the warm-up: enough that V8 compiles all code, and low enough that some requests arrive alone. */
const WARM_UP_LOAD: Load = { callers: 16, depth: 1 };

/** With values of this many characters, all callers may wait longer for their first reply than a quick round takes. */
const LARGE_VALUE_CHARS = 65_536;
const MIN_LARGE_VALUE_DURATION_MS = 600;

interface Round extends LoadResult {
  readonly serverCpu: number;
}

/**
 * Measures the rows of a table under each of its loads. In each round every row has its turn, so other work of the machine
 * affects all rows alike. Servers and load generators have their own processes.
 */
export async function measureTable(
  table: Table,
  plan: Plan,
  directory: string,
  report: (load: Load, measurements: readonly Measurement[]) => void,
): Promise<void> {
  const running = new Map<string, RunningSubject>();
  const generators = new LoadGenerators();
  try {
    for (const { subject } of table.rows) {
      if (running.has(subject.name)) continue;
      running.set(subject.name, await subject.start(`${directory}/${subject.name.replace(/\W+/g, '-')}`));
    }
    const bench = new Bench(table, plan, running, generators);
    await bench.prepare();
    for (const [loadIndex, load] of table.loads.entries()) report(load, await bench.measure(load, loadIndex));
  } finally {
    await Promise.all([...running.values()].map(subject => subject.stop()));
    await generators.stop();
  }
}

class Bench {
  readonly #table: Table;
  readonly #plan: Plan;
  readonly #running: ReadonlyMap<string, RunningSubject>;
  readonly #generators: LoadGenerators;

  constructor(
    table: Table,
    plan: Plan,
    running: ReadonlyMap<string, RunningSubject>,
    generators: LoadGenerators,
  ) {
    this.#table = table;
    this.#plan = plan;
    this.#running = running;
    this.#generators = generators;
  }

  #subjectFor(row: Row): RunningSubject {
    const subject = this.#running.get(row.subject.name);
    if (subject === undefined) throw new Error(`${row.subject.name} is not running`);
    return subject;
  }

  #taskFor(row: Row, { callers, depth }: Load): Task {
    const { clientKind, op, size } = row;
    const { warmUp, duration: defaultDuration } = this.#plan;
    const duration =
      size < LARGE_VALUE_CHARS ? defaultDuration : Math.max(defaultDuration, MIN_LARGE_VALUE_DURATION_MS);
    return { address: this.#subjectFor(row).address, clientKind, op, size, callers, depth, warmUp, duration };
  }

  /** Writes the keys that will be read, and warms up every server. */
  async prepare(): Promise<void> {
    for (const row of this.#table.rows) {
      const task = this.#taskFor(row, WARM_UP_LOAD);
      if (row.op === 'get' && row.subject.name !== 'echo') await this.#generators.prepare(task);
    }
    for (const row of this.#table.rows) await this.#generators.run(this.#taskFor(row, WARM_UP_LOAD));
  }

  async measure(load: Load, loadIndex: number): Promise<Measurement[]> {
    const { rows } = this.#table;
    const rates = load.share === undefined ? undefined : await this.#calibrate(load, load.share);
    const results = new Map<string, Round[]>(rows.map(({ name }) => [name, []]));
    for (let round = 0; round < this.#plan.rounds; round += 1) {
      // Every other round goes backwards, so that a row does not always follow the same neighbour.
      for (const row of round % 2 ? rows.toReversed() : rows) {
        const rate = rates?.get(row.rateOf ?? row.name);
        results
          .get(row.name)
          ?.push(await this.#measureRound({ ...this.#taskFor(row, load), ...(rate && { rate }) }, row));
      }
    }
    return rows.map(row => summarize(row, load, loadIndex, results));
  }

  async #measureRound(task: Task, row: Row): Promise<Round> {
    const { pids } = this.#subjectFor(row);
    const before = cpuTimeMs(pids);
    const startedAt = performance.now();
    const results = await this.#generators.run(task);
    return { ...results, serverCpu: (cpuTimeMs(pids) - before) / (performance.now() - startedAt) };
  }

  /** The request rate of each row in an open loop: this share of the rate that the row reaches in a closed loop. */
  async #calibrate(load: Load, share: number): Promise<Map<string, number>> {
    const rates = new Map<string, number>();
    for (const row of this.#table.rows) {
      if (row.rateOf !== undefined) continue;
      const samples: number[] = [];
      for (let count = 0; count < 3; count += 1) {
        samples.push((await this.#generators.run(this.#taskFor(row, load))).opsPerSecond);
      }
      rates.set(row.name, share * spread(samples).median);
    }
    return rates;
  }
}

function summarize(
  row: Row,
  load: Load,
  loadIndex: number,
  results: ReadonlyMap<string, readonly Round[]>,
): Measurement {
  const rounds = results.get(row.name) ?? [];
  const others = row.against === undefined ? undefined : results.get(row.against);
  const median = (pick: (round: Round) => number) => spread(rounds.map(pick)).median;
  const ratios = (pick: (round: Round) => number, other: readonly Round[]) =>
    spread(rounds.flatMap((round, n) => (other[n] === undefined ? [] : [pick(round) / pick(other[n])])));
  const goal = row.goals?.[loadIndex];
  const latencyGoal = row.latencyGoals?.[loadIndex];
  return {
    ...load,
    row: row.name,
    opsPerSecond: spread(rounds.map(round => round.opsPerSecond)),
    ...(others && {
      ratio: ratios(round => round.opsPerSecond, others),
      latencyRatio: ratios(round => round.p50, others),
    }),
    ...(goal && { goal }),
    ...(latencyGoal && { latencyGoal }),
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
  return { median: (low + high) / 2, least: sorted[0] ?? Number.NaN, most: sorted.at(-1) ?? Number.NaN };
}
