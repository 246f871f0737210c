import { type Client, ClientError, connect } from '../../client/client.ts';
import type { MemberStatus, StatusReply } from '../../client/results.ts';
import { tolerableFailures } from '../../src/wire/status.ts';
import { escapeInvisible } from '../../src/wire/text.ts';
import { sleep } from '../program/clock.ts';
import { type CommandContext, clientCommand, sendRequest } from '../program/command-context.ts';
import { alignColumns } from '../program/layout.ts';
import { colourise, formatCount, print, reportError } from '../program/output.ts';

const MEMBER_TIMEOUT_MS = 1_500;
const WATCH_INTERVAL_MS = 1_000;

export const status = clientCommand({
  name: 'status',
  about: 'shows the health of the cluster and of each member',
  usage: 'status [--watch]',
  details: `Gets the member list from one node, then queries each member. REACHABLE shows which members respond to this machine. Exits
with 0 if the cluster is healthy (there is a leader, it hears a majority of the voters, and writes commit), with 1 if it is not,
and with 3 if the first node does not respond.

With --json, prints only the first node's reply, and exits with 0 if there is one.

  raftline status
  raftline status --watch            every second, until Ctrl-C`,
  flags: { watch: { type: 'boolean', about: 'refresh every second, until Ctrl-C' } },
  perform: ({ flags }, context) => (flags.watch ? watchStatus(context) : printStatus(context, '')),
});

async function printStatus(context: CommandContext, prefix: string): Promise<number> {
  let seedStatus: StatusReply;
  try {
    seedStatus = await sendRequest(context, 'status', {});
  } catch (error) {
    if (!(error instanceof ClientError) || error.code !== 'CLUSTER_MISMATCH') throw error;
    // Report a cluster mismatch as a cluster fault, not as a usage error.
    reportError(error, 'status');
    return 1;
  }
  if (context.isJson) return 0;
  const probes = await probeMembers(seedStatus, context.signal);
  const memoryLines = process.stdout.isTTY ? formatMemory(seedStatus) : '';
  await print(prefix + formatStatus(seedStatus, probes) + memoryLines);
  return isClusterAvailable(seedStatus, probes) ? 0 : 1;
}

async function watchStatus(context: CommandContext): Promise<number> {
  const stopController = new AbortController();
  const requestStop = () => stopController.abort();
  if (!context.isPrompt) process.once('SIGINT', requestStop);
  const signal = context.signal
    ? AbortSignal.any([context.signal, stopController.signal])
    : stopController.signal;
  const clearScreen = process.stdout.isTTY ? '\u001b[H\u001b[2J' : '';
  let exitCode = 0;
  while (!signal.aborted) {
    try {
      exitCode = await printStatus({ ...context, signal }, clearScreen);
    } catch (error) {
      if (signal.aborted) break;
      if (clearScreen !== '' && !context.isJson) process.stdout.write(clearScreen);
      exitCode = reportError(error, 'status');
      if (exitCode === 2) break;
    }
    await sleep(WATCH_INTERVAL_MS, signal);
  }
  process.off('SIGINT', requestStop);
  return signal.aborted ? 0 : exitCode;
}

/** What `status` prints, as data for the console. */
export async function reportHealth(client: Client) {
  const seedStatus = await client.status();
  const probes = await probeMembers(seedStatus);
  const findings = collectFindings(seedStatus, probes);
  const isHealthy = seedStatus.role === 'single' || findings[0]?.startsWith(HEALTHY_PREFIX);
  const state = !isClusterAvailable(seedStatus, probes) ? 'unavailable' : isHealthy ? 'healthy' : 'degraded';
  const rows = memberRows(seedStatus, probes);
  return { state, heading: formatHeading(seedStatus), columns: HEADER, rows, findings } as const;
}

/** Queries all members concurrently, except the seed node, which has already replied. */
function probeMembers(seedStatus: StatusReply, signal?: AbortSignal): Promise<MemberProbe[]> {
  const self: MemberStatus = { id: seedStatus.node, address: seedStatus.address, role: 'voter' };
  const isListed = seedStatus.members.some(({ id }) => id === seedStatus.node);
  const members = isListed ? seedStatus.members : [self, ...seedStatus.members];
  return Promise.all(
    members.map(member =>
      member.id === seedStatus.node ? { member, status: seedStatus } : probeMember(member, signal),
    ),
  );
}

