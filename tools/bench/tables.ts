import type { Etcd } from './etcd.ts';
import type { ClientKind, Operation } from './requests.ts';
import {
  cluster,
  echo,
  encrypted,
  etcdCluster,
  type Subject,
  stageZero,
  withAccessControl,
} from './subjects.ts';

/** The concurrency of a measurement. */
export interface Load {
  readonly callers: number;
  /** Pending requests of each caller. */
  readonly depth: number;
  /**
   * Makes this an open loop: requests are sent at a fixed rate, however slow the replies are. The rate is this share of the
   * same callers' closed-loop throughput.
   */
  readonly share?: number;
}

export interface Row {
  readonly name: string;
  readonly subject: Subject;
  readonly clientKind: ClientKind;
  readonly op: Operation;
  /** The length of a value in characters. */
  readonly size: number;
  /** Each written key is then deleted. */
  readonly deletes?: boolean;
  /** The row that this row's throughput is compared with, round by round. */
  readonly baseline?: string;
  /** In an open loop, the row whose rate is used. The default is this row itself. */
  readonly rateOf?: string;
  /** For each load, the minimum throughput relative to the baseline that meets the goal. */
  readonly goals?: readonly number[];
}

export interface Table {
  readonly name: string;
  readonly title: string;
  /** Explains the rows, and how to read them. */
  readonly about: string;
  readonly loads: readonly Load[];
  readonly rows: readonly Row[];
  /** Multiplies the warm-up and the duration of each round. */
  readonly timeScale?: number;
  /** What the cells show in Markdown. */
  readonly shows: 'ratio' | 'latency';
}

const DEFAULT_VALUE_CHARS = 100;
const KIB = 1_024;

const CLOSED_LOOP_LOADS: readonly Load[] = [1, 64, 256].map(callers => ({ callers, depth: 1 }));
const PIPELINED_LOAD: Load = { callers: 16, depth: 64 };
const CONCURRENT_LOAD: Load = { callers: 64, depth: 1 };

const OP_LABELS = { set: 'write', get: 'read' } as const;

export function rowsOf(subject: Subject, clientKind: ClientKind, size = DEFAULT_VALUE_CHARS): Row[] {
  return (['set', 'get'] as const).map(op => ({
    name: `${OP_LABELS[op]}, ${subject.name}`,
    subject,
    clientKind,
    op,
    size,
  }));
}

function deletionRow(subject: Subject): Row {
  const name = `create and delete, ${subject.name}`;
  return { name, subject, clientKind: 'lines', op: 'set', size: DEFAULT_VALUE_CHARS, deletes: true };
}

/** Sets each row's baseline to the row of subject `other` that has the same operation. */
export function comparedWith(other: string, rows: readonly Row[]): Row[] {
  return rows.map(row => ({ ...row, baseline: `${OP_LABELS[row.op]}, ${other}` }));
}

function withLabel(label: string, rows: readonly Row[]): Row[] {
  return rows.map(row => ({
    ...row,
    name: `${row.name}, ${label}`,
  }));
}

function withGoals(goals: Readonly<Record<Operation, readonly number[]>>, rows: readonly Row[]): Row[] {
  return rows.map(row => ({ ...row, goals: goals[row.op] }));
}

function echoComparisonTable(): Table {
  const compared = (subject: Subject) => comparedWith('echo', rowsOf(subject, 'lines'));
  return {
    name: 'limit',
    title: 'Compared with an echo server',
    about:
      'The baseline is a Node.js server that only parses each line, and sends a reply of the same size. Each ' +
      'caller has its own socket. Values have 100 bytes. Reads are linearizable.',
    loads: [...CLOSED_LOOP_LOADS, PIPELINED_LOAD],
    shows: 'ratio',
    rows: [
      ...rowsOf(echo(DEFAULT_VALUE_CHARS), 'lines'),
      ...withGoals({ set: [0, 0, 0, 0.7], get: [0, 0, 0, 0.7] }, compared(stageZero)),
      ...compared(cluster(1)),
      ...withGoals({ set: [0.14, 0.24, 0.4, 0.2], get: [0.7, 0.65, 0.75, 0.7] }, compared(cluster(3))),
      ...compared(cluster(5)),
    ],
  };
}

/** The client for etcd: its own Go client, or its Node client if Go is not installed. */
function etcdClientKind({ hasGoClient }: Etcd): ClientKind {
  return hasGoClient ? 'etcd-go' : 'etcd3';
}

function etcdTable(etcd: Etcd): Table {
  const other = etcdCluster(etcd, 3);
  const raftline = cluster(3);
  const compared = (rows: readonly Row[]) => comparedWith(other.name, rows);
  const withoutSessions = rowsOf(raftline, 'sessionless').filter(row => row.op === 'set');
  return {
    name: 'etcd',
    title: 'Client libraries, compared with etcd',
    about:
      `Both clusters have three nodes and default settings. This is etcd ${etcd.version}. All callers share one client, ` +
      'which is connected to the leader. Values have 100 bytes. Reads are linearizable. ' +
      (etcd.hasGoClient
        ? 'etcd is driven by its own Go client. '
        : 'etcd is driven by its Node.js client (the package etcd3), which is the bottleneck. ' +
          'Install Go to measure with its own Go client. ') +
      "raftline's client uses a session for exactly-once writes, which etcd's clients lack. " +
      '`session: false` turns off exactly-once writes.',
    loads: CLOSED_LOOP_LOADS,
    shows: 'ratio',
    rows: [
      ...rowsOf(other, etcdClientKind(etcd)),
      ...compared(rowsOf(raftline, 'raftline')),
      ...compared(withLabel('session: false', withoutSessions)),
    ],
  };
}

