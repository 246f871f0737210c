import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join as joinPath } from 'node:path';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { DataDirectory } from '../../../server/disk/data-directory.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { DEFAULT_SEGMENT_BYTES } from '../../../server/disk/segmented-log.ts';
import { type NodeOptions, TRANSPORTS, type TransportName } from '../../../server/node/options.ts';
import { queryNode } from '../../../server/peers/query-node.ts';
import {
  type CompactionLimits,
  DEFAULT_COMPACTION_LIMITS,
  MAX_SNAPSHOT_INTERVAL_BYTES,
  MIN_SNAPSHOT_INTERVAL_BYTES,
} from '../../../server/replica/snapshots/compaction.ts';
import {
  FIRST_STAGE_WITH_DATA,
  STAGE_CHOICES,
  STAGES,
  type Stage,
  stageNumberOf,
} from '../../../server/stages/stages.ts';
import { DEFAULT_HISTORY, type HistoryBounds } from '../../../server/state/history.ts';
import { systemPlatform } from '../../../src/ports/platform.ts';
import { DEFAULT_TIMING, type Timing } from '../../../src/raft/core.ts';
import { closestNodeId } from '../../../src/text/suggestions.ts';
import {
  type Address,
  formatAddress,
  isNodeId,
  NODE_ID_RULE,
  type NodeAddress,
  parseAddress,
  parseNodes,
} from '../../../src/wire/address.ts';
import { RaftlineError } from '../../../src/wire/errors.ts';
import { BOOTSTRAP_DELAY_MS } from '../../../src/wire/limits.ts';
import { OPS } from '../../../src/wire/ops.ts';
import type { SentRequest } from '../../../src/wire/request-fields.ts';
import { type Flags, type Invocation, namesOf } from '../../program/command-spec.ts';
import { LOG_FORMATS, type LogFormat } from './node-log.ts';
import { type FlagOrigins, readSecurity, rejectOption, SECURITY_FLAGS } from './security-options.ts';

const { tick, heartbeatTicks, electionTicks } = DEFAULT_TIMING;

/** These must be the same on every node. */
const TIMING_FLAGS = {
  tick: { type: 'milliseconds', about: `tick interval in milliseconds, from stage 5 (default: ${tick})` },
  heartbeat: {
    type: 'milliseconds',
    about: `heartbeat interval in milliseconds (default: ${heartbeatTicks * tick})`,
  },
  'election-timeout': {
    type: 'milliseconds',
    about: `election timeout in milliseconds, randomised to between 1 and 2 times this value; use at least four round trips (default: ${electionTicks * tick})`,
  },
} satisfies Flags;

export function readTiming({ flags }: ServeInvocation): Timing | undefined {
  const names = namesOf(TIMING_FLAGS).filter(name => flags[name] !== undefined);
  if (names.length === 0) return undefined;
  const tickMs = flags.tick ?? tick;
  const toTicks = (name: keyof typeof TIMING_FLAGS, defaultTicks: number) =>
    Math.max(1, Math.round((flags[name] ?? defaultTicks * tick) / tickMs));
  const timing = {
    tick: tickMs,
    heartbeatTicks: toTicks('heartbeat', heartbeatTicks),
    electionTicks: toTicks('election-timeout', electionTicks),
  };
  if (timing.electionTicks < timing.heartbeatTicks * 2) {
    const message = 'or every lost heartbeat would cause an election';
    rejectOption(`--election-timeout must be at least twice --heartbeat, ${message}`);
  }
  return timing;
}

/** Rejects two listeners on one address. Otherwise the bind error would wrongly blame another process. */
function assertDistinctAddresses(addresses: Readonly<Record<string, Address | undefined>>): void {
  const flags = new Map<string, string>();
  for (const [flag, address] of Object.entries(addresses)) {
    if (address === undefined || address.port === 0) continue;
    const text = formatAddress(address);
    const other = flags.get(text);
    if (other !== undefined)
      rejectOption(`--${flag}: ${text} is already the address of --${other}: choose another port`);
    flags.set(text, flag);
  }
}

