import {
  crowdPerNode,
  FLEET_DATA,
  type FleetColumn,
  type FleetPlan,
  LEASE_TTL_SECONDS,
  MAX_LIBRARY_APPLICATIONS,
  type Quantity,
  userCountOf,
} from './fleet.ts';
import { NODE_COUNT, SUBJECT_NAMES } from './fleet-subjects.ts';
import { spread } from './measure.ts';
import { formatCount, formatRatio } from './report.ts';

const MIB = 1_048_576;

interface FleetRow {
  readonly name: string;
  readonly quantity: Quantity;
  readonly unit: string;
  /** The unit in terms of the quantity. */
  readonly scale: number;
  /** The goal for the line protocol: its description, and its limit given etcd's value. */
  readonly goal?: readonly [text: string, limitOf: (etcd: number) => number];
}

const timesAsFast = (times: number): NonNullable<FleetRow['goal']> => [`${times}×`, etcd => etcd / times];

const ROWS: readonly FleetRow[] = [
  { name: 'the whole fleet has started', quantity: 'startMs', unit: 's', scale: 1_000, goal: timesAsFast(4) },
  { name: 'CPU per application, nodes', quantity: 'nodeCpuMs', unit: 'ms', scale: 1 },
  { name: 'the same on warm nodes', quantity: 'warmNodeCpuMs', unit: 'ms', scale: 1 },
  { name: 'CPU per application, generator', quantity: 'generatorCpuMs', unit: 'ms', scale: 1 },
  { name: 'one change reaches all', quantity: 'changeMs', unit: 'ms', scale: 1, goal: timesAsFast(4) },
  {
    name: 'peak memory of a node',
    quantity: 'peakBytes',
    unit: 'MiB',
    scale: MIB,
    goal: ['2×', etcd => etcd / 2],
  },
  {
    name: 'start with TLS and users',
    quantity: 'usersStartMs',
    unit: 's',
    scale: 1_000,
    goal: timesAsFast(1),
  },
  {
    name: 'the same after all nodes were down',
    quantity: 'usersColdStartMs',
    unit: 's',
    scale: 1_000,
    goal: timesAsFast(1),
  },
  { name: 'all `settings` are ready', quantity: 'settingsStartMs', unit: 's', scale: 1_000 },
  { name: 'one change reaches all `settings`', quantity: 'settingsChangeMs', unit: 'ms', scale: 1 },
  {
    name: '`kill -9` of the leader to the next write',
    quantity: 'failoverMs',
    unit: 'ms',
    scale: 1,
    goal: timesAsFast(8),
  },
  { name: '`kill -STOP` of the leader to the next write', quantity: 'hangFailoverMs', unit: 'ms', scale: 1 },
  { name: 'at rest, CPU of the nodes', quantity: 'restCpuShare', unit: '%', scale: 0.01 },
  { name: 'at rest, written by the nodes', quantity: 'restBytesPerMs', unit: 'kB/s', scale: 1 },
  { name: 'with registrations, CPU', quantity: 'registeredCpuShare', unit: '%', scale: 0.01 },
  { name: 'with registrations, written', quantity: 'registeredBytesPerMs', unit: 'kB/s', scale: 1 },
  { name: 'with the crowd, CPU', quantity: 'crowdCpuShare', unit: '%', scale: 0.01 },
  { name: 'with the crowd, written', quantity: 'crowdBytesPerMs', unit: 'kB/s', scale: 1 },
  {
    name: 'idle CPU of a node',
    quantity: 'idleCpuShare',
    unit: '%',
    scale: 0.01,
    goal: ['1×', etcd => etcd],
  },
  {
    name: 'idle memory of a node',
    quantity: 'idleBytes',
    unit: 'MiB',
    scale: MIB,
    goal: ['60 MiB', () => 60 * MIB],
  },
  {
    name: 'disk writes per day with one renewed lease',
    quantity: 'diskBytesPerDay',
    unit: 'MB',
    scale: 1e6,
    goal: ['50 MB', () => 50e6],
  },
];

export const FLEET_TITLE = 'A fleet of applications';

