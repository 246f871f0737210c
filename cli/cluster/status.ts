import { setTimeout as wait } from 'node:timers/promises';
import { ClientError, connect } from '../../client/client.ts';
import type { MemberStatus, StatusReply } from '../../client/results.ts';
import { tolerableFailures } from '../../src/wire/status.ts';
import { visible } from '../../src/wire/text.ts';
import { ask, clientVerb, type Session } from '../program/client-verb.ts';
import { aligned, count, painted, print, report } from '../program/output.ts';
import type { Call } from '../program/verb.ts';

/** Milliseconds that each member has to answer. */
const TIMEOUT = 1_500;
/** Milliseconds between two updates with `--watch`. */
const PERIOD = 1_000;

export const status = clientVerb({
  name: 'status',
  about: 'shows every member, and says in words what is wrong',
  usage: 'status [--watch]',
  details: `Asks one node for the members, and then each member for its status. REACHABLE shows which members answer this machine. Exits with 0
if the cluster works (a member leads, a majority of the voters answers it, and writes are committed), with 1 if it does not, and with 3
if the first node does not answer.

With --json it prints only the reply of the first node, and exits with 0 if there is one.

  raftline status
  raftline status --watch            every second, until Ctrl-C`,
  flags: { watch: { type: 'boolean', about: 'look again every second, until Ctrl-C' } },
  words: [0, 0],
  perform: (call, session) => (call.flags.watch ? watch(call, session) : show(call, session, '')),
});

async function show(call: Call, session: Session, before: string): Promise<number> {
  let asked: StatusReply;
  try {
    asked = await ask<StatusReply>('status', {}, call, session);
  } catch (error) {
    if (!(error instanceof ClientError) || error.code !== 'CLUSTER_MISMATCH') throw error;
    // The addresses lead to two clusters, which is a finding and not a usage error.
    report(error, 'status');
    return 1;
  }
  if (call.flags.json) return 0;
  const seen = await survey(asked, session);
  await print(before + describe(asked, seen));
  return isAtWork(asked, seen) ? 0 : 1;
}

async function watch(call: Call, session: Session): Promise<number> {
  const stop = new AbortController();
  const stopNow = () => stop.abort();
  if (!session.isPrompt) process.once('SIGINT', stopNow);
  const signal = session.signal ? AbortSignal.any([session.signal, stop.signal]) : stop.signal;
  const clear = process.stdout.isTTY ? '\u001b[H\u001b[2J' : '';
  let last = 0;
  while (!signal.aborted) {
    try {
      last = await show(call, { ...session, signal }, clear);
    } catch (error) {
      if (signal.aborted) break;
      if (clear !== '' && !call.flags.json) process.stdout.write(clear);
      last = report(error, 'status');
      if (last === 2) break;
    }
    await wait(PERIOD, undefined, { signal }).catch(() => {});
  }
  process.off('SIGINT', stopNow);
  return signal.aborted ? 0 : last;
}

/** Asks all members for their status at the same time, except the node that has already answered. */
function survey(asked: StatusReply, { signal }: Session): Promise<Seen[]> {
  const self: MemberStatus = { id: asked.node, address: asked.address, role: 'voter' };
  const isListed = asked.members.some(({ id }) => id === asked.node);
  const members = isListed ? asked.members : [self, ...asked.members];
  return Promise.all(
    members.map(member => (member.id === asked.node ? { member, status: asked } : askMember(member, signal))),
  );
}

async function askMember(member: MemberStatus, signal: AbortSignal | undefined): Promise<Seen> {
  try {
    return { member, status: await statusAt(member, signal, {}) };
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    const why = error.message.replace(/^no node answers: /, '');
    const { code = '' } = error instanceof ClientError ? error : {};
    if (code === 'NODE_UNREACHABLE') return { member, why };
    // A node that has lost its data has no users, and so no login succeeds there. Without one, it answers.
    const status = await statusAt(member, signal, { user: '' }).catch(() => undefined);
    if (status !== undefined) return { member, status };
    if (code === 'NOT_INITIALISED') return { member, why, isOutside: true };
    return { member, why, ...(REFUSALS.has(code) && { isUp: true }) };
  }
}