const COMPACTION_FLAGS = {
  'compact-entries': {
    type: 'integer',
    value: 'N',
    about: `compact the log after this many entries, from stage 7 (default: ${DEFAULT_COMPACTION_LIMITS.entries})`,
    min: 1,
  },
  'compact-bytes': {
    type: 'integer',
    value: 'BYTES',
    about: `also compact the log after this many bytes (default: 16 times the size of the last snapshot, from ${MIN_SNAPSHOT_INTERVAL_BYTES} to ${MAX_SNAPSHOT_INTERVAL_BYTES}, or more if that snapshot exceeds 16 MiB; with a heap below 512 MiB, an eighth of the heap)`,
    min: 1,
  },
  'catch-up-bytes': {
    type: 'integer',
    value: 'BYTES',
    about: `maximum bytes of log that a leader retains for lagging followers (default: ${DEFAULT_COMPACTION_LIMITS.catchUp})`,
    min: 1,
  },
  'tail-entries': {
    type: 'integer',
    value: 'N',
    about: `entries to keep in the log after compaction, for slightly lagging followers (default: ${DEFAULT_COMPACTION_LIMITS.tail})`,
  },
  'segment-bytes': {
    type: 'integer',
    value: 'BYTES',
    about: `size at which a new log file is started; compaction deletes only whole files (default: ${DEFAULT_SEGMENT_BYTES})`,
    min: 4_096,
  },
} satisfies Flags;

function readLimits({ flags }: ServeInvocation): CompactionLimits | undefined {
  const {
    'compact-entries': entries,
    'compact-bytes': bytes,
    'catch-up-bytes': catchUp,
    'tail-entries': tail,
  } = flags;
  if ([entries, bytes, catchUp, tail].every(value => value === undefined)) return undefined;
  return {
    entries: entries ?? DEFAULT_COMPACTION_LIMITS.entries,
    ...(bytes !== undefined && { bytes }),
    ...(catchUp !== undefined && { catchUp }),
    ...(tail !== undefined && { tail }),
  };
}

const { revisions, characters } = DEFAULT_HISTORY;

/** How much history a node keeps for watches. */
const HISTORY_FLAGS = {
  'history-revisions': {
    type: 'integer',
    value: 'N',
    about: `revisions of history to retain for watches, from stage 4 (default: ${revisions})`,
    min: 1,
  },
  'history-time': {
    type: 'duration',
    about:
      'minimum history retention for watches, changes and export --at, such as 90s, 30m, 12h or 7d; use the same on every node',
  },
  'history-size': {
    type: 'integer',
    value: 'N',
    about: `maximum size of the history, in characters of keys and values (default: ${characters})`,
    min: 1,
  },
} satisfies Flags;

export function readHistory({ flags }: ServeInvocation): HistoryBounds | undefined {
  const { 'history-revisions': maxRevisions, 'history-time': time, 'history-size': size } = flags;
  if (maxRevisions === undefined && size === undefined && time === undefined) return undefined;
  return {
    revisions: maxRevisions ?? revisions,
    characters: size ?? characters,
    ...(time !== undefined && { time }),
    // With `--etcd` and no explicit limit, the node keeps additional history while it has spare memory.
    ...(flags.etcd !== undefined && (maxRevisions ?? size) === undefined && { extendedTime: time }),
  };
}

const lastStage = STAGES.at(-1)?.number ?? 0;

