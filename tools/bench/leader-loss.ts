/* The table `leader-loss`: how long a call takes that starts when the leader dies, with each product's own client. */
import { mkdtempSync } from 'node:fs';
import type { Client } from '../../client/client.ts';
import type { Figure, FigureLine } from './figures.ts';
import { pause } from './fleet.ts';
import { type FleetCluster, type FleetNode, type FleetSubject, SUBJECT_NAMES } from './fleet-subjects.ts';
import { LoadGenerators } from './generators.ts';
import { spread } from './measure.ts';
import { columnNameOf, loadConnect, runStep, withOwnClients } from './own-clients.ts';

export const LEADER_LOSS_TABLE = 'leader-loss';

const SIGNALS = { SIGSTOP: 'kill -STOP', SIGKILL: 'kill -9' } as const;
type Signal = keyof typeof SIGNALS;

const CALLS = ['a write at a follower', 'a write at the node that dies', 'a read at a follower'] as const;
const CALLER_KEY = '/caller';
const MAX_RATIO_TO_ELECTION = 1.1;
/** For the time estimate: one kill of each kind, with the restarts. */
const ROUND_MS = { etcd: 8_000, raftline: 5_000 };

interface Sample {
  readonly electionMs: number;
  /** In the order of `CALLS`. */
  readonly callsMs: readonly number[];
}

/** Connects a client for each of `CALLS`. The function that it returns makes the calls, and closes the clients. */
type ConnectCallers = (addressesFromLeader: readonly string[]) => Promise<() => Promise<readonly number[]>>;

function etcdCallers(generators: LoadGenerators): ConnectCallers {
  return async addresses => {
    await runStep(generators, { step: 'connectCallers', protocol: 'etcd', addresses });
    return async () =>
      (await runStep(generators, { step: 'call', protocol: 'etcd', addresses })).callsMs ?? [];
  };
}

/** The clients have their default options, and know all nodes. */
function libraryCallers(library: string | undefined): ConnectCallers {
  return async addresses => {
    const connect = await loadConnect(library);
    const clientOf = (first: number) =>
      connect([...addresses.slice(first), ...addresses.slice(0, first)], { shuffle: false });
    const write = (client: Client) => client.set(CALLER_KEY, '');
    const callers = [
      { client: clientOf(1), call: write },
      { client: clientOf(0), call: write },
      { client: clientOf(1), call: (client: Client) => client.get(CALLER_KEY) },
    ];
    for (const { client } of callers) await write(client);
    return async () => {
      const startedAt = performance.now();
      try {
        return await Promise.all(
          callers.map(({ client, call }) => call(client).then(() => performance.now() - startedAt)),
        );
      } finally {
        await Promise.allSettled(callers.map(({ client }) => client.close()));
      }
    };
  };
}

/** One product's cluster, which lasts for all kills, and what was measured on it. */
class Column {
  readonly subject: FleetSubject;
  readonly samples: Record<Signal, Sample[]> = { SIGSTOP: [], SIGKILL: [] };
  readonly #cluster: FleetCluster;
  /** A generator runs one step at a time, so the probes and etcd's clients each have their own. */
  readonly #probes = new LoadGenerators();
  readonly #etcdClients = new LoadGenerators();

  constructor(subject: FleetSubject, cluster: FleetCluster) {
    this.subject = subject;
    this.#cluster = cluster;
  }

  async measure(signal: Signal): Promise<void> {
    const isEtcd = this.subject.protocol === 'etcd';
    const nodes = await this.#cluster.nodes();
    const [leader] = nodes as [FleetNode];
    const addresses = nodes.map(({ address }) => address);
    const protocol = isEtcd ? 'etcd' : 'lines';
    const probe = () => runStep(this.#probes, { step: 'probe', protocol, addresses: addresses.slice(1) });
    await probe(); // starts the generator
    const call = await (isEtcd ? etcdCallers(this.#etcdClients) : libraryCallers(this.subject.library))(
      addresses,
    );
    await pause();
    process.kill(leader.pid, signal);
    try {
      const [{ ms: electionMs }, callsMs] = await Promise.all([probe(), call()]);
      this.samples[signal].push({ electionMs, callsMs });
    } finally {
      // A suspended process cannot shut down.
      if (signal === 'SIGSTOP') process.kill(leader.pid, 'SIGKILL');
    }
    await leader.restart();
  }

  async stop(): Promise<void> {
    for (const part of [this.#probes, this.#etcdClients, this.#cluster]) await part[Symbol.asyncDispose]();
  }
}

function linesOf(columns: readonly Column[], signal: Signal): FigureLine[] {
  const row = (name: string, pick: (sample: Sample) => number, unit = 'ms', digits = 0): FigureLine[] =>
    columns.map(({ subject, samples }) => ({
      name: `${SIGNALS[signal]}: ${name}, ${columnNameOf(subject)}`,
      value: spread(samples[signal].map(pick)),
      unit,
      digits,
    }));
  const withGoal = (lines: FigureLine[], goal: string): FigureLine[] =>
    lines.map((line, n) => (columns[n]?.subject.name === SUBJECT_NAMES.library ? { ...line, goal } : line));
  const [atFollower = [], ...otherCalls] = CALLS.map((name, n) =>
    row(name, ({ callsMs }) => callsMs[n] ?? 0),
  );
  const ratios = row(
    'that write / the election',
    ({ callsMs: [ms = 0], electionMs }) => ms / electionMs,
    '×',
    2,
  );
  return [
    ...row('the election', ({ electionMs }) => electionMs),
    ...atFollower,
    ...(signal === 'SIGSTOP' ? withGoal(ratios, `at most ${MAX_RATIO_TO_ELECTION}`) : ratios),
    ...otherCalls.flat(),
  ];
}

export function leaderLossFigure(allSubjects: readonly FleetSubject[], kills: number): Figure {
  const subjects = withOwnClients(allSubjects);
  const signals = Object.keys(SIGNALS) as Signal[];
  return {
    name: LEADER_LOSS_TABLE,
    title: 'Calls that start when the leader dies',
    about:
      `Three nodes, and ${kills} kills of each kind. Each kill starts three calls, on connected clients of the product's own ` +
      "library. Reads are linearizable. etcd's client retries no write, so its caller tries again after an error or 2 s. " +
      'The election lasts until a write succeeds, of which one starts every 5 ms on a new connection to a follower.',
    estimateMs: () => kills * (ROUND_MS.etcd + (subjects.length - 1) * ROUND_MS.raftline),
    async measure(directory) {
      const columns: Column[] = [];
      try {
        for (const subject of subjects)
          columns.push(new Column(subject, await subject.start(mkdtempSync(`${directory}-`))));
        for (let kill = 0; kill < kills; kill += 1)
          for (const signal of signals) for (const column of columns) await column.measure(signal);
      } finally {
        await Promise.all(columns.map(column => column.stop()));
      }
      return signals.flatMap(signal => linesOf(columns, signal));
    },
  };
}
