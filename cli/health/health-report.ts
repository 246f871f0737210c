import type { Client } from '../../client/client.ts';
import { hasCode } from '../../client/errors.ts';
import type { StatusReply } from '../../client/results.ts';
import { timeoutOf } from '../../client/tooling/cluster/connections.ts';
import { monotonicNow, sleep } from '../program/clock.ts';
import { formatCount } from '../program/output.ts';
import { ClusterHealth } from './cluster-health.ts';
import type { Health } from './health.ts';
import {
  isSilent,
  MEMBER_TIMEOUT_MS,
  type MemberProbe,
  mismatchOf,
  probeMember,
  probeMembers,
  statusOf,
} from './member-probes.ts';

const COLUMNS = ['MEMBER', 'ADDRESS', 'ROLE', 'TERM', 'COMMIT', 'APPLIED', 'LAG', 'REACHABLE'];
const EMPTY_CELL = '–';

/** What `status` prints, as data for the console. */
export async function reportHealth(client: Client): Promise<Health> {
  return surveyCluster(client, await client.status());
}

export async function surveyCluster(
  client: Client,
  seedStatus: StatusReply,
  signal?: AbortSignal,
): Promise<Health> {
  const startedAt = monotonicNow();
  const probes = await probeMembers(seedStatus, timeoutOf(client), signal);
  // Either those members have just failed, or only this machine cannot reach them, as through a tunnel. The leader and
  // the seed know better than this machine, but need time to notice a failure.
  const isInDoubt = missesLeaderOrMajority(seedStatus, probes);
  if (!isInDoubt && !probes.some(isSilent)) return healthReportOf(seedStatus, probes);
  const untilNoticed = Math.max(0, startedAt + MEMBER_TIMEOUT_MS - monotonicNow());
  const [hasQuorum] = isInDoubt
    ? await Promise.all([confirmQuorum(client, signal), sleep(untilNoticed, signal)])
    : [];
  // Only a new status shows whether they have heard from those members since.
  const latest = await client.status(signal && { signal }).catch(() => undefined);
  const seed = latest?.node === seedStatus.node ? latest : seedStatus;
  const withLatest = async (probe: MemberProbe): Promise<MemberProbe> => {
    if (statusOf(probe) === seedStatus) return { member: probe.member, is: 'responding', status: seed };
    return isInDoubt && statusOf(probe)?.role === 'leader' ? probeMember(probe.member, signal) : probe;
  };
  return healthReportOf(seed, await Promise.all(probes.map(withLatest)), hasQuorum);
}

/**
 * Whether a linearizable read succeeds. With a long election timeout, the nodes' own view of the majority is older than
 * any wait that suits `status`. Undefined if the read is refused for another reason, as at an early stage.
 */
async function confirmQuorum(client: Client, signal: AbortSignal | undefined): Promise<boolean | undefined> {
  try {
    // Every user may list policies.
    await client.request('policies', { limit: 1 }, { timeout: MEMBER_TIMEOUT_MS, signal });
    return true;
  } catch (error) {
    return hasCode(error, 'TIMEOUT', 'NO_LEADER', 'NO_QUORUM', 'LEADER_LOST') ? false : undefined;
  }
}

/** Whether the seed knows a leader, although this machine cannot reach that leader, or no majority of the voters. */
function missesLeaderOrMajority({ leader }: StatusReply, probes: readonly MemberProbe[]): boolean {
  const voters = probes.filter(({ member }) => member.role === 'voter');
  if (leader == null || voters.length === 0) return false;
  const missing = voters.filter(probe => probe.is === 'unreachable');
  return missing.some(({ member }) => member.id === leader.id) || missing.length > (voters.length - 1) / 2;
}

export function healthReportOf(
  seedStatus: StatusReply,
  probes: readonly MemberProbe[],
  hasQuorum?: boolean,
): Health {
  const { state, findings, leader } = new ClusterHealth(seedStatus, probes, hasQuorum);
  const hasPriorities = probes.some(({ member }) => member.priority !== undefined);
  const rows = probes.map(probe => {
    const { id, address, role, priority = 0 } = probe.member;
    const status = statusOf(probe);
    const mismatch = mismatchOf(seedStatus, probe);
    // A standalone node has no term or log indexes, and those of another cluster are not comparable.
    const indexes =
      status === undefined || status.role === 'single' || mismatch !== undefined
        ? [EMPTY_CELL, EMPTY_CELL, EMPTY_CELL]
        : [status.term, status.commit, status.applied];
    const lag = leader?.members.find(member => member.id === id)?.lag ?? EMPTY_CELL;
    const isReachable = probe.is !== 'unreachable';
    const cells = [
      id,
      address,
      mismatch ?? status?.role ?? role,
      ...indexes,
      lag,
      isReachable ? 'yes' : 'NO',
      ...(hasPriorities ? [priority] : []),
    ];
    return { cells: cells.map(String), isReachable };
  });
  const columns = hasPriorities ? [...COLUMNS, 'PRIORITY'] : COLUMNS;
  return { state, heading: formatHeading(seedStatus), columns, rows, findings };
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
