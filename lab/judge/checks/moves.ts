import type { ClientOperation } from '../history.ts';
import { Violation } from '../violation.ts';
import type { CheckContext } from './check.ts';

/** How long the judge waits for a request that a correct node may leave unanswered. */
export const OPTIONAL_REPLY_TIMEOUT_MS = 700;
/** Long enough for the judge to see a node's new role before the node's messages arrive. */
export const MESSAGE_DELAY_MS = 50;
const FAST_POLL_INTERVAL_MS = 5;

export interface Roles {
  readonly leader: string;
  /** Two of the followers, in random order. */
  readonly a: string;
  readonly b: string;
}

/** Commits a write, and names the nodes by their roles at that moment. */
export async function findRoles(
  { cluster, clients, monitor, rng }: CheckContext,
  ids = cluster.upIds,
): Promise<Roles> {
  await clients.commit(ids);
  const leader = (await monitor.waitForLeader(ids)).id;
  const [a, b] = rng.shuffled(without(ids, leader));
  if (a === undefined || b === undefined) throw new Error('the scenario needs three nodes');
  return { leader, a, b };
}

export function without(ids: readonly string[], ...excluded: string[]): string[] {
  return ids.filter(id => !excluded.includes(id));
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

/**
 * Lets one of two nodes win an election, and isolates it before its first AppendEntries arrives. The voter then
 * knows the new term, but has no entry of it. Messages must be delayed by `MESSAGE_DELAY_MS`.
 */
export async function electAndIsolate(
  { cluster, monitor }: CheckContext,
  pair: readonly [string, string],
): Promise<{ readonly winner: string; readonly voter: string; readonly term: number }> {
  const winner = await monitor.waitForLeader(pair, FAST_POLL_INTERVAL_MS);
  cluster.partition(...cluster.ids.map(id => [id]));
  cluster.delay(0);
  return { winner: winner.id, voter: winner.id === pair[0] ? pair[1] : pair[0], term: winner.term };
}