async function probeMember(member: MemberStatus, signal: AbortSignal | undefined): Promise<MemberProbe> {
  try {
    return { member, status: await fetchStatus(member, signal, {}) };
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    const reason = error.message.replace(/^no node is reachable: /, '');
    const { code = '' } = error instanceof ClientError ? error : {};
    if (code === 'NODE_UNREACHABLE') return { member, problem: reason };
    // A node that has lost its data has no users, so every login fails there. Retry without one.
    const status = await fetchStatus(member, signal, { user: '' }).catch(() => undefined);
    if (status !== undefined) return { member, status };
    if (code === 'NOT_INITIALISED') return { member, problem: reason, isOutside: true };
    return { member, problem: reason, ...(AUTH_ERROR_CODES.has(code) && { isUp: true }) };
  }
}

async function fetchStatus(
  { address }: MemberStatus,
  signal: AbortSignal | undefined,
  login: { readonly user?: string },
): Promise<StatusReply> {
  await using client = connect(address, { failFast: true, timeout: MEMBER_TIMEOUT_MS, ...login });
  return await client.status(signal && { signal });
}

/** Error codes from a member that is up, but does not allow this client to read its status. */
const AUTH_ERROR_CODES: ReadonlySet<string> = new Set(['UNAUTHENTICATED', 'DENIED']);

/** A member with its status, or the reason why the status is unavailable. */
export interface MemberProbe {
  readonly member: MemberStatus;
  readonly status?: StatusReply;
  readonly problem?: string;
  /** The member responds, but denies this client access to its status. */
  readonly isUp?: true;
  /** The member responds with NOT_INITIALISED, so it belongs to no cluster. */
  readonly isOutside?: true;
}

/** Why the node at a member's address is not the expected member; undefined if the identity matches. */
function identityMismatch(seedStatus: StatusReply, { member, status }: MemberProbe): string | undefined {
  if (status === undefined) return undefined;
  if (status.node !== member.id) return 'another node';
  if (status.removed === true) return 'removed';
  // An uninitialised seed has no cluster id to compare with.
  if (seedStatus.cluster === null) return undefined;
  if (status.cluster !== seedStatus.cluster)
    return status.cluster === null ? 'no cluster' : 'another cluster';
  // Two clusters that were bootstrapped with the same list of nodes have the same id.
  const hasOrigins = seedStatus.origin !== undefined && status.origin !== undefined;
  if (hasOrigins && seedStatus.origin !== status.origin) return 'another cluster';
  // The node is new or has lost its data. Its vote does not count until it has received this cluster's log.
  return seedStatus.origin !== undefined && status.origin === undefined ? 'no data' : undefined;
}

/** The members that responded and have the expected identity. Only these count towards the majority. */
function respondingMembers(seedStatus: StatusReply, probes: readonly MemberProbe[]): RespondingMember[] {
  return probes.flatMap(probe =>
    probe.status === undefined || identityMismatch(seedStatus, probe) !== undefined
      ? []
      : [{ ...probe, status: probe.status }],
  );
}

interface RespondingMember extends MemberProbe {
  readonly status: StatusReply;
}

const LAG_WARNING_ENTRIES = 1_000;
const EMPTY_CELL = '–';
const HEALTHY_PREFIX = 'All is well';

export function formatStatus(seedStatus: StatusReply, probes: readonly MemberProbe[]): string {
  const [head = '', ...rows] = formatTable(seedStatus, probes).map(escapeInvisible);
  const findings = collectFindings(seedStatus, probes).map(escapeInvisible);
  const findingLines = isClusterAvailable(seedStatus, probes)
    ? findings
    : findings.map(line => colourise('bad', line));
  const members = rows.map(row => (row.endsWith(' NO') ? colourise('bad', row) : row));
  const heading = escapeInvisible(formatHeading(seedStatus));
  return [heading, '', colourise('heading', head), ...members, '', ...findingLines].join('\n');
}

