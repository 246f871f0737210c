import { type Client, connect } from '../../../client/client.ts';
import { parseTargets, resolveAddress } from '../../../client/connection/addresses.ts';
import type { ReplyTo } from '../../../client/connection/call.ts';
import { type ClusterId, isSameCluster } from '../../../client/connection/cluster-identity.ts';
import { describeClusters, sightingOf } from '../../../client/connection/cluster-survey.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import type { MemberStatus, StatusReply } from '../../../client/results.ts';
import { switchNode } from '../../../client/tooling/cluster/connections.ts';
import type { Security } from '../../../server/net/security.ts';
import { removedNodeMessage } from '../../../server/peers/handshake.ts';
import { queryNode } from '../../../server/peers/query-node.ts';
import { Resolver } from '../../../src/ports/resolver.ts';
import {
  type Address,
  formatAddress,
  isWildcardHost,
  type NodeAddress,
  parseAddress,
} from '../../../src/wire/address.ts';
import { failure, RaftlineError, rejectRequest } from '../../../src/wire/errors.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import type { OpName } from '../../../src/wire/ops.ts';
import { failed, type Outcome, outcomeOfError } from '../../../src/wire/reply.ts';
import type { ExactFieldsOf } from '../../../src/wire/request-fields.ts';
import { sleep } from '../../program/clock.ts';

const RETRY_DELAY_MS = 500;
/** The delay before trying to join again after the cluster has rejected this node. */
const REJOIN_DELAY_MS = 5_000;
const REQUEST_TIMEOUT_MS = 5_000;
const ADD_LEARNER_TIMEOUT_MS = 5_000;
const STATUS_TIMEOUT_MS = 1_500;
const CATCH_UP_TIMEOUT_MS = 60_000;
/** Extra time for the reply to arrive after the request's own timeout. */
const REPLY_GRACE_MS = 1_000;

export interface JoinOptions {
  /** This node's id and advertised address. */
  readonly self: NodeAddress;
  /** Addresses of any existing members of the cluster. */
  readonly seeds: string | readonly string[];
  /** The cluster id stored in the data directory, if this node is or was a member. */
  readonly cluster?: string | null | undefined;
  /** From this node's `status`. With `cluster`, it shows whether the member at a former address is this very node. */
  readonly incarnation?: string | undefined;
  /** Whether the node should be promoted to a voter. Otherwise it stays a learner. */
  readonly wantsVote: boolean;
  /** Logs progress. The message is prefixed with the node's name. */
  readonly log: (text: string) => void;
  readonly signal: AbortSignal;
  readonly security?: Security | undefined;
  /** The HTTP proxy for connections to other nodes, if there is one. */
  readonly proxy?: string | undefined;
}

/**
 * Adds a running node to a cluster as a learner, and promotes it to a voter once it has caught up. Idempotent. Retries
 * while the cluster is unreachable or busy. Rejects if the cluster rejects the node or has removed it, which only the
 * operator can resolve.
 */
export async function joinCluster(options: JoinOptions): Promise<void> {
  const { seeds, proxy } = options;
  await using client = connect(seeds, { failFast: true });
  // The client library does not support proxies.
  const isDirect = !hasNodeCredentials(options) && proxy === undefined;
  const { send, switchSeed } = isDirect ? createUserSender(client, options) : createNodeSender(options);
  const procedure = new JoinProcedure(send, options);
  // With a direct connection, the client library itself checks that all seeds belong to one cluster.
  if (!isDirect && options.cluster == null) await assertSeedsInOneCluster(options);
  await retry(options, async () => {
    try {
      while (!(await procedure.advance()));
    } catch (error) {
      // A seed may reply but be cut off from its leader, or be waiting to join through this node.
      switchSeed();
      throw error;
    }
  });
}

/** Repeats an idempotent action until it succeeds or fails permanently. Logs each kind of failure once. */
export async function retry<T>(
  { log, signal }: Pick<JoinOptions, 'log' | 'signal'>,
  action: () => Promise<T>,
  { mayRetry = isRetryable, delayMs = RETRY_DELAY_MS } = {},
): Promise<T> {
  const reportedCodes = new Set<string>();
  for (;;) {
    signal.throwIfAborted();
    try {
      return await action();
    } catch (error) {
      if (signal.aborted || !(error instanceof RaftlineError) || !mayRetry(error)) throw error;
      if (!reportedCodes.has(error.code)) log(`cannot join yet, and will retry: ${error.message}`);
      reportedCodes.add(error.code);
    }
    await sleep(delayMs, signal);
  }
}

