import { Deadline } from '../deadline.ts';
import type { ClientOperation } from '../history.ts';
import { LIVENESS_TIMEOUT_MS } from '../program-cluster.ts';
import type { NodeStatus } from '../role-monitor.ts';
import { type Property, Violation } from '../violation.ts';
import type { CheckContext } from './check.ts';

/** How long the judge waits for a request that a correct node may leave unanswered. */
export const OPTIONAL_REPLY_TIMEOUT_MS = 700;
/** Long enough for the judge to see a node's new role before the node's messages arrive. */
export const MESSAGE_DELAY_MS = 50;
export const FAST_POLL_INTERVAL_MS = 10;
/** Long enough for a heartbeat and its reply, and shorter than any election timeout. */
export const ROUND_TRIP_MS = 130;
/** The shortest election timeout that the contract allows. */
export const MIN_ELECTION_TIMEOUT_MS = 300;
/** The longest election timeout that the contract allows, and a little more. */
export const ELECTION_WAIT_MS = 1_300;
/** A scenario that needs luck with timers starts no further attempt after this time. */
const ATTEMPTS_BUDGET_MS = 12_000;
const MAX_MISSED_ATTEMPTS = 4;
/** A program without request timeouts blocks on an intercepted connection, so the judge releases it after this time. */
const MAX_INTERCEPTION_MS = LIVENESS_TIMEOUT_MS / 2;
const REQUEST_TIMEOUT_MS = 5_000;
const RETRY_INTERVAL_MS = 100;

export interface Roles {
  readonly leader: string;
  /** Two of the followers, in random order. */
  readonly a: string;
  readonly b: string;
}

/** Commits a write, and names the nodes by their roles at that moment. */
export async function findRoles(context: CheckContext, ids = context.cluster.upIds): Promise<Roles> {
  await context.clients.commit(ids);
  return rolesAround(context, (await context.monitor.waitForLeader(ids)).id, ids);
}

export function rolesAround({ rng }: CheckContext, leader: string, ids: readonly string[]): Roles {
  const [a, b] = rng.shuffled(without(ids, leader));
  if (a === undefined || b === undefined) throw new Error('the scenario needs three nodes');
  return { leader, a, b };
}

export function without(ids: readonly string[], ...excluded: string[]): string[] {
  return ids.filter(id => !excluded.includes(id));
}

/** Repeats a scenario until it has reached the situation that it aims at `count` times, or gives up. */
export async function repeat(count: number, attempt: (round: number) => Promise<boolean>): Promise<void> {
  const deadline = new Deadline(ATTEMPTS_BUDGET_MS);
  for (let reached = 0, missed = 0; reached < count && missed < MAX_MISSED_ATTEMPTS;) {
    if (await attempt(reached + missed + 1)) reached += 1;
    else missed += 1;
    if (deadline.remainingMs === 0) return;
  }
}

/** Sends a request to the leader of the running nodes until it succeeds, and resolves with the reply. */
export async function requestAtLeader(
  { cluster, clients, monitor }: CheckContext,
  request: object,
  property: Property,
): Promise<Readonly<Record<string, unknown>>> {
  let problem = '';
  const attempt = async () => {
    const leader = await monitor.waitForLeader(cluster.upIds);
    const reply = await cluster.node(leader.id).request(request, REQUEST_TIMEOUT_MS);
    problem = `${leader.id}: ${reply.problem}`;
    // A leader may accept a request only once it has committed an entry of its own term.
    if (!reply.ok) await clients.commit(cluster.upIds);
    return reply.ok && reply.fields;
  };
  const fields = await cluster.waitFor(attempt, LIVENESS_TIMEOUT_MS, RETRY_INTERVAL_MS);
  if (fields !== undefined) return fields;
  const message = `${JSON.stringify(request)} did not succeed within ${LIVENESS_TIMEOUT_MS / 1_000} s\nlast attempt at ${problem}`;
  throw new Violation(property, message);
}

/** Fails if a write succeeds at a node that has been cut off from any majority since before the request. */
export async function expectNoCommit(
  { clients }: CheckContext,
  node: string,
  key: string,
  situation: string,
): Promise<ClientOperation> {
  const write = await clients.set(node, key, { timeoutMs: OPTIONAL_REPLY_TIMEOUT_MS });
  if (!write.ok) return write;
  throw new Violation('majority', `${node} acknowledged a write, although ${situation}`, {
    operations: [write],
  });
}