/** The accounts of the memory ledger that hold a megabyte or more, largest first. */
export function formatMemory({ node, memory = {} }: Pick<StatusReply, 'node' | 'memory'>): string {
  const accounts = Object.entries(memory)
    .filter(([, bytes]) => bytes >= 1_000_000)
    .sort(([, a], [, b]) => b - a)
    .map(([account, bytes]) => `${account} ${Math.round(bytes / 1_000_000)} MB`);
  return accounts.length === 0 ? '' : `\n\n${escapeInvisible(`Memory of ${node}: ${accounts.join(', ')}`)}`;
}

function formatHeading(seedStatus: StatusReply): string {
  const { node, address, version, stage, level, uptime, rev, keys, cluster } = seedStatus;
  const clusterNote = cluster === null ? '' : ` of cluster ${cluster}`;
  const dataSummary = `revision ${rev}, ${formatCount(keys, 'key')}`;
  const versionSummary = `stage ${stage}, version ${version}${level === undefined ? '' : `, level ${level}`}`;
  return `${node} at ${address}${clusterNote}: ${dataSummary}; ${versionSummary}, up ${formatUptime(uptime)}`;
}

function formatUptime(seconds: number): string {
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  const days = Math.floor(hours / 24);
  if (days > 0) return `${days} d ${hours % 24} h`;
  if (hours > 0) return `${hours} h ${minutes % 60} min`;
  return minutes > 0 ? `${minutes} min ${seconds % 60} s` : `${seconds} s`;
}

const HEADER = ['MEMBER', 'ADDRESS', 'ROLE', 'TERM', 'COMMIT', 'APPLIED', 'LAG', 'REACHABLE'];
const NUMERIC_COLUMNS: ReadonlySet<number> = new Set([3, 4, 5, 6]);

function formatTable(seedStatus: StatusReply, probes: readonly MemberProbe[]): string[] {
  return alignColumns([HEADER, ...memberRows(seedStatus, probes).map(({ cells }) => cells)], NUMERIC_COLUMNS);
}

function memberRows(seedStatus: StatusReply, probes: readonly MemberProbe[]) {
  const leader = leaderOf(respondingMembers(seedStatus, probes));
  return probes.map(probe => {
    const { member, status } = probe;
    const lag = leader?.members.find(({ id }) => id === member.id)?.lag;
    const mismatch = identityMismatch(seedStatus, probe);
    // A standalone node has no term or log indexes, and those of another cluster are not comparable.
    const indexes =
      status === undefined || status.role === 'single' || mismatch !== undefined
        ? [EMPTY_CELL, EMPTY_CELL, EMPTY_CELL]
        : [status.term, status.commit, status.applied];
    const role = mismatch ?? status?.role ?? member.role;
    const isUp = status !== undefined || probe.isUp === true || probe.isOutside === true;
    const cells = [member.id, member.address, role, ...indexes, lag ?? EMPTY_CELL, isUp ? 'yes' : 'NO'];
    return { cells: cells.map(String), isReachable: isUp };
  });
}

/** The leader with the highest term. An earlier leader may not know yet that it was replaced. */
function leaderOf(responding: readonly RespondingMember[]): StatusReply | undefined {
  const leaders = responding.flatMap(({ status }) => (status.role === 'leader' ? [status] : []));
  return leaders.sort((a, b) => b.term - a.term)[0];
}

/**
 * The id of the seed node's leader, if that leader responds but does not allow this client to read its status. The seed
 * node's view can be trusted, because a leader without a majority steps down.
 */
function leaderWithDeniedStatus({ leader }: StatusReply, probes: readonly MemberProbe[]): string | undefined {
  return probes.find(({ member, isUp }) => isUp === true && member.id === leader?.id)?.member.id;
}

/**
 * Whether the cluster is available as seen from this machine: a leader is in contact with a majority and can commit.
 * Also false if a member's address belongs to a second cluster with data, which the operator must resolve.
 */