/**
 * The address at which other nodes reach this one. Without `--advertise`, a node that listens on all interfaces uses
 * the local address of a connection to a seed, and waits until a seed accepts one.
 */
export async function advertisedAddress(
  given: Address | undefined,
  { self, seeds, log, signal }: Pick<JoinOptions, 'self' | 'seeds' | 'log' | 'signal'>,
): Promise<NodeAddress> {
  const { host, port } = given ?? parseAddress(self.address);
  const at = (ownHost: string) => ({ id: self.id, address: formatAddress({ host: ownHost, port }) });
  if (!isWildcardHost(host)) return at(host);
  return retry({ log, signal }, async () => {
    for (const seed of parseTargets(seeds).addresses) {
      const ownHost = await localHostTowards(seed);
      if (ownHost !== undefined) return at(ownHost);
    }
    rejectRequest('NODE_UNREACHABLE', `${seeds} does not respond`, { retry: true });
  });
}

function localHostTowards(address: Address): Promise<string | undefined> {
  const { clock, network } = currentPlatform();
  const { lookup } = Resolver.of({ clock, network });
  return new Promise(resolve => {
    const finish = (host?: string) => {
      timer.stop();
      socket.destroy();
      resolve(host);
    };
    const timer = clock.after(STATUS_TIMEOUT_MS, finish);
    const socket = network
      .connect({ ...address, lookup }, () => finish(socket.localAddress))
      .on('error', () => finish());
  });
}

/** Like `joinCluster`, but also retries after a rejection, and resolves if `signal` is aborted. */
export async function rejoinCluster(options: JoinOptions): Promise<void> {
  await retry(options, () => joinCluster(options), { mayRetry: () => true, delayMs: REJOIN_DELAY_MS }).catch(
    error => {
      if (!options.signal.aborted) throw error;
    },
  );
}

/**
 * Sends a request to any member of the cluster. `timeout` is in milliseconds. Throws a RaftlineError when the request
 * fails, or when no member can be reached.
 */
type SendRequest = <Op extends OpName, Given extends string>(
  op: Op,
  fields: ExactFieldsOf<Op, Given>,
  timeout?: number,
) => Promise<ReplyTo<Op>>;

interface Sender {
  readonly send: SendRequest;
  /** Makes the next request start at the next address. */
  readonly switchSeed: () => void;
}

/** Whether this node has peer credentials. Otherwise it logs in as the user set in the environment. */
function hasNodeCredentials({ security }: JoinOptions): boolean {
  return security?.tls !== undefined || security?.secret !== undefined;
}

function createUserSender(client: Client, { signal }: JoinOptions): Sender {
  const send: SendRequest = async (op, fields, timeout = REQUEST_TIMEOUT_MS) => {
    const outcome = requireMember(op, await client.request(op, fields, { timeout, signal }));
    if (outcome.ok) return outcome;
    throw new RaftlineError(outcome.error);
  };
  return { send, switchSeed: () => switchNode(client, 'cannot add this node') };
}

/** Turns the `status` of a seed that is itself still joining into an error, since its member list is incomplete. */
function requireMember<Op extends OpName>(op: Op, outcome: Outcome): Outcome<ReplyTo<Op>> {
  if (op === 'status' && outcome.ok) {
    const { node, cluster, members } = outcome as StatusReply;
    if (cluster === null || members.length === 0)
      return failed(failure('NOT_INITIALISED', `${node} is not a member of a cluster yet`));
  }
  return outcome as Outcome<ReplyTo<Op>>;
}

const TRY_NEXT_MEMBER_CODES: ReadonlySet<string> = new Set(['NODE_UNREACHABLE', 'NOT_INITIALISED']);