export function describeFleet(plan: FleetPlan): string {
  const { applications, rounds, kills, restSeconds, idleSeconds, leaseSeconds } = plan;
  return (
    `Three nodes hold ${FLEET_DATA.keys} keys of ${FLEET_DATA.size} bytes. ${formatCount(applications)} applications ` +
    `connect at once, read the keys and watch them. With TLS, ${userCountOf(plan)} of them start, each as its own user. With the client library, ` +
    `${Math.min(applications, MAX_LIBRARY_APPLICATIONS)} of them call \`settings\` in one process. Starts: ${rounds}. Failovers of each kind: ${kills}. At rest, each application watches one key, and the library's fleet has its full size. ` +
    `That is observed for ${plan.fleetRestSeconds} s after ${plan.settleSeconds} s, as is a crowd of ${formatCount(NODE_COUNT * crowdPerNode(plan))} that only listen. Idle nodes are observed for ` +
    `${idleSeconds} s after ${restSeconds} s of rest, and the renewals of a lease with a TTL of ${LEASE_TTL_SECONDS} s for ` +
    `${leaseSeconds} s. A cell has the median, the range, and how many times better that is than etcd. "!" marks a ` +
    'missed goal.'
  );
}

const formatNumber = (value: number): string =>
  value === 0 || value >= 10 ? formatCount(value) : value.toPrecision(2);

function formatRow(
  { name, quantity, unit, scale, goal }: FleetRow,
  columns: readonly FleetColumn[],
): string[] {
  const spreads = columns.map(({ samples }) => spread(samples[quantity] ?? []));
  const [etcd = Number.NaN, raftline = Number.NaN] = spreads.map(({ median }) => median);
  if (spreads.every(({ median }) => Number.isNaN(median))) return [];
  const cells = spreads.map(({ median, min, max }, index) => {
    if (Number.isNaN(median)) return '';
    const range = min === max ? '' : ` (${formatNumber(min / scale)}…${formatNumber(max / scale)})`;
    const ratio = index > 0 && etcd > 0 && median > 0 ? ` **${formatRatio(etcd / median)}×**` : '';
    return `${formatNumber(median / scale)} ${unit}${range}${ratio}`;
  });
  const goalCell = goal === undefined ? '' : `${goal[0]}${raftline > goal[1](etcd) ? ' !' : ''}`;
  return [formatCells([name, ...cells, goalCell])];
}

const formatCells = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`;

/** The goals at rest compare two cells. Those of which a cell was not measured are left out. */
function formatRestGoals(columns: readonly FleetColumn[], plan: FleetPlan): string[] {
  const { etcd, lines, etcdPort, library, otherLibrary } = SUBJECT_NAMES;
  const cell = (name: string, quantity: Quantity): number =>
    spread(columns.find(({ subject }) => subject.name === name)?.samples[quantity] ?? []).median;
  const ratio = (name: string, base: string, quantity: Quantity) =>
    cell(name, quantity) / cell(base, quantity);
  const crowdFactor = (NODE_COUNT * crowdPerNode(plan)) / plan.applications;
  const crowdRatio = cell(lines, 'crowdCpuShare') / cell(lines, 'restCpuShare') / crowdFactor;
  const goals: [name: string, ratio: number, limit?: number][] = [
    ['CPU of the library, to the other version', ratio(library, otherLibrary, 'restCpuShare')],
    ['bytes of the library, to the other version', ratio(library, otherLibrary, 'restBytesPerMs')],
    ['CPU of listeners, to etcd', ratio(lines, etcd, 'restCpuShare'), 1.5],
    ['CPU of listeners on the etcd port, to etcd', ratio(etcdPort, etcd, 'restCpuShare'), 1.5],
    ['CPU per connection of the crowd, to the fleet', crowdRatio, 1],
  ];
  return goals
    .filter(([, value]) => !Number.isNaN(value))
    .map(([name, value, limit]) => {
      const goal = limit === undefined ? '' : ` (goal: at most ${limit}×${value > limit ? ' !' : ''})`;
      return `- at rest, ${name}: ${value.toPrecision(2)}×${goal}`;
    });
}

/** The table as Markdown, followed by the ratios at rest and the causes of any failures. */
export function formatFleet(columns: readonly FleetColumn[], plan: FleetPlan): string {
  const header = ['', ...columns.map(({ subject }) => subject.name), 'goal'];
  const failures = columns.flatMap(({ subject, errors }) => {
    // Ports and revisions would make every message different.
    const causes = errors.map(error => error.replace(/\d{4,}/g, 'N'));
    const countOf = (cause: string) => formatCount(causes.filter(other => other === cause).length);
    return [...new Set(causes)].map(cause => `- ${subject.name}, ${countOf(cause)} × ${cause}`);
  });
  const notes = [...formatRestGoals(columns, plan), ...failures];
  return [
    formatCells(header),
    formatCells(header.map(() => '---')),
    ...ROWS.flatMap(row => formatRow(row, columns)),
    formatCells(['failed or timed out', ...columns.map(({ errors }) => formatCount(errors.length)), '0']),
    ...(notes.length > 0 ? ['', ...notes] : []),
  ].join('\n');
}
