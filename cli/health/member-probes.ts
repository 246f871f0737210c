/** Asks each member of a cluster for its status, and decides which of the replies belong to that cluster. */
import { isIP } from 'node:net';
import { ClientError } from '../../client/client.ts';
import { currentPlatform } from '../../client/connection/platform.ts';
import { describeCloseReason, hasCode, socketErrorReason } from '../../client/errors.ts';
import type { MemberStatus, Notice, StatusReply } from '../../client/results.ts';
import { connectWithKnownLookups } from '../../client/tooling/cluster/connections.ts';
import { Resolver } from '../../src/ports/resolver.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { sleep } from '../program/clock.ts';

export const MEMBER_TIMEOUT_MS = 1_500;

/** How a member responded to `status`. */
export type MemberProbe = { readonly member: MemberStatus } & (
  | { readonly is: 'responding'; readonly status: StatusReply }
  /** It is up, but does not allow this client to read its status, or has not checked its password in time. */
  | { readonly is: 'denied'; readonly reason: string }
  /** It belongs to no cluster. Such a node has no users, so it sends remote clients only an error with these facts. */
  | { readonly is: 'uninitialised'; readonly isLost: boolean; readonly notices: readonly Notice[] }
  /** A refused connection shows that the node is down, unless other nodes still hear from it. */
  | {
      readonly is: 'unreachable';
      readonly reason: string;
      readonly isRefused: boolean;
      readonly isUnresolved?: boolean;
    }
);

/**
 * Queries all members concurrently, except the seed node, which has already replied. The lookup of a member's host name
 * may take longer than its probe, up to `lookupTimeoutMs`.
 */
export async function probeMembers(
  seed: StatusReply,
  lookupTimeoutMs: number,
  signal?: AbortSignal,
): Promise<MemberProbe[]> {
  const listed = seed.members.find(({ id }) => id === seed.node);
  const self: MemberStatus = listed ?? { id: seed.node, address: seed.address, role: 'voter' };
  const members = listed ? seed.members : [self, ...seed.members];
  const finished = new AbortController();
  signal?.addEventListener('abort', () => finished.abort(), { signal: finished.signal });
  const timedOut = sleep(lookupTimeoutMs, finished.signal);
  const probe = async (member: MemberStatus): Promise<MemberProbe> => {
    if (member.id === seed.node) return { member, is: 'responding', status: seed };
    const reason = `${member.address} could not be resolved in time`;
    const unresolved = { member, is: 'unreachable', reason, isRefused: false, isUnresolved: true } as const;
    return (
      (await Promise.race([probeName(member, self), timedOut.then(() => unresolved)])) ??
      probeMember(member, signal)
    );
  };
  return Promise.all(members.map(probe)).finally(() => finished.abort());
}

export async function probeMember(
  member: MemberStatus,
  signal: AbortSignal | undefined,
): Promise<MemberProbe> {
  try {
    return { member, is: 'responding', status: await fetchStatus(member, signal, {}) };
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    const { message } = error;
    const failure = error instanceof ClientError ? error.failure : undefined;
    const reason = failure?.code === 'NODE_UNREACHABLE' ? String(failure.reason ?? message) : message;
    if (failure?.refused === true) return { member, is: 'unreachable', reason, isRefused: true };
    // Retry without the login. It fails at a node that has lost its data, and is slow while many clients log in.
    const anonymous = process.env.RAFTLINE_USER
      ? await fetchStatus(member, signal, { user: '' }).catch((cause: Error) => cause)
      : error;
    if (!(anonymous instanceof Error)) return { member, is: 'responding', status: anonymous };
    if (failure?.code === 'NOT_INITIALISED') {
      const { lost = false, notices = [] } = failure as Pick<StatusReply, 'lost' | 'notices'>;
      return { member, is: 'uninitialised', isLost: lost, notices };
    }
    if (failure?.code === 'UNAUTHENTICATED' || failure?.code === 'DENIED')
      return { member, is: 'denied', reason: message };
    if (hasCode(anonymous, 'UNAUTHENTICATED'))
      return { member, is: 'denied', reason: `the login takes over ${MEMBER_TIMEOUT_MS / 1_000} s` };
    return { member, is: 'unreachable', reason, isRefused: false };
  }
}

/** Waits for the lookup of a member's host name. Undefined if it succeeds. */
async function probeName(member: MemberStatus, seed: MemberStatus): Promise<MemberProbe | undefined> {
  const error = await lookupErrorOf(member);
  if (error === undefined) return undefined;
  // Docker and Kubernetes withdraw the name of a node that is down. DNS is at fault only if the seed has none either.
  const isUnresolved = error.code !== 'ENOTFOUND' || (await lookupErrorOf(seed)) !== undefined;
  const reason = `${member.address} ${describeCloseReason(socketErrorReason(error))}`;
  return { member, is: 'unreachable', reason, isRefused: false, isUnresolved };
}

async function lookupErrorOf({ address }: MemberStatus): Promise<NodeJS.ErrnoException | undefined> {
  const { host } = parseAddress(address);
  if (isIP(host) !== 0) return undefined;
  return Resolver.of(currentPlatform())
    .resolve(host)
    .then(
      () => undefined,
      error => error,
    );
}

async function fetchStatus(
  { address }: MemberStatus,
  signal: AbortSignal | undefined,
  login: { readonly user?: string },
): Promise<StatusReply> {
  // An outdated answer does no harm here, since `mismatchOf` checks who has replied.
  await using client = connectWithKnownLookups(address, {
    failFast: true,
    timeout: MEMBER_TIMEOUT_MS,
    ...login,
  });
  return await client.status(signal && { signal });
}

export function statusOf(probe: MemberProbe): StatusReply | undefined {
  return probe.is === 'responding' ? probe.status : undefined;
}

/** Whether the member may be running although it has not answered. */
export function isSilent(probe: MemberProbe): boolean {
  return probe.is === 'unreachable' && !probe.isRefused;
}

export function hasLostData(probe: MemberProbe): boolean {
  return probe.is === 'uninitialised' ? probe.isLost : statusOf(probe)?.lost === true;
}

export function noticesOf(probe: MemberProbe): readonly Notice[] {
  if (probe.is === 'uninitialised') return probe.notices;
  return probe.is === 'responding' ? (probe.status.notices ?? []) : [];
}
/** How the node at a member's address differs from the expected member. The table shows this in place of its role. */
type Mismatch = 'another node' | 'removed' | 'no cluster' | 'another cluster' | 'no data';

export function mismatchOf(seed: StatusReply, probe: MemberProbe): Mismatch | undefined {
  // An uninitialised seed has no cluster id to compare with.
  if (probe.is === 'uninitialised' && seed.cluster !== null) return 'no cluster';
  if (probe.is !== 'responding') return undefined;
  const { member, status } = probe;
  if (status.node !== member.id) return 'another node';
  if (status.removed === true) return 'removed';
  if (seed.cluster === null) return undefined;
  if (status.cluster !== seed.cluster) return status.cluster === null ? 'no cluster' : 'another cluster';
  if (seed.origin === undefined || seed.origin === status.origin) return undefined;
  // A node without an origin is new or has lost its data, and its vote does not count until it has received the log.
  // Otherwise, two clusters have the same id because they were bootstrapped with the same list of nodes.
  return status.origin === undefined ? 'no data' : 'another cluster';
}