export function isClusterAvailable(seedStatus: StatusReply, probes: readonly MemberProbe[]): boolean {
  if (seedStatus.role === 'single') return true;
  if (seedStatus.role === 'uninitialised' || conflictingClusters(seedStatus, probes).length > 0) return false;
  const responding = respondingMembers(seedStatus, probes);
  const { needed, answering } = countVoters(probes, responding);
  const leader = leaderOf(responding);
  if (isCommitStalled(leader ?? seedStatus)) return false;
  if (leader === undefined)
    return leaderWithDeniedStatus(seedStatus, probes) !== undefined && answering >= needed;
  return spareVoters(leader, responding) >= 0 && (answering >= needed || leaderHearsMajority(leader, probes));
}

function isCommitStalled({ stalled }: StatusReply): boolean {
  return stalled?.includes('commit') === true;
}

/**
 * The voters that respond to the leader but persist no entries. Leaders of older versions do not detect such voters, so
 * a voter that itself reports a stalled disk is included too.
 */
function stuckVoters({ members }: StatusReply, responding: readonly RespondingMember[]): string[] {
  const hasStalledDisk = (id: string) =>
    responding.some(({ status }) => status.node === id && status.stalled?.includes('disk'));
  return members
    .filter(
      ({ id, role, active, stuck }) => role === 'voter' && active !== false && (stuck || hasStalledDisk(id)),
    )
    .map(({ id }) => id);
}

/** How many more voters can fail before the quorum is lost. Negative if it is already lost. */
function spareVoters(leader: StatusReply, responding: readonly RespondingMember[]): number {
  return tolerableFailures(leader.members) - stuckVoters(leader, responding).length;
}

/** Describes the effect of stuck voters on writes, unless the leader's notice already does. */
function stuckVoterFindings(responding: readonly RespondingMember[], leader?: StatusReply): string[] {
  if (leader === undefined || isCommitStalled(leader)) return [];
  const stuck = stuckVoters(leader, responding);
  const spareCount = spareVoters(leader, responding);
  if (stuck.length === 0 || spareCount > 0) return [];
  const subject = `${stuck.join(', ')} ${stuck.length === 1 ? 'does' : 'do'} not count towards the majority`;
  return [`${subject}${spareCount === 0 ? NO_SPARE_VOTER_NOTE : ': the cluster cannot commit writes'}.`];
}

/** Members that belong to another cluster and already hold its data. */
function conflictingClusters(seedStatus: StatusReply, probes: readonly MemberProbe[]): StatusReply[] {
  return probes.flatMap(probe => {
    const isConflicting =
      identityMismatch(seedStatus, probe) === 'another cluster' && probe.status !== undefined;
    return isConflicting && hasData(probe.status) ? [probe.status] : [];
  });
}

/** Also checks the log, because a restarted node may not know yet which of its entries are committed. */
function hasData({ rev, log, commit }: StatusReply): boolean {
  return rev > 0 || log.last > commit;
}

/** Returns one sentence for each problem and its effect, or a sentence stating that the cluster is healthy. */
export function collectFindings(seedStatus: StatusReply, probes: readonly MemberProbe[]): string[] {
  if (seedStatus.role === 'single')
    return ['This is a single node with one copy of the data: no other node can take over when it fails.'];
  if (seedStatus.role === 'uninitialised') return uninitialisedFindings(seedStatus, probes);
  if (seedStatus.removed === true)
    return [seedStatus.notice ?? `${seedStatus.node} was removed from its cluster.`];
  const responding = respondingMembers(seedStatus, probes);
  const leader = leaderOf(responding);
  const deniedLeaderId = leader === undefined ? leaderWithDeniedStatus(seedStatus, probes) : undefined;
  const problems = [
    ...unreachableFindings(probes),
    ...mismatchFindings(seedStatus, probes),
    ...splitClusterFindings(seedStatus, probes),
    ...noticeFindings(seedStatus, probes),
    ...quorumFindings(seedStatus, probes, responding, leader),
    ...(deniedLeaderId === undefined ? leadershipFindings(responding, leader) : []),
    ...partitionFindings(responding, leader),
    ...stuckVoterFindings(responding, leader),
    ...divergenceFindings(responding),
  ];
  for (const { id, lag = 0 } of leader?.members ?? []) {
    if (lag > LAG_WARNING_ENTRIES && responding.some(({ member }) => member.id === id))
      problems.push(`${id} is ${formatCount(lag, 'entry', 'entries')} behind the leader.`);
  }
  const holdNotes = levelHoldFindings(responding);
  if (problems.length > 0) return [...problems, ...holdNotes];
  const membersNote = probes.length === 1 ? 'the only member answers' : `all ${probes.length} members answer`;
  const healthyMessage = `${HEALTHY_PREFIX}: ${membersNote}, and ${leader?.node ?? deniedLeaderId} leads.`;
  const toleranceNotes = faultToleranceFindings(countVoters(probes, responding).voters);
  return [healthyMessage, ...holdNotes, ...deniedStatusFindings(probes), ...toleranceNotes];
}