async function statusAt(
  { address }: MemberStatus,
  signal: AbortSignal | undefined,
  as: { readonly user?: string },
): Promise<StatusReply> {
  const client = connect(address, { failFast: true, timeout: TIMEOUT, ...as });
  try {
    return await client.status(signal && { signal });
  } finally {
    await client.close();
  }
}

/** Errors of a member that works, but does not show its status to this client. */
const REFUSALS: ReadonlySet<string> = new Set(['UNAUTHENTICATED', 'DENIED']);

/** A member, with its status, or the reason why there is none. */
export interface Seen {
  readonly member: MemberStatus;
  readonly status?: StatusReply;
  readonly why?: string;
  /** It answers, but does not show its status to this client. */
  readonly isUp?: true;
  /** It answers that it belongs to no cluster, and tells no more. */
  readonly isOutside?: true;
}

/** Why the node at the address of a member is not that member; undefined if it is. */
function strangeness(asked: StatusReply, { member, status }: Seen): string | undefined {
  if (status === undefined) return undefined;
  if (status.node !== member.id) return 'another node';
  if (status.removed === true) return 'removed';
  // A node that waits for a cluster shows the others as they are.
  if (asked.cluster === null) return undefined;
  if (status.cluster !== asked.cluster) return status.cluster === null ? 'no cluster' : 'another cluster';
  // Two clusters that began with the same list of nodes have the same id.
  const hasOrigins = asked.origin !== undefined && status.origin !== undefined;
  if (hasOrigins && asked.origin !== status.origin) return 'another cluster';
  // The node is new, or it has lost its data. Until it has the log of this cluster, its vote does not count.
  return asked.origin !== undefined && status.origin === undefined ? 'no data' : undefined;
}

/**
 * The members that have answered, without other nodes at their addresses. Only these count for the majority and the
 * leader.
 */
function present(asked: StatusReply, seen: readonly Seen[]): Present[] {
  return seen.flatMap(each =>
    each.status === undefined || strangeness(asked, each) !== undefined
      ? []
      : [{ ...each, status: each.status }],
  );
}

interface Present extends Seen {
  readonly status: StatusReply;
}

/** A member that is more entries behind the leader than this is reported. */
const FAR_BEHIND = 1_000;
const NONE = '–';

/** The whole output of `status`. */
export function describe(asked: StatusReply, seen: readonly Seen[]): string {
  const [head = '', ...rows] = table(asked, seen).map(visible);
  const words = findings(asked, seen).map(visible);
  if (!isAtWork(asked, seen))
    for (const [at, finding] of words.entries()) words[at] = painted('bad', finding);
  const members = rows.map(row => (row.endsWith(' NO') ? painted('bad', row) : row));
  return [visible(heading(asked)), '', painted('heading', head), ...members, '', ...words].join('\n');
}

function heading(asked: StatusReply): string {
  const { node, address, version, stage, level, uptime, rev, keys, cluster } = asked;
  const of = cluster === null ? '' : ` of cluster ${cluster}`;
  const has = `revision ${rev}, ${count(keys, 'key')}`;
  const runs = `stage ${stage}, version ${version}${level === undefined ? '' : `, level ${level}`}`;
  return `${node} at ${address}${of}: ${has}; ${runs}, up ${duration(uptime)}`;
}

function duration(seconds: number): string {
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  const days = Math.floor(hours / 24);
  if (days > 0) return `${days} d ${hours % 24} h`;
  if (hours > 0) return `${hours} h ${minutes % 60} min`;
  return minutes > 0 ? `${minutes} min ${seconds % 60} s` : `${seconds} s`;
}

const HEADER = ['MEMBER', 'ADDRESS', 'ROLE', 'TERM', 'COMMIT', 'APPLIED', 'LAG', 'REACHABLE'];
/** The columns of numbers. */
const NUMBERS: ReadonlySet<number> = new Set([3, 4, 5, 6]);

