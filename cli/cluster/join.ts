import { setTimeout as wait } from 'node:timers/promises';
import { parseTargets } from '../../client/addresses.ts';
import { type Client, connect, type Fields } from '../../client/client.ts';
import { type ClusterId, isSameCluster } from '../../client/cluster-identity.ts';
import { describeClusters, sightingOf } from '../../client/cluster-survey.ts';
import type { MemberStatus, MembersReply, StatusReply } from '../../client/results.ts';
import { askNode } from '../../src/peers/ask-node.ts';
import { removalOf } from '../../src/peers/handshake.ts';
import type { Security } from '../../src/net/security.ts';
import { formatAddress, type NodeAddress } from '../../src/wire/address.ts';
import { failure, RaftlineError } from '../../src/wire/errors.ts';
import { NEW_CLUSTER } from '../../src/wire/limits.ts';
import { outcomeOf, type Success } from '../../src/wire/reply.ts';

/** Milliseconds between two attempts. */
const BETWEEN = 500;
/** Milliseconds until a node that was refused asks again. */
const BETWEEN_REFUSALS = 5_000;
/** Timeouts in milliseconds. Before a node becomes a voter, it has to receive all data, which takes longer. */
const ASK_TIMEOUT = 5_000;
const ADD_TIMEOUT = 5_000;
const STATUS_TIMEOUT_MS = 1_500;
const CATCH_UP_TIMEOUT = 60_000;
/** Milliseconds to wait for an answer after the timeout of the request itself. */
const GRACE = 1_000;

export interface JoinOptions {
  /** This node, with the address at which the others connect to it. */
  readonly self: NodeAddress;
  /** Any members of the cluster. */
  readonly through: string | readonly string[];
  /** The cluster that the data directory names, if any. This node is or was a member of it. */
  readonly cluster?: string | null | undefined;
  /** Whether it should become a voter. Otherwise it stays a learner. */
  readonly wantsVote: boolean;
  /** Reports progress. The text follows the name of the node. */
  readonly say: (text: string) => void;
  /** Stops the attempts. */
  readonly signal: AbortSignal;
  /** The certificates and the secret of this node. */
  readonly security?: Security | undefined;
  /** The HTTP proxy for connections to other nodes, if there is one. */
  readonly proxy?: string | undefined;
}

/**
 * Adds a running node to a cluster: first as a learner and, when it has all data, as a voter. Resolves when that is done,
 * also if it was done before. Rejects when the cluster refuses the node or has removed it, which only the operator can
 * change. While the cluster is unreachable or busy, tries again.
 */
export async function joinCluster(options: JoinOptions): Promise<void> {
  const { through, proxy, say, signal } = options;
  const client = connect(through, { failFast: true });
  const tried = new Set<string>();
  let isChecked = options.cluster != null;
  // Clients use no proxy.
  const isDirect = !isKnownAsNode(options) && proxy === undefined;
  const steps = new Steps(isDirect ? askAsUser(client, options) : askAsNode(options), options);
  try {
    for (;;) {
      signal.throwIfAborted();
      try {
        // The client library makes this check by itself.
        if (!isDirect && !isChecked) await rejectTwoClusters(options);
        isChecked = true;
        if (await steps.advance()) return;
        continue;
      } catch (error) {
        if (signal.aborted || !(error instanceof RaftlineError) || !isPassing(error)) throw error;
        // Each reason is reported only once.
        if (!tried.has(error.code)) say(`cannot join yet, and tries again: ${error.message}`);
        tried.add(error.code);
      }
      await wait(BETWEEN, undefined, { signal });
    }
  } finally {
    await client.close();
  }
}

/** Joins a cluster as `joinCluster` does, and goes on trying when the cluster refuses. Resolves when `signal` is aborted, too. */
export async function rejoinCluster(options: JoinOptions): Promise<void> {
  let said = '';
  while (!options.signal.aborted) {
    try {
      await joinCluster(options);
      return;
    } catch (error) {
      if (options.signal.aborted) return;
      if (!(error instanceof RaftlineError)) throw error;
      if (error.message !== said) options.say(`cannot join again: ${error.message}`);
      said = error.message;
    }
    await wait(BETWEEN_REFUSALS, undefined, { signal: options.signal }).catch(() => {});
  }
}

/**
 * Sends a request to any member of the cluster. `timeout` is in milliseconds. Throws a RaftlineError when the request
 * fails, or when no member can be reached.
 */
type Ask = (op: string, fields?: Fields, timeout?: number) => Promise<Success>;

/** Whether this node can prove to the members that it is a node. Otherwise it logs in as the user in the environment. */
function isKnownAsNode({ security }: JoinOptions): boolean {
  return security?.tls !== undefined || security?.secret !== undefined;
}

function askAsUser(client: Client, { signal }: JoinOptions): Ask {
  return (op, fields = {}, timeout = ASK_TIMEOUT) => client.request(op, fields, { timeout, signal });
}

/** Errors after which the next member is asked. */
const GO_ON: ReadonlySet<string> = new Set(['NODE_UNREACHABLE', 'NOT_INITIALISED']);

function askAsNode(options: JoinOptions): Ask {
  const { through, security, proxy, signal } = options;
  const targets = parseTargets(through);
  const user = isKnownAsNode(options) ? undefined : targets.login;
  return async (op, fields = {}, timeout = ASK_TIMEOUT) => {
    let unreachable: unknown;
    const login = user && { user: user.user, password: user.password() };
    for (const address of targets.addresses) {
      const node = { address: formatAddress(address) };
      try {
        const outcome = await askNode(node, { op, ...fields, timeout }, timeout + GRACE, {
          security,
          proxy,
          login,
          signal,
        });
        if (outcome.ok) return outcome;
        throw new RaftlineError(outcome.error);
      } catch (error) {
        // A node that waits for a cluster itself cannot help, but the next one may.
        if (!(error instanceof RaftlineError) || !GO_ON.has(error.code)) throw error;
        unreachable = error;
      }
    }
    throw unreachable;
  };
}