/** Explains what an uninitialised node is waiting for, and which members have data. */
function uninitialisedFindings({ node, notice, lost }: StatusReply, probes: readonly MemberProbe[]) {
  const ownNotices =
    notice === undefined
      ? [`${node} belongs to no cluster yet: send it init, or start it with --nodes`]
      : notice.split('; ');
  const members = probes.flatMap(({ member, status }) =>
    status === undefined || status.cluster === null ? [] : [{ ...status, address: member.address }],
  );
  const unreachableIds = probes.flatMap(({ member, problem }) => (problem === undefined ? [] : [member.id]));
  const dataHints = members.map(
    status => `${describeData(status)}: see raftline status --address ${status.address}`,
  );
  if (lost === true && members.length === 0 && unreachableIds.length > 0)
    dataHints.push(`${unreachableIds.join(', ')} may have the data, and must not be emptied: start it`);
  return [...ownNotices, ...dataHints].map(sentence => `${sentence}.`);
}

/** Describes a node's cluster and the amount of data that the node holds. */
function describeData({ node, cluster, origin, rev, keys }: StatusReply): string {
  const originNote = origin === undefined ? '' : `, origin ${origin}`;
  return `${node} has revision ${rev} and ${formatCount(keys, 'key')} of cluster ${cluster}${originNote}`;
}

/** Reports that two clusters hold data. Only the operator can decide which to keep. */
function splitClusterFindings(seedStatus: StatusReply, probes: readonly MemberProbe[]): string[] {
  const others = conflictingClusters(seedStatus, probes);
  if (others.length === 0) return [];
  const summary = [seedStatus, ...others].map(describeData).join('. ');
  return [
    `There are two clusters, and each may have data that the other lacks. ${summary}. Keep every data directory, and choose one: ` +
      'raftline recover --help tells how.',
  ];
}

/** Reports members that are up, but show their status only to authenticated or local clients. */
function deniedStatusFindings(probes: readonly MemberProbe[]): string[] {
  const ids = probes.flatMap(({ member, isUp }) => (isUp === true ? [member.id] : []));
  if (ids.length === 0) return [];
  const reason = probes.find(({ isUp }) => isUp === true)?.problem;
  return [`${ids.join(', ')} ${ids.length === 1 ? 'shows' : 'show'} no more from here: ${reason}.`];
}

/** Reports a held feature level and the operations that it blocks. Older versions do not report holds. */
function levelHoldFindings(responding: readonly RespondingMember[]): string[] {
  const { level, hold } = responding.find(({ status }) => status.hold !== undefined)?.status ?? {};
  if (hold === undefined) return [];
  const since = new Date(hold.since).toISOString().replace('T', ' ').slice(0, 16);
  const rejectedNote = hold.refused.length === 0 ? '' : ` Refused until then: ${hold.refused.join(', ')}.`;
  return [
    `The level is held at ${level} since ${since} UTC, so every node can go back to the earlier version. raftline hold-level off releases it.${rejectedNote}`,
  ];
}

/** The warning for a healthy cluster that cannot survive one failure. */
function faultToleranceFindings(voters: number): string[] {
  if (voters > 2) return [];
  const summary =
    voters === 1 ? 'One voter alone: when it fails' : 'Two voters, and both are needed: when one fails';
  return [`${summary}, writes stop. Three outlast the loss of one.`];
}