function table(asked: StatusReply, seen: readonly Seen[]): string[] {
  const leader = leaderOf(present(asked, seen));
  const rows = seen.map(each => {
    const { member, status } = each;
    const lag = leader?.members.find(({ id }) => id === member.id)?.lag;
    const strange = strangeness(asked, each);
    // A single node has no log, and so no term and no indexes. Those of another cluster would mean nothing here.
    const indexes =
      status === undefined || status.role === 'single' || strange !== undefined
        ? [NONE, NONE, NONE]
        : [status.term, status.commit, status.applied];
    const role = strange ?? status?.role ?? member.role;
    const isUp = status !== undefined || each.isUp === true || each.isOutside === true;
    return [member.id, member.address, role, ...indexes, lag ?? NONE, isUp ? 'yes' : 'NO'].map(String);
  });
  return aligned([HEADER, ...rows], NUMBERS);
}

/** The leader with the highest term. An earlier leader may not know yet that it was replaced. */
function leaderOf(here: readonly Present[]): StatusReply | undefined {
  const leaders = here.flatMap(({ status }) => (status.role === 'leader' ? [status] : []));
  return leaders.sort((a, b) => b.term - a.term)[0];
}

/**
 * The leader that the asked node follows, if that leader answers, but shows its status only to others. A leader that no
 * majority hears steps down, and its followers soon know no leader.
 */
function hiddenLeader({ leader }: StatusReply, seen: readonly Seen[]): string | undefined {
  return seen.find(({ member, isUp }) => isUp === true && member.id === leader?.id)?.member.id;
}

/**
 * Whether the cluster works, as seen from this machine: there is a leader that hears a majority and can commit,
 * and a majority answers. A second cluster with data at the addresses of the members needs a decision, so it counts as a fault.
 */
export function isAtWork(asked: StatusReply, seen: readonly Seen[]): boolean {
  if (asked.role === 'single') return true;
  if (asked.role === 'uninitialised' || rivals(asked, seen).length > 0) return false;
  const here = present(asked, seen);
  const { needed, answering } = votersIn(seen, here);
  const leader = leaderOf(here);
  if (isCommitStalled(leader ?? asked)) return false;
  if (leader === undefined) return hiddenLeader(asked, seen) !== undefined && answering >= needed;
  return spareVoters(leader, here) >= 0 && (answering >= needed || hearsUnseen(leader, seen));
}

function isCommitStalled({ stalled }: StatusReply): boolean {
  return stalled?.includes('commit') === true;
}

/**
 * The voters that respond to the leader, but store nothing. A leader of an earlier version does not notice that, so what
 * the members say of their own disks counts too.
 */
function stuckVoters({ members }: StatusReply, here: readonly Present[]): string[] {
  const hasStalledDisk = (id: string) =>
    here.some(({ status }) => status.node === id && status.stalled?.includes('disk'));
  return members
    .filter(
      ({ id, role, active, stuck }) => role === 'voter' && active !== false && (stuck || hasStalledDisk(id)),
    )
    .map(({ id }) => id);
}

/** How many more voters may fail before writes stop. Below 0 they have stopped. */
function spareVoters(leader: StatusReply, here: readonly Present[]): number {
  return tolerableFailures(leader.members) - stuckVoters(leader, here).length;
}

/** What stuck voters mean for writes, unless a notice of the leader says so. */
function stuckQuorum(here: readonly Present[], leader: StatusReply | undefined): string[] {
  if (leader === undefined || isCommitStalled(leader)) return [];
  const stuck = stuckVoters(leader, here);
  const spare = spareVoters(leader, here);
  if (stuck.length === 0 || spare > 0) return [];
  const subject = `${stuck.join(', ')} ${stuck.length === 1 ? 'does' : 'do'} not count towards the majority`;
  return [`${subject}${spare === 0 ? LAST_FAILURE : ': the cluster cannot commit writes'}.`];
}