export const SERVE_FLAGS = {
  config: {
    type: 'string',
    value: 'FILE',
    about: 'a config file with one "option = value" per line, such as "data = /var/lib/raftline"',
  },
  id: { type: 'string', value: 'ID', about: 'the id of this node in --nodes; n1 for a single node' },
  listen: {
    type: 'string',
    value: 'ADDRESS',
    about: 'the address to listen on (default: its address in --nodes, or 127.0.0.1:7001)',
  },
  nodes: {
    type: 'string',
    value: 'n1=…,n2=…',
    about: 'all nodes of the cluster, including this one; use the same list on every node',
  },
  join: { type: 'string', value: 'A[,B…]', about: 'members of the cluster that this node should join' },
  advertise: {
    type: 'string',
    value: 'ADDRESS',
    about:
      'with --join or --discovery: the address at which other nodes reach this one (default: --listen; if that is 0.0.0.0, the IP address from which this node reaches the cluster)',
  },
  discovery: {
    type: 'string',
    value: 'A[,B…]/TOKEN',
    about: 'a running cluster to use for discovery, and a token that identifies the new cluster',
  },
  size: { type: 'integer', value: 'N', about: 'with --discovery: the number of initial voters', min: 1 },
  data: {
    type: 'string',
    value: 'DIR',
    about: `the data directory of this node; required from stage ${FIRST_STAGE_WITH_DATA} on`,
  },
  temporary: {
    type: 'boolean',
    about: 'bootstrap a single-node cluster, and remove its data when it stops; for tests',
  },
  stage: {
    type: 'string',
    value: 'STAGE',
    about: `which stage of the course to run, by number or name (default ${lastStage})`,
  },
  transport: {
    type: 'string',
    value: TRANSPORTS.join('|'),
    about: 'the transport between nodes; use the same on every node (default: lines, or grpc at stage 3)',
  },
  'grpc-listen': { type: 'string', value: 'ADDRESS', about: 'a separate address for gRPC clients' },
  ...SECURITY_FLAGS,
  ...TIMING_FLAGS,
  'leader-priority': {
    type: 'integer',
    value: 'N',
    about:
      'from 0 to 100: the leader hands over to the healthy voter with the highest priority above its own, from stage 6 (default: 0)',
    max: 100,
  },
  ...COMPACTION_FLAGS,
  ...HISTORY_FLAGS,
  http: {
    type: 'string',
    value: 'ADDRESS',
    about: 'a separate address for HTTP: /livez, /readyz, /metrics, and GET /keys/…',
  },
  etcd: {
    type: 'string',
    value: 'ADDRESS',
    about: 'a separate address for etcd clients, such as 127.0.0.1:2379',
  },
  'token-ttl': {
    type: 'duration',
    about: 'how long an unused auth token of an etcd client stays valid; 0 disables expiry (default: 5m)',
    min: 0,
  },
  'log-format': { type: 'string', value: LOG_FORMATS.join('|'), about: 'the log format (default: text)' },
  'peer-proxy': {
    type: 'string',
    value: 'http://ID@ADDRESS',
    about: 'an HTTP proxy (CONNECT) for the connections to other nodes; the lab uses it to cut links',
  },
  'hold-level': {
    type: 'boolean',
    about:
      'keep the feature level of data from an older version, so that the upgrade can be rolled back; prefer RAFTLINE_HOLD_LEVEL, since an older version would reject this option',
  },
  'stop-with-stdin': {
    type: 'boolean',
    about: 'stop when standard input ends, so that the node exits with the process that started it',
  },
} satisfies Flags;

export type ServeInvocation = Invocation<typeof SERVE_FLAGS> & FlagOrigins;

export function readLogFormat({ flags }: ServeInvocation): LogFormat {
  const name = flags['log-format'] ?? 'text';
  const format = LOG_FORMATS.find(candidate => candidate === name);
  if (format !== undefined) return format;
  rejectOption(`--log-format ${name}: unknown format; use ${LOG_FORMATS.join(' or ')}`);
}

export function readStage({ flags }: ServeInvocation): Stage {
  const number = flags.stage === undefined ? lastStage : stageNumberOf(flags.stage);
  const stage = STAGES.find(candidate => candidate.number === number);
  if (stage !== undefined) return stage;
  rejectOption(`--stage ${flags.stage}: unknown stage; the stages are ${STAGE_CHOICES}`);
}

function parseFlag<Name extends keyof typeof SERVE_FLAGS, T>(
  flags: Partial<Record<NoInfer<Name>, string>>,
  name: Name,
  read: (value: string) => T,
): T | undefined {
  try {
    return flags[name] === undefined ? undefined : read(flags[name]);
  } catch (error) {
    if (error instanceof RaftlineError) rejectOption(`--${name}: ${error.message}`);
    throw error;
  }
}