/** Sends one request as this node, or else as the user set in the environment. */
function query(address: string, request: object, timeoutMs: number, options: JoinOptions): Promise<Outcome> {
  const { seeds, security, signal, self } = options;
  const user = hasNodeCredentials(options) ? undefined : parseTargets(seeds).login;
  const login = user && { user: user.user, password: user.password() };
  const proxy = address === self.address ? undefined : options.proxy;
  const queryOptions = { platform: currentPlatform(), security, proxy, login, signal };
  return queryNode({ address }, request, timeoutMs, queryOptions).catch(outcomeOfError);
}

function createNodeSender(options: JoinOptions): Sender {
  let seedIndex = 0;
  const switchSeed = (): void => {
    seedIndex += 1;
  };
  const send: SendRequest = async (op, fields, timeout = REQUEST_TIMEOUT_MS) => {
    const addresses = await resolveSeeds(options);
    for (let attempts = 1; ; attempts += 1) {
      const address = addresses[seedIndex % addresses.length] as string;
      const reply = await query(address, { op, ...fields, timeout }, timeout + REPLY_GRACE_MS, options);
      const outcome = requireMember(op, reply);
      if (outcome.ok) return outcome;
      // This seed may itself be uninitialised, so try the next one.
      if (attempts >= addresses.length || !TRY_NEXT_MEMBER_CODES.has(outcome.error.code))
        throw new RaftlineError(outcome.error);
      switchSeed();
    }
  };
  return { send, switchSeed };
}

/** A host name may stand for several nodes, in any order. A proxy looks up host names itself. */
async function resolveSeeds({ seeds, proxy }: JoinOptions): Promise<string[]> {
  const addressesOf = async (seed: Address): Promise<string[]> => {
    const resolved = proxy === undefined ? await resolveAddress(seed) : [];
    return (resolved.length > 0 ? resolved : [seed]).map(formatAddress).sort();
  };
  return (await Promise.all(parseTargets(seeds).addresses.map(addressesOf))).flat();
}

/** Throws if the seed addresses belong to two different clusters that both have a leader. */
async function assertSeedsInOneCluster(options: JoinOptions): Promise<void> {
  const addresses = parseTargets(options.seeds).addresses.map(formatAddress);
  if (addresses.length < 2) return;
  const sightings = await Promise.all(
    addresses.map(async address => {
      const status = await statusAt(address, options);
      return (status && sightingOf(address, status)) ?? [];
    }),
  );
  const [first, ...rest] = sightings.flat().filter(({ hasLeader }) => hasLeader);
  const other = first && rest.find(sighting => !isSameCluster(first, sighting));
  if (first === undefined || other === undefined) return;
  const message = `${describeClusters(first, other)}; list the nodes of one cluster only`;
  throw new RaftlineError(failure('CLUSTER_MISMATCH', message));
}

/** The status of the node at an address; undefined if the status is unavailable. */
async function statusAt(address: string, options: JoinOptions): Promise<StatusReply | undefined> {
  const status = await query(address, { op: 'status' }, STATUS_TIMEOUT_MS, options);
  return status.ok ? (status as StatusReply) : undefined;
}

/** Whether another attempt may succeed. An unfinished membership change is always safe to retry. */
function isRetryable({ retry, code }: RaftlineError): boolean {
  return retry || code === 'CONFLICT';
}

/** A membership request, and how to recognise that it was applied. */
interface JoinStep {
  /** Describes this node's new state. It is logged after the node's name. */
  readonly message: string;
  isDone(ownMember: MemberStatus | undefined): boolean;
}

/** The steps of joining. If the reply to a step was lost, the member list shows whether it was applied. */
class JoinProcedure {
  readonly #send: SendRequest;
  readonly #options: JoinOptions;
  #pendingStep: JoinStep | undefined;
  /**
   * Whether the cluster is known to recognise this node's data directory, which rules out a wiped node with the same
   * id. True if the directory records the cluster id, or if the cluster has accepted the directory's id.
   */
  #isKnownToCluster: boolean;

  constructor(send: SendRequest, options: JoinOptions) {
    this.#send = send;
    this.#options = options;
    this.#isKnownToCluster = options.cluster != null;
  }