function unreachableFindings(probes: readonly MemberProbe[]): string[] {
  return probes.flatMap(({ member, problem, isUp, isOutside }) => {
    if (problem === undefined || isUp === true) return [];
    return [isOutside === true ? `${problem}.` : `${member.id} does not answer: ${problem}.`];
  });
}

function mismatchFindings(seedStatus: StatusReply, probes: readonly MemberProbe[]): string[] {
  return probes.flatMap(probe => {
    const { member, status } = probe;
    switch (identityMismatch(seedStatus, probe)) {
      case 'another node':
        return [`At ${member.address}, where ${member.id} should be, is ${status?.node}.`];
      case 'another cluster':
        return [
          `${member.id} belongs to another cluster (${status?.cluster}), and does not count in this one.`,
        ];
      case 'no cluster':
        return status?.notice === undefined ? [`${member.id} belongs to no cluster yet.`] : [];
      case 'no data':
        return status?.notice === undefined ? [`${member.id} has no data of this cluster yet.`] : [];
      case 'removed':
        return [`${member.id} says that it was removed from the cluster.`];
      default:
        return [];
    }
  });
}

function votersWithLostData(probes: readonly MemberProbe[]): string[] {
  return probes.flatMap(({ member, status }) =>
    status?.lost === true && member.role === 'voter' ? [member.id] : [],
  );
}

/** Whether so many voters have lost their data that the others can elect no leader. */
function isMajorityLost(probes: readonly MemberProbe[]): boolean {
  const { voters, needed } = countVoters(probes, []);
  return voters - votersWithLostData(probes).length < needed;
}

/** The members' operator notices. Several members may report the same notice. */
function noticeFindings(seedStatus: StatusReply, probes: readonly MemberProbe[]): string[] {
  // Omit notices that advise removing a node, which needs a leader. `quorumFindings` explains how to recover.
  const lost = isMajorityLost(probes) ? votersWithLostData(probes) : [];
  const isObsoleteNotice = (notice: string) => lost.some(id => notice.startsWith(`${id} has lost its data`));
  const reported = probes.flatMap(probe => {
    const mismatch = identityMismatch(seedStatus, probe);
    const isOurMember = mismatch === undefined || mismatch === 'no cluster' || mismatch === 'no data';
    return isOurMember && probe.status?.notice !== undefined ? probe.status.notice.split('; ') : [];
  });
  return [...new Set(reported)].filter(notice => !isObsoleteNotice(notice)).map(notice => `${notice}.`);
}

/** The number of voters, of responding voters, and of voters needed for a majority. */
function countVoters(probes: readonly MemberProbe[], responding: readonly RespondingMember[]) {
  const isVoter = ({ member }: MemberProbe) => member.role === 'voter';
  const voters = probes.filter(isVoter).length;
  const reachable = [...responding, ...probes.filter(({ isUp }) => isUp === true)].filter(isVoter).length;
  return { voters, answering: reachable, needed: majorityOf(voters) };
}

function majorityOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

function quorumFindings(
  seedStatus: StatusReply,
  probes: readonly MemberProbe[],
  responding: readonly RespondingMember[],
  leader: StatusReply | undefined,
): string[] {
  const { voters, answering, needed } = countVoters(probes, responding);
  if (leader === undefined && isMajorityLost(probes)) return [recoveryAdvice(seedStatus, probes)];
  if (answering === voters) return [];
  const answeringText = `${answering} of ${formatCount(voters, 'voter')} ${answering === 1 ? 'answers' : 'answer'}`;
  if (answering < needed && leader !== undefined && leaderHearsMajority(leader, probes)) {
    if (isCommitStalled(leader)) return [`Only ${answeringText} from here.`];
    return [
      `Only ${answeringText} from here; ${leader.node} leads and has heard a majority lately, so writes go on.`,
    ];
  }
  if (answering < needed) {
    return [
      `Only ${answeringText}, and ${needed} are needed: no writes and no linearizable reads until more are back. If they are lost for good, see raftline recover --help.`,
    ];
  }
  const hasNoSpareVoter = answering === needed && (leader === undefined || !isCommitStalled(leader));
  return [`${answeringText}${hasNoSpareVoter ? NO_SPARE_VOTER_NOTE : ''}.`];
}