/** Throws if the addresses to join through lead to two clusters that both have a leader. */
async function rejectTwoClusters(options: JoinOptions): Promise<void> {
  const addresses = parseTargets(options.through).addresses.map(formatAddress);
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

/** The status of the node at an address; undefined if it does not show it. */
async function statusAt(address: string, options: JoinOptions): Promise<Success | undefined> {
  const { security, signal, self } = options;
  const user = isKnownAsNode(options) ? undefined : parseTargets(options.through).login;
  const login = user && { user: user.user, password: user.password() };
  const proxy = address === self.address ? undefined : options.proxy;
  const request = { op: 'status' };
  const status = await askNode({ address }, request, STATUS_TIMEOUT_MS, {
    security,
    proxy,
    login,
    signal,
  }).catch(outcomeOf);
  return status.ok ? status : undefined;
}

async function membersOf(ask: Ask): Promise<readonly MemberStatus[]> {
  return ((await ask('members')) as unknown as MembersReply).members;
}

/** Whether another attempt may succeed. A membership change that has not finished may always be repeated. */
function isPassing({ retry, code }: RaftlineError): boolean {
  return retry || code === 'CONFLICT';
}

/** A request to the cluster, and how to recognise that it was carried out. */
interface Step {
  /** The new state of this node, as text that follows its name. */
  readonly words: string;
  isTaken(own: MemberStatus | undefined): boolean;
}

/**
 * The steps with which a node joins. If the answer to a step was lost, the list of members shows whether it was carried
 * out.
 */
class Steps {
  readonly #ask: Ask;
  readonly #options: JoinOptions;
  #asked: Step | undefined;
  /**
   * Whether this is the node that the cluster knows, and not one with the same id that has lost its data. Either its data
   * directory names the cluster, or the cluster has accepted its data-directory id.
   */
  #isRecognised: boolean;

  constructor(ask: Ask, options: JoinOptions) {
    this.#ask = ask;
    this.#options = options;
    this.#isRecognised = options.cluster != null;
  }

  /** Does the next step. True when all are done. */
  async advance(): Promise<boolean> {
    const { self, wantsVote } = this.#options;
    const { id, address } = self;
    const members = await membersOf(this.#ask);
    const own = members.find(member => member.id === id);
    if (this.#asked?.isTaken(own) === true) this.#taken();
    if (own === undefined) await refuseRemoved(this.#ask, this.#options);
    if (own?.address !== address) {
      const words = own === undefined ? 'is a learner now, and catches up' : `has the address ${address} now`;
      this.#asked = { words, isTaken: now => now?.address === address };
      await this.#beRecognised();
      this.#taken();
      return false;
    }
    if (!this.#isRecognised) await this.#beRecognised();
    if (own.role === 'voter' || !wantsVote) return true;
    const voters = members.filter(member => member.role === 'voter').map(member => member.id);
    // Other nodes may join at the same moment. `expect` makes sure that their changes are not undone.
    const change = { members: [...voters, id], expect: voters };
    this.#asked = { words: 'is a voter now', isTaken: now => now?.role === 'voter' };
    await this.#ask('change-membership', change, CATCH_UP_TIMEOUT);
    this.#taken();
    return true;
  }

  /** Asks to be added at this address. The leader refuses if it knows this node with another data directory. */
  async #beRecognised(): Promise<void> {
    await this.#ask('add-learner', { node: { ...this.#options.self } }, ADD_TIMEOUT);
    this.#isRecognised = true;
  }

  #taken(): void {
    if (this.#asked !== undefined) this.#options.say(this.#asked.words);
    this.#asked = undefined;
  }
}

/**
 * Throws a temporary error if the node that answers is a member that lost its disk and started a second cluster. That
 * cluster does not list this node, which must not be taken for a removal.
 */
async function rejectWipedMember(other: StatusReply, options: JoinOptions): Promise<void> {
  const own = (await statusAt(options.self.address, options)) as StatusReply | undefined;
  const ids = ({ cluster, origin }: StatusReply): ClusterId => ({ cluster, origin });
  if (own === undefined || isSameCluster(ids(own), ids(other))) return;
  const isReplacement = other.rev >= NEW_CLUSTER && other.cluster !== own.cluster;
  if (isReplacement || !own.members.some(({ id }) => id === other.node)) return;
  const message = `${other.node} at ${other.address} answers for a second cluster, and may have lost its disk`;
  throw new RaftlineError(failure('CLUSTER_MISMATCH', message, { retry: true }));
}

/** Throws when this node was removed from the cluster. */
async function refuseRemoved(ask: Ask, options: JoinOptions): Promise<void> {
  const { self, cluster } = options;
  if (cluster == null) return;
  const status = (await ask('status')) as unknown as StatusReply;
  await rejectWipedMember(status, options);
  if (status.cluster !== cluster) return;
  const voters = status.members.filter(member => member.role === 'voter').map(member => member.id);
  // Any node may be behind. A change that changes nothing is answered by the leader, which knows the latest members.
  const nothing = { members: voters, expect: voters };
  const now = await ask('change-membership', nothing, ADD_TIMEOUT);
  if ((now as unknown as MembersReply).members.some(member => member.id === self.id)) return;
  throw new RaftlineError(failure('CLUSTER_MISMATCH', removalOf(self.id), { removed: true }));
}