  /** Performs the next join step. Returns true once joining is complete. */
  async advance(): Promise<boolean> {
    const { self, wantsVote } = this.#options;
    const { id, address } = self;
    const status = await this.#send('status', {});
    const { members } = status;
    const ownMember = members.find(member => member.id === id);
    if (this.#pendingStep?.isDone(ownMember) === true) this.#completeStep();
    if (ownMember === undefined) await assertNotRemoved(status, this.#send, this.#options);
    if (ownMember?.address !== address) {
      if (ownMember !== undefined) await assertVacated(ownMember.address, this.#options);
      const message =
        ownMember === undefined ? 'is a learner now, and is catching up' : `has the address ${address} now`;
      this.#pendingStep = { message, isDone: current => current?.address === address };
      await this.#addAsLearner();
      this.#completeStep();
      return false;
    }
    if (!this.#isKnownToCluster) await this.#addAsLearner();
    if (ownMember.role === 'voter' || !wantsVote) return true;
    const voters = members.filter(member => member.role === 'voter').map(member => member.id);
    // Other nodes may join at the same moment. `expect` keeps this request from overwriting their membership changes.
    const change = { members: [...voters, id], expect: voters };
    this.#pendingStep = { message: 'is a voter now', isDone: current => current?.role === 'voter' };
    await this.#send('change-membership', change, CATCH_UP_TIMEOUT_MS);
    this.#completeStep();
    return true;
  }

  /** Adds this node as a learner. The leader rejects the request if this node id belongs to another data directory. */
  async #addAsLearner(): Promise<void> {
    await this.#send('add-learner', { node: { ...this.#options.self } }, ADD_LEARNER_TIMEOUT_MS);
    this.#isKnownToCluster = true;
  }

  #completeStep(): void {
    if (this.#pendingStep !== undefined) this.#options.log(this.#pendingStep.message);
    this.#pendingStep = undefined;
  }
}

/**
 * Throws a retryable error if the responding node is a member that lost its disk and bootstrapped a second cluster.
 * This node is absent from that cluster's member list, but that does not mean that it was removed.
 */
async function assertNotWipedMember(responder: StatusReply, options: JoinOptions): Promise<void> {
  const ownStatus = await statusAt(options.self.address, options);
  const clusterIdOf = ({ cluster, origin }: StatusReply): ClusterId => ({ cluster, origin });
  if (ownStatus === undefined || isSameCluster(clusterIdOf(ownStatus), clusterIdOf(responder))) return;
  const isReplacement = responder.rev >= NEW_CLUSTER_OFFSET && responder.cluster !== ownStatus.cluster;
  if (isReplacement || !ownStatus.members.some(({ id }) => id === responder.node)) return;
  const message = `${responder.node} at ${responder.address} belongs to a second cluster, and may have lost its disk`;
  throw new RaftlineError(failure('CLUSTER_MISMATCH', message, { retry: true }));
}

/**
 * Throws if the member still answers at its former address, so that this node runs on a copy of its data directory.
 * That is permanent: a copy that kept trying would disturb the member's connections, and replace it at its next
 * restart. A node with an empty directory needs no check, since the leader rejects it.
 */
async function assertVacated(formerAddress: string, options: JoinOptions): Promise<void> {
  const { self, cluster, incarnation } = options;
  if (cluster == null) return;
  const occupant = await statusAt(formerAddress, options);
  if (occupant?.node !== self.id || occupant.cluster !== cluster) return;
  // Both addresses may lead to this node.
  if (occupant.incarnation === incarnation) return;
  const problem = `${self.id} still runs at ${formerAddress}, so this data directory is a copy`;
  const advice = `to add a node, give it an empty directory and an --id of its own; to move ${self.id}, stop it before you copy its directory`;
  throw new RaftlineError(failure('CLUSTER_MISMATCH', `${problem}: ${advice}`));
}

async function assertNotRemoved(status: StatusReply, send: SendRequest, options: JoinOptions): Promise<void> {
  const { self, cluster } = options;
  if (cluster == null) return;
  await assertNotWipedMember(status, options);
  if (status.cluster !== cluster) return;
  const voters = status.members.filter(member => member.role === 'voter').map(member => member.id);
  // The responding node may be stale. A no-op membership change goes to the leader, which has the latest members.
  const noOpChange = { members: voters, expect: voters };
  const reply = await send('change-membership', noOpChange, ADD_LEARNER_TIMEOUT_MS);
  if (reply.members.some(member => member.id === self.id)) return;
  throw new RaftlineError(failure('CLUSTER_MISMATCH', removedNodeMessage(self.id), { removed: true }));
}