function openLoopTable(etcd: Etcd | undefined): Table {
  const raftline = rowsOf(cluster(3), 'lines');
  const atSameRateAs = (other: string, rows: readonly Row[]): Row[] =>
    rows.map(row => ({ ...row, name: `${row.name}, same rate`, rateOf: `${OP_LABELS[row.op]}, ${other}` }));
  const etcdRows = etcd === undefined ? [] : rowsOf(etcdCluster(etcd, 3), etcdClientKind(etcd));
  return {
    name: 'open',
    title: 'Latency at half the maximum throughput',
    about:
      'An open loop: requests are sent at half the closed-loop throughput of 64 callers. Latency is measured from the ' +
      'scheduled send time. Rows marked “same rate” use the rate of the rows above them. The echo rows show how much ' +
      'latency the load generator adds. The last rows use a client library, like the etcd rows.',
    loads: [{ ...CONCURRENT_LOAD, share: 0.5 }],
    shows: 'latency',
    rows: [
      ...raftline,
      ...atSameRateAs('3 nodes', rowsOf(echo(DEFAULT_VALUE_CHARS), 'lines')),
      ...etcdRows,
      ...(etcd === undefined ? [] : atSameRateAs(`etcd × 3`, rowsOf(cluster(3), 'raftline'))),
    ],
  };
}

const VALUE_SIZES = [
  ['1 KiB', KIB],
  ['10 KiB', 10 * KIB],
  ['100 KiB', 100 * KIB],
] as const;

function securityTable(): Table {
  const plain = cluster(3);
  const goals = { set: [0.95, 0.95], get: [0.95, 0.95] };
  return {
    name: 'security',
    title: 'The cost of access control and TLS',
    about:
      'Three nodes. All callers share one client, which is connected to the leader. Values have 100 bytes.',
    loads: CLOSED_LOOP_LOADS.slice(1),
    shows: 'ratio',
    rows: [
      ...rowsOf(plain, 'raftline'),
      ...withGoals(goals, comparedWith(plain.name, rowsOf(withAccessControl(plain), 'raftline'))),
      ...withGoals(
        { set: [0.7, 0.7], get: [0.7, 0.7] },
        comparedWith(plain.name, rowsOf(encrypted(3), 'raftline')),
      ),
    ],
  };
}

/** Three nodes with larger values, compared with another subject if there is one. */
function largeValueRows(other: Subject | undefined, otherClient: ClientKind, goal: number): Row[] {
  return VALUE_SIZES.flatMap(([label, size]) => {
    const raftline = withLabel(label, rowsOf(cluster(3), 'raftline', size));
    if (other === undefined) return raftline;
    const compared = withGoals(
      { set: [goal], get: [goal] },
      comparedWith(`${other.name}, ${label}`, raftline),
    );
    return [...withLabel(label, rowsOf(other, otherClient, size)), ...compared];
  });
}

function valuesTable(etcd: Etcd | undefined): Table {
  return {
    name: 'values',
    title: 'Larger values',
    about: 'The setup of the table “Client libraries”, with 64 callers and values of 1, 10 and 100 KiB.',
    loads: [CONCURRENT_LOAD],
    shows: 'ratio',
    rows: largeValueRows(etcd && etcdCluster(etcd, 3), etcd ? etcdClientKind(etcd) : 'etcd3', 2),
  };
}

/** Compares this version with another raftline version, to detect performance regressions. */
export function comparisonTables(program: string): Table[] {
  const otherVersion = (size: number) => cluster(size, [], ' of the other version', program);
  const goals = [0.97, 0.97, 0.97, 0.97];
  return [
    {
      name: 'beside',
      title: 'Compared with another version',
      about: `The baseline is ${program}. Each caller has its own socket. Values have 100 bytes. Reads are linearizable.`,
      loads: [...CLOSED_LOOP_LOADS, PIPELINED_LOAD],
      shows: 'ratio',
      rows: [1, 3].flatMap(size => {
        const other = otherVersion(size);
        const raftline = comparedWith(other.name, rowsOf(cluster(size), 'lines'));
        const deletions = deletionRow(other);
        return [
          ...rowsOf(other, 'lines'),
          ...withGoals({ set: goals, get: goals }, raftline),
          deletions,
          { ...deletionRow(cluster(size)), baseline: deletions.name, goals },
        ];
      }),
    },
    {
      name: 'beside-values',
      title: 'Compared with another version, with larger values',
      about: `The baseline is ${program}. 64 callers share one client, which is connected to the leader.`,
      loads: [CONCURRENT_LOAD],
      shows: 'ratio',
      rows: largeValueRows(otherVersion(3), 'raftline', 0.97),
    },
  ];
}

export function transportsTable(): Table {
  const lines = cluster(3, ['--transport', 'lines']);
  const grpc = cluster(3, ['--transport', 'grpc'], ' over gRPC');
  return {
    name: 'transports',
    title: 'JSON lines and gRPC',
    about: 'All callers share one client, which is connected to the leader. Values have 100 bytes.',
    loads: CLOSED_LOOP_LOADS.slice(0, 2),
    shows: 'ratio',
    rows: [
      ...rowsOf(lines, 'raftline'),
      ...comparedWith(lines.name, [
        ...rowsOf(grpc, 'raftline'),
        ...withLabel('gRPC client', rowsOf(grpc, 'grpc')),
      ]),
    ],
  };
}

/** The default tables. The comparison with etcd is left out if there is no etcd. */
export function allTables(etcd: Etcd | undefined): Table[] {
  return [
    echoComparisonTable(),
    ...(etcd ? [etcdTable(etcd)] : []),
    openLoopTable(etcd),
    valuesTable(etcd),
    securityTable(),
  ];
}