/** How to recover when too few voters still have data to elect a leader. */
function recoveryAdvice({ node }: StatusReply, probes: readonly MemberProbe[]): string {
  const lost = votersWithLostData(probes);
  const others = probes.flatMap(({ member, problem }) => (problem === undefined ? [] : [member.id]));
  const startOthersHint =
    others.length === 0 ? '' : ` First start ${others.join(', ')}, which may have more.`;
  return (
    `${lost.join(', ')} ${lost.length === 1 ? 'has lost its' : 'have lost their'} data. ${node} still has it, but no majority, and must not be emptied.` +
    `${startOthersHint} To go on with the data of ${node}, stop it, run raftline recover --data DIR --survivor on its directory, and start it again. ` +
    `${lost.join(', ')} then ${lost.length === 1 ? 'joins' : 'join'} again.`
  );
}

const NO_SPARE_VOTER_NOTE = ': one more failure, and writes stop';

/**
 * Whether the leader has recently heard from a majority, including members that this machine cannot reach. A member
 * that refuses connections counts as down, even if the leader has not noticed yet.
 */
function leaderHearsMajority({ node, members }: StatusReply, probes: readonly MemberProbe[]): boolean {
  const stoppedIds = new Set(
    probes.flatMap(({ member, problem }) => (problem?.includes('ECONNREFUSED') ? member.id : [])),
  );
  const voters = members.filter(({ role }) => role === 'voter');
  const activeVoters = voters.filter(
    ({ id, active }) => id === node || (active === true && !stoppedIds.has(id)),
  );
  return activeVoters.length >= majorityOf(voters.length);
}

/** Members that this machine can reach but the leader cannot, which indicates a network partition. */
function partitionFindings(responding: readonly RespondingMember[], leader?: StatusReply): string[] {
  if (leader === undefined) return [];
  const respondingIds = new Set(responding.map(({ member }) => member.id));
  const lost = leader.members.filter(({ id, active }) => active === false && respondingIds.has(id));
  if (lost.length === 0) return [];
  const ids = lost.map(({ id }) => id).join(', ');
  const message = `${leader.node} leads, but does not hear ${ids}, which ${lost.length === 1 ? 'answers' : 'answer'} from here`;
  const spareCount = tolerableFailures(leader.members);
  if (spareCount < 0) return [`${message}: without a majority, no writes and no linearizable reads.`];
  return [`${message}${spareCount === 0 ? NO_SPARE_VOTER_NOTE : ''}.`];
}

/**
 * Reports members whose state hashes differ at the same applied index, which must never happen. Members at different
 * indexes cannot be compared.
 */
function divergenceFindings(responding: readonly RespondingMember[]): string[] {
  const hashesByAppliedIndex = new Map<number, Map<string, string[]>>();
  for (const { status } of responding) {
    const { node, applied, hash } = status;
    if (hash === undefined) continue;
    const nodesByHash = hashesByAppliedIndex.get(applied) ?? new Map<string, string[]>();
    hashesByAppliedIndex.set(applied, nodesByHash.set(hash, [...(nodesByHash.get(hash) ?? []), node]));
  }
  return [...hashesByAppliedIndex].flatMap(([applied, nodesByHash]) => {
    const [largestGroup = [], ...others] = [...nodesByHash.values()].sort((a, b) => b.length - a.length);
    return others.map(
      ids =>
        `${ids.join(', ')} and ${largestGroup.join(', ')} hold different states after entry ${applied}, as no two members may: ` +
        'keep a copy of each data directory before anything else, and compare them with raftline log --data DIR.',
    );
  });
}

function leadershipFindings(responding: readonly RespondingMember[], leader?: StatusReply): string[] {
  if (leader === undefined) return ['No member that answers is the leader: writes wait until there is one.'];
  return responding.flatMap(({ status }) => {
    if (status.leader?.id === leader.node) return [];
    const leaderView =
      status.leader === null ? 'knows no leader' : `takes ${status.leader.id} for the leader`;
    return [`${status.node} ${leaderView}; ${leader.node} leads in term ${leader.term}.`];
  });
}