/** The members that belong to another cluster, and have data of it. */
function rivals(asked: StatusReply, seen: readonly Seen[]): StatusReply[] {
  return seen.flatMap(each => {
    const isRival = strangeness(asked, each) === 'another cluster' && each.status !== undefined;
    return isRival && hasData(each.status) ? [each.status] : [];
  });
}

/** After a restart, a node may not know yet which of its entries are committed. */
function hasData({ rev, log, commit }: StatusReply): boolean {
  return rev > 0 || log.last > commit;
}

/** The problems and their effects, as sentences. Without problems, one sentence says so. */
export function findings(asked: StatusReply, seen: readonly Seen[]): string[] {
  if (asked.role === 'single')
    return ['This is a single node with one copy of the data: no other node can take over when it fails.'];
  if (asked.role === 'uninitialised') return outside(asked, seen);
  if (asked.removed === true) return [asked.notice ?? `${asked.node} was removed from its cluster.`];
  const here = present(asked, seen);
  const leader = leaderOf(here);
  const hidden = leader === undefined ? hiddenLeader(asked, seen) : undefined;
  const wrong = [
    ...silent(seen),
    ...strangers(asked, seen),
    ...choice(asked, seen),
    ...notices(asked, seen),
    ...quorum(asked, seen, here, leader),
    ...(hidden === undefined ? leadership(here, leader) : []),
    ...unheard(here, leader),
    ...stuckQuorum(here, leader),
    ...divergence(here),
  ];
  for (const { id, lag = 0 } of leader?.members ?? []) {
    if (lag > FAR_BEHIND && here.some(({ member }) => member.id === id))
      wrong.push(`${id} is ${count(lag, 'entry', 'entries')} behind the leader.`);
  }
  const held = holds(here);
  if (wrong.length > 0) return [...wrong, ...held];
  const everyone = seen.length === 1 ? 'the only member answers' : `all ${seen.length} members answer`;
  const well = `All is well: ${everyone}, and ${leader?.node ?? hidden} leads.`;
  return [well, ...held, ...discreet(seen), ...frailty(votersIn(seen, here).voters)];
}

/** What a node without a cluster waits for, and where there is data. */
function outside({ node, notice, lost }: StatusReply, seen: readonly Seen[]): string[] {
  const own =
    notice === undefined
      ? [`${node} belongs to no cluster yet: send it init, or start it with --nodes`]
      : notice.split('; ');
  const members = seen.flatMap(({ member, status }) =>
    status === undefined || status.cluster === null ? [] : [{ ...status, address: member.address }],
  );
  const away = seen.flatMap(({ member, why }) => (why === undefined ? [] : [member.id]));
  const elsewhere = members.map(
    status => `${describeData(status)}: see raftline status --address ${status.address}`,
  );
  if (lost === true && members.length === 0 && away.length > 0)
    elsewhere.push(`${away.join(', ')} may have the data, and must not be emptied: start it`);
  return [...own, ...elsewhere].map(sentence => `${sentence}.`);
}

/** A node, its cluster, and how much data it has. */
function describeData({ node, cluster, origin, rev, keys }: StatusReply): string {
  const began = origin === undefined ? '' : `, origin ${origin}`;
  return `${node} has revision ${rev} and ${count(keys, 'key')} of cluster ${cluster}${began}`;
}

/** Two clusters have data, and only the operator knows which to keep. */
function choice(asked: StatusReply, seen: readonly Seen[]): string[] {
  const others = rivals(asked, seen);
  if (others.length === 0) return [];
  const all = [asked, ...others].map(describeData).join('. ');
  return [
    `There are two clusters, and each may have data that the other lacks. ${all}. Keep every data directory, and choose one: ` +
      'raftline recover --help tells how.',
  ];
}

/** Members that work, and show their status only to users with a login, or on their own machine. */
function discreet(seen: readonly Seen[]): string[] {
  const ids = seen.flatMap(({ member, isUp }) => (isUp === true ? [member.id] : []));
  if (ids.length === 0) return [];
  const why = seen.find(({ isUp }) => isUp === true)?.why;
  return [`${ids.join(', ')} ${ids.length === 1 ? 'shows' : 'show'} no more from here: ${why}.`];
}