export function readOptions(invocation: ServeInvocation, stage: Stage): NodeOptions {
  const { flags } = invocation;
  const nodes = parseFlag(flags, 'nodes', parseNodes);
  const id = readId(flags.id, nodes);
  const ownAddress = nodes?.find(node => node.id === id)?.address ?? '127.0.0.1:7001';
  const listen = parseFlag(flags, 'listen', parseAddress) ?? parseAddress(ownAddress);
  const peerProxy = parseFlag(flags, 'peer-proxy', readProxy);
  if (flags.temporary && flags.data !== undefined)
    rejectOption('--data and --temporary are mutually exclusive');
  const data = flags.temporary ? joinPath(tmpdir(), `raftline-temporary-${randomUUID()}`) : flags.data;
  const timing = readTiming(invocation);
  const envTransport = process.env.RAFTLINE_TRANSPORT || undefined;
  const transport =
    parseFlag(flags, 'transport', name => readTransport(name, stage)) ??
    (envTransport === undefined || stage.number === 3 ? undefined : readTransport(envTransport, stage));
  const grpcListen = parseFlag(flags, 'grpc-listen', parseAddress);
  const http = parseFlag(flags, 'http', parseAddress);
  const etcd = parseFlag(flags, 'etcd', value => parseAddress(value, 2_379));
  assertDistinctAddresses({ listen, 'grpc-listen': grpcListen, http, etcd });
  const limits = readLimits(invocation);
  const history = readHistory(invocation);
  if (!stage.hasPeers && nodes !== undefined && nodes.length > 1) {
    rejectOption(`--nodes: stage ${stage.number} (${stage.title}) runs one node, not ${nodes.length}`);
  }
  if (stage.hasPeers && nodes === undefined && stage.number < OPS.init.stage) {
    rejectOption(
      `missing option --nodes: stage ${stage.number} needs every node of the cluster, the leader first`,
    );
  }
  if (stage.number >= FIRST_STAGE_WITH_DATA && !data) {
    const hint =
      stage.number < OPS.init.stage
        ? ''
        : ', as in --data DIR; to try raftline on one node that joins no cluster, use --temporary';
    rejectOption(`missing option --data: stage ${stage.number} needs a directory for this node's log${hint}`);
  }
  if (data && /^~(?:\/|$)|\$(?:\{|[A-Z_]{2,})/.test(data) && !existsSync(data)) {
    rejectOption(`--data ${data}: ~ and variables are expanded only by a shell: use the full path`);
  }
  const security = readSecurity(invocation, { id, listen, hasPeers: stage.hasPeers });
  return {
    platform: systemPlatform,
    id,
    listen,
    security,
    ...(nodes && { nodes, bootstrapDelayMs: BOOTSTRAP_DELAY_MS }),
    ...(transport && { transport }),
    ...(grpcListen && { grpcListen }),
    ...(http && { http }),
    ...(etcd && { etcd }),
    ...(peerProxy && { peerProxy }),
    ...(timing && { timing }),
    ...(flags['leader-priority'] !== undefined && { leaderPriority: flags['leader-priority'] }),
    ...(limits && { limits }),
    ...(flags['segment-bytes'] !== undefined && { segmentBytes: flags['segment-bytes'] }),
    ...(history && { history }),
    ...(flags['token-ttl'] !== undefined && { tokenTtlMs: flags['token-ttl'] }),
    ...(flags['hold-level'] && { holdsLevel: true }),
    ...(data && stage.number >= FIRST_STAGE_WITH_DATA && { data }),
  };
}

/** Makes a running node a member of a cluster. */
export type ClusterBootstrap = (
  self: NodeAddress & { readonly incarnation: string | undefined },
  log: (text: string) => void,
  signal: AbortSignal,
) => Promise<void>;

export async function readClusterBootstrap(
  { flags }: ServeInvocation,
  stage: Stage,
  { data, nodes, security, peerProxy: proxy }: NodeOptions,
): Promise<ClusterBootstrap | undefined> {
  const { join, discovery, size } = flags;
  const temporary = flags.temporary === true || undefined;
  const bootstrapFlags = Object.entries({ nodes, join, discovery, temporary }).filter(
    ([, value]) => value !== undefined,
  );
  const names = bootstrapFlags.map(([name]) => `--${name}`);
  if (names.length > 1) rejectOption(`${names.join(' and ')} are mutually exclusive`);
  if (size !== undefined && discovery === undefined) rejectOption('--size requires --discovery');
  if (temporary && stage.number < OPS.init.stage)
    rejectOption(`--temporary needs stage ${OPS.init.stage} or later; this is ${stage.number}`);
  if (temporary) return self => bootstrapSingleNode(self, security);
  const target = join ?? discovery;
  if (target === undefined) return undefined;
  const minStage = OPS['add-learner'].stage;
  if (stage.number < minStage || data === undefined) {
    rejectOption(`${names[0]}: members are fixed before stage ${minStage}; this is ${stage.number}`);
  }
  const { advertisedAddress, joinCluster } = await import('./join.ts');
  const advertised = parseFlag(flags, 'advertise', parseAddress);
  if (join !== undefined) {
    const seeds = join;
    return async (node, log, signal) => {
      const self = await advertisedAddress(advertised, { self: node, seeds, log, signal });
      const cluster = new DataDirectory(REAL_FILE_SYSTEM, data).readIdentity()?.cluster;
      const { incarnation } = node;
      await joinCluster({ self, seeds, cluster, incarnation, wantsVote: true, log, signal, security, proxy });
    };
  }
  if (size === undefined) rejectOption('missing option --size: give the number of initial voters');
  const { formCluster, parseDiscoveryTarget } = await import('./discovery.ts');
  const discoveryTarget = parseDiscoveryTarget(target);
  return async (node, log, signal) => {
    const self = await advertisedAddress(advertised, {
      self: node,
      seeds: discoveryTarget.addresses,
      log,
      signal,
    });
    await formCluster({ discoveryTarget, size, self, data, log, signal, security, proxy });
  };
}

const INIT_TIMEOUT_MS = 5_000;

/** Runs after listening, because the address is not known earlier if the system chooses the port. */
async function bootstrapSingleNode(self: NodeAddress, security: NodeOptions['security']): Promise<void> {
  const request: SentRequest<'init'> = { op: 'init', nodes: { [self.id]: self.address } };
  const outcome = await queryNode(self, request, INIT_TIMEOUT_MS, { platform: currentPlatform(), security });
  if (!outcome.ok) throw new RaftlineError(outcome.error);
}

function readId(id: string | undefined, nodes: readonly NodeAddress[] | undefined): string {
  const knownIds = nodes?.map(node => node.id);
  if (id === undefined) {
    if (knownIds !== undefined && knownIds.length > 1) {
      rejectOption(`missing option --id: which of ${knownIds.join(', ')} is this node?`);
    }
    return knownIds?.[0] ?? 'n1';
  }
  if (!isNodeId(id)) rejectOption(`--id ${JSON.stringify(id)}: use ${NODE_ID_RULE}`);
  if (knownIds !== undefined && !knownIds.includes(id)) {
    const suggestion = closestNodeId(id, knownIds);
    const hint = suggestion === undefined ? `it has ${knownIds.join(', ')}` : `did you mean ${suggestion}?`;
    rejectOption(`--id ${id} is not in --nodes: ${hint}`);
  }
  return id;
}

function readProxy(text: string): string {
  const match = /^http:\/\/([^@/]+)@(.+)$/.exec(text);
  if (match?.[1] === undefined || match[2] === undefined || !isNodeId(match[1])) {
    rejectOption(`${JSON.stringify(text)} is not http://ID@host:port`);
  }
  return `http://${match[1]}@${formatAddress(parseAddress(match[2]))}`;
}

function readTransport(name: string, stage: Stage): TransportName {
  const transport = TRANSPORTS.find(candidate => candidate === name);
  if (transport === undefined) {
    rejectOption(`${JSON.stringify(name)}: unknown transport; use ${TRANSPORTS.join(' or ')}`);
  }
  if (stage.number === 3 && transport !== 'grpc') {
    rejectOption(`${transport}: stage 3 uses only gRPC; stage 2 is the same over lines`);
  }
  return transport;
}