/** Watches for one of these nodes to lead a term after `term`. */
export function watchForLeader(
  { cluster, monitor }: CheckContext,
  ids: readonly string[],
  term: number,
  durationMs: number,
  intervalMs?: number,
): Promise<NodeStatus | undefined> {
  const findNewLeader = async () => {
    const leader = await monitor.findLeader(ids);
    return leader !== undefined && leader.term > term && leader;
  };
  return cluster.watchFor(findNewLeader, durationMs, intervalMs);
}

/**
 * Fails if one of these nodes wins an election, although they are cut off from any majority. Votes for `term` or earlier
 * may have arrived before that.
 */
export async function expectNoElection(
  context: CheckContext,
  ids: readonly string[],
  term: number,
  situation: string,
  durationMs = ELECTION_WAIT_MS,
): Promise<void> {
  const leader = await watchForLeader(context, ids, term, durationMs);
  if (leader !== undefined)
    throw new Violation(
      'electionSafety',
      `${leader.id} became leader in term ${leader.term}, although ${situation}`,
    );
}

/**
 * Leaves `id` as the only node that can lead a cluster of three. It commits an entry with `helper` while the third node is
 * cut off, and then `helper` is killed.
 */
export async function forceElection(context: CheckContext, id: string, helper: string): Promise<void> {
  const { cluster, clients } = context;
  cluster.partition([id, helper]);
  await clients.commit([id, helper]);
  await cluster.kill(helper);
  cluster.heal();
}

/** Leaves `centre` as the only one of five nodes that can reach a majority. */
export function connectOnlyThrough({ cluster }: CheckContext, centre: string, a: string, b: string): void {
  cluster.partition([centre, a, b]);
  cluster.cut([a], [b]);
  cluster.cut([b], [a]);
}

/**
 * Lets one of these nodes win an election, and isolates it before its first AppendEntries arrives. The voters then
 * know the new term, but have no entry of it. Messages must be delayed by `MESSAGE_DELAY_MS`, which this ends.
 */
export async function electAndIsolate(
  { cluster, monitor }: CheckContext,
  ids: readonly string[],
): Promise<NodeStatus> {
  const winner = await monitor.waitForLeader(ids, FAST_POLL_INTERVAL_MS);
  cluster.isolateAll();
  cluster.delay(0);
  return winner;
}

/** Lets a node that lacks committed entries campaign first, with only `voter` to ask. */
export async function offerStaleCandidate(
  context: CheckContext,
  stale: string,
  voter: string,
): Promise<void> {
  const { cluster, clients, monitor } = context;
  const offer = async () => {
    cluster.isolateAll();
    const term = await monitor.highestTerm(voter);
    await cluster.kill(voter);
    // With PreVote the term does not rise, and this waits until the node has certainly timed out.
    await cluster.watchFor(async () => (await monitor.highestTerm(stale)) > term, ELECTION_WAIT_MS);
    // After a restart, the voter knows no leader to protect, and has a whole election timeout before it.
    await cluster.start(voter);
    cluster.recording.addStep(`let ${stale}, which lacks committed entries, ask ${voter} for its vote`);
    const isBehind = (await monitor.highestTerm(stale)) < term;
    cluster.partitionWithoutLoss([stale, voter]);
    return isBehind;
  };
  // If the candidate's term is behind, it is denied before the logs are compared. It learns the term, so try again.
  if (await offer()) {
    await cluster.sleep(ROUND_TRIP_MS);
    await offer();
  }
  await clients.verify([stale, voter]);
  cluster.heal();
  await clients.sync(cluster.ids);
}

/**
 * Delivers the messages that are held back from the leader to `a` only after `a` has acknowledged later entries. Then `a`
 * is the only node with those entries that is left. Returns whether the leader stayed the same for that long.
 */
export async function overtakeMessages(
  context: CheckContext,
  { leader, a, b }: Roles,
  writes: number,
): Promise<boolean> {
  const { cluster, clients, monitor } = context;
  const term = monitor.lastLeaderTerm;
  const deliver = await cluster.intercept(leader, a);
  cluster.partition([b]);
  const hasReconnected = clients.commit([leader, a]).then(() => true);
  if (!(await Promise.race([hasReconnected, cluster.sleep(MAX_INTERCEPTION_MS)]))) deliver();
  await hasReconnected;
  await clients.commitMany([leader, a], '/overtaking', writes);
  cluster.recording.addStep(`${a} has acknowledged ${writes} later writes, which ${b} lacks`);
  cluster.isolateAll();
  const isSameTerm = monitor.lastLeaderTerm === term;
  deliver();
  await cluster.sleep(ROUND_TRIP_MS);
  cluster.partition([leader]);
  await clients.verify([a, b]);
  cluster.heal();
  await clients.sync(cluster.ids);
  return isSameTerm;
}