/** An operator holds the level, and what waits for its release. A member of an earlier version does not know it. */
function holds(here: readonly Present[]): string[] {
  const { level, hold } = here.find(({ status }) => status.hold !== undefined)?.status ?? {};
  if (hold === undefined) return [];
  const since = new Date(hold.since).toISOString().replace('T', ' ').slice(0, 16);
  const refused = hold.refused.length === 0 ? '' : ` Refused until then: ${hold.refused.join(', ')}.`;
  return [
    `The level is held at ${level} since ${since} UTC, so every node can go back to the earlier version. raftline hold-level off releases it.${refused}`,
  ];
}

/** The warning for a healthy cluster that cannot survive one failure. */
function frailty(voters: number): string[] {
  if (voters > 2) return [];
  const all =
    voters === 1 ? 'One voter alone: when it fails' : 'Two voters, and both are needed: when one fails';
  return [`${all}, writes stop. Three outlast the loss of one.`];
}

function silent(seen: readonly Seen[]): string[] {
  return seen.flatMap(({ member, why, isUp, isOutside }) => {
    if (why === undefined || isUp === true) return [];
    return [isOutside === true ? `${why}.` : `${member.id} does not answer: ${why}.`];
  });
}

function strangers(asked: StatusReply, seen: readonly Seen[]): string[] {
  return seen.flatMap(each => {
    const { member, status } = each;
    switch (strangeness(asked, each)) {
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

/** The voters that answer, and have lost their data. */
function losers(seen: readonly Seen[]): string[] {
  return seen.flatMap(({ member, status }) =>
    status?.lost === true && member.role === 'voter' ? [member.id] : [],
  );
}

/** Whether so many voters have lost their data that the others can elect no leader. */
function isMajorityLost(seen: readonly Seen[]): boolean {
  const { voters, needed } = votersIn(seen, []);
  return voters - losers(seen).length < needed;
}

/** The notices of the members for the operator. Several members may have the same one. */
function notices(asked: StatusReply, seen: readonly Seen[]): string[] {
  // Without a leader, no node can be removed. `quorum` tells the way out.
  const lost = isMajorityLost(seen) ? losers(seen) : [];
  const isVain = (notice: string) => lost.some(id => notice.startsWith(`${id} has lost its data`));
  const said = seen.flatMap(each => {
    const strange = strangeness(asked, each);
    const isOwn = strange === undefined || strange === 'no cluster' || strange === 'no data';
    return isOwn && each.status?.notice !== undefined ? each.status.notice.split('; ') : [];
  });
  return [...new Set(said)].filter(notice => !isVain(notice)).map(notice => `${notice}.`);
}

/** The number of voters, of voters that answer, and of voters that are a majority. */
function votersIn(seen: readonly Seen[], here: readonly Present[]) {
  const isVoter = ({ member }: Seen) => member.role === 'voter';
  const voters = seen.filter(isVoter).length;
  const answering = [...here, ...seen.filter(({ isUp }) => isUp === true)].filter(isVoter).length;
  return { voters, answering, needed: majorityOf(voters) };
}

function majorityOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

function quorum(
  asked: StatusReply,
  seen: readonly Seen[],
  here: readonly Present[],
  leader: StatusReply | undefined,
): string[] {
  const { voters, answering, needed } = votersIn(seen, here);
  if (leader === undefined && isMajorityLost(seen)) return [wayOut(asked, seen)];
  if (answering === voters) return [];
  const answer = `${answering} of ${count(voters, 'voter')} ${answering === 1 ? 'answers' : 'answer'}`;
  if (answering < needed && leader !== undefined && hearsUnseen(leader, seen)) {
    if (isCommitStalled(leader)) return [`Only ${answer} from here.`];
    return [
      `Only ${answer} from here; ${leader.node} leads and has heard a majority lately, so writes go on.`,
    ];
  }
  if (answering < needed) {
    return [
      `Only ${answer}, and ${needed} are needed: no writes and no linearizable reads until more are back. If they are lost for good, see raftline recover --help.`,
    ];
  }
  const isLastFailure = answering === needed && (leader === undefined || !isCommitStalled(leader));
  return [`${answer}${isLastFailure ? LAST_FAILURE : ''}.`];
}

/** How a cluster goes on whose last copies are too few to elect a leader. */
function wayOut({ node }: StatusReply, seen: readonly Seen[]): string {
  const lost = losers(seen);
  const others = seen.flatMap(({ member, why }) => (why === undefined ? [] : [member.id]));
  const first = others.length === 0 ? '' : ` First start ${others.join(', ')}, which may have more.`;
  return (
    `${lost.join(', ')} ${lost.length === 1 ? 'has lost its' : 'have lost their'} data. ${node} still has it, but no majority, and must not be emptied.` +
    `${first} To go on with the data of ${node}, stop it, run raftline recover --data DIR --survivor on its directory, and start it again. ` +
    `${lost.join(', ')} then ${lost.length === 1 ? 'joins' : 'join'} again.`
  );
}

const LAST_FAILURE = ': one more failure, and writes stop';

/**
 * Whether a leader has lately heard a majority, including members that do not answer this machine. A member that
 * refuses connections has ended, even if the leader does not know that yet.
 */
function hearsUnseen({ node, members }: StatusReply, seen: readonly Seen[]): boolean {
  const ended = new Set(seen.flatMap(({ member, why }) => (why?.includes('ECONNREFUSED') ? member.id : [])));
  const voters = members.filter(({ role }) => role === 'voter');
  const heard = voters.filter(({ id, active }) => id === node || (active === true && !ended.has(id)));
  return heard.length >= majorityOf(voters.length);
}

/** Members that answer this machine, but not their leader. The network between them is broken. */
function unheard(here: readonly Present[], leader: StatusReply | undefined): string[] {
  if (leader === undefined) return [];
  const answering = new Set(here.map(({ member }) => member.id));
  const lost = leader.members.filter(({ id, active }) => active === false && answering.has(id));
  if (lost.length === 0) return [];
  const ids = lost.map(({ id }) => id).join(', ');
  const words = `${leader.node} leads, but does not hear ${ids}, which ${lost.length === 1 ? 'answers' : 'answer'} from here`;
  const spare = tolerableFailures(leader.members);
  if (spare < 0) return [`${words}: without a majority, no writes and no linearizable reads.`];
  return [`${words}${spare === 0 ? LAST_FAILURE : ''}.`];
}

/**
 * Members with different states after the same entry, which must never happen. Members that have applied different
 * entries cannot be compared.
 */
function divergence(here: readonly Present[]): string[] {
  const byEntry = new Map<number, Map<string, string[]>>();
  for (const { status } of here) {
    const { node, applied, hash } = status;
    if (hash === undefined) continue;
    const byHash = byEntry.get(applied) ?? new Map<string, string[]>();
    byEntry.set(applied, byHash.set(hash, [...(byHash.get(hash) ?? []), node]));
  }
  return [...byEntry].flatMap(([applied, byHash]) => {
    const [most = [], ...others] = [...byHash.values()].sort((a, b) => b.length - a.length);
    return others.map(
      ids =>
        `${ids.join(', ')} and ${most.join(', ')} hold different states after entry ${applied}, as no two members may: ` +
        'keep a copy of each data directory before anything else, and compare them with raftline log --data DIR.',
    );
  });
}

function leadership(here: readonly Present[], leader: StatusReply | undefined): string[] {
  if (leader === undefined) return ['No member that answers is the leader: writes wait until there is one.'];
  return here.flatMap(({ status }) => {
    if (status.leader?.id === leader.node) return [];
    const follows = status.leader === null ? 'knows no leader' : `takes ${status.leader.id} for the leader`;
    return [`${status.node} ${follows}; ${leader.node} leads in term ${leader.term}.`];
  });
}
