import { type Client, type ClientOptions, connect, RaftlineError } from '../../../client/client.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { DataDirectory } from '../../../server/disk/data-directory.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { queryNode } from '../../../server/peers/query-node.ts';
import { isNodeId, NODE_ID_RULE, type NodeAddress } from '../../../src/wire/address.ts';
import { rejectRequest } from '../../../src/wire/errors.ts';
import { parseJson } from '../../../src/wire/json.ts';
import type { SentRequest } from '../../../src/wire/request-fields.ts';
import { sleep } from '../../program/clock.ts';
import { CONNECTION_FLAGS, defineCommand } from '../../program/command-spec.ts';
import { exitOnOutputError, print, printError } from '../../program/output.ts';
import { type JoinOptions, joinCluster, retry } from './join.ts';

/** Omits --address, because the registry's address is the first positional argument. */
const { address: _address, ...REGISTRY_FLAGS } = CONNECTION_FLAGS;

export const discover = defineCommand({
  name: 'discover',
  about: 'lists the nodes that have registered with a discovery token',
  usage: 'discover A[,B…]/TOKEN [--json]',
  details: `Each line has a node's id, its address, "founder" for an initial voter or else "latecomer", and "up" or
"down".`,
  examples: ['raftline discover 10.0.0.1:7001/orders'],
  flags: { ...REGISTRY_FLAGS, json: { type: 'boolean', about: 'print a JSON object for each node' } },
  arity: [1, 1],
  async run({ args: [name = ''], flags }) {
    exitOnOutputError();
    const discoveryTarget = parseDiscoveryTarget(name);
    const options = flags.timeout !== undefined ? { timeout: flags.timeout } : {};
    await using registry = new Registry(discoveryTarget, options);
    const discovered = await registry.listWithStatus();
    for (const node of discovered) await print(flags.json ? JSON.stringify(node) : formatNode(node));
    if (discovered.length === 0) printError(`discover: no node has registered as ${discoveryTarget.token}`);
    return discovered.length === 0 ? 1 : 0;
  },
});

function formatNode({ id, address, isFounder, isUp }: DiscoveredNode): string {
  return [id, address, isFounder ? 'founder' : 'latecomer', isUp ? 'up' : 'down'].join('\t');
}

export interface DiscoveryOptions
  extends Pick<JoinOptions, 'self' | 'log' | 'signal' | 'security' | 'proxy'> {
  readonly discoveryTarget: DiscoveryTarget;
  /** The number of initial voters. */
  readonly size: number;
  readonly data: string;
}

/**
 * Forms a new cluster using a running cluster as the registry. The node registers and waits for `size` nodes in total.
 * These initial voters (founders) bootstrap with the same member list; later nodes join as learners. A node that
 * already has data skips the bootstrap. The node keeps its liveness key in the registry until `signal` is aborted, and
 * the promise resolves only then.
 */
export async function formCluster(options: DiscoveryOptions): Promise<void> {
  const { discoveryTarget, self, data, signal, security } = options;
  // With TLS, the registry and this node must trust each other, so they need the same CA.
  const isEncrypted = /^\s*(?:raftline|grpc)s:/i.test(discoveryTarget.addresses);
  const tlsOption = isEncrypted && security?.tls ? { tls: security.tls.files } : {};
  await using registry = new Registry(discoveryTarget, tlsOption);
  const { cluster, instance = '' } = new DataDirectory(REAL_FILE_SYSTEM, data).readIdentity() ?? {};
  const keepAliveLoop = registry.keepAlive(self, signal);
  if (cluster == null) await bootstrapOrJoin(registry, instance, options);
  await keepAliveLoop;
}

async function bootstrapOrJoin(registry: Registry, instance: string, options: DiscoveryOptions) {
  const { discoveryTarget, size, self, log, signal, security, proxy } = options;
  const registered: RegisteredNode = { ...self, instance };
  await retry(options, () => registry.agreeOnSize(size));
  await retry(options, () => registry.register(registered));
  const logWaiting = (registeredCount: number) =>
    log(`waits for other nodes: ${registeredCount} of ${size} have registered as ${discoveryTarget.token}`);
  const founders = await retry(options, () => registry.waitForFounders(size, logWaiting, signal));
  if (founders.some(({ id }) => id === self.id)) {
    await bootstrapCluster(founders, options);
    log(`bootstraps a cluster of ${founders.map(({ id }) => id).join(', ')}`);
  } else {
    const seeds = founders.map(({ address }) => address);
    await joinCluster({ self, seeds, wantsVote: false, log, signal, security, proxy });
  }
}

/** Each founder bootstraps itself with the same member list. */
async function bootstrapCluster(
  founders: readonly RegisteredNode[],
  options: DiscoveryOptions,
): Promise<void> {
  const { self, signal, security } = options;
  const nodes = Object.fromEntries(founders.map(({ id, address }) => [id, address]));
  const instances = Object.fromEntries(founders.map(({ id, instance }) => [id, instance]));
  await retry(options, async () => {
    const request: SentRequest<'init'> = { op: 'init', nodes, instances, forward: false };
    const outcome = await queryNode(self, request, INIT_TIMEOUT_MS, {
      platform: currentPlatform(),
      signal,
      security,
    });
    if (!outcome.ok) throw new RaftlineError(outcome.error);
  });
}

const INIT_TIMEOUT_MS = 5_000;
const POLL_INTERVAL_MS = 250;
const LIVENESS_TTL_SECONDS = 5;
/** The key prefix under which the registry stores all discovery tokens. */
const DISCOVERY_PREFIX = '/raftline/discovery';

/** A registered node. `instance` is the id of its data directory, which changes if the node loses its data. */
export interface RegisteredNode extends NodeAddress {
  readonly instance: string;
}

/** A registered node with its role in the bootstrap and its liveness. */
export interface DiscoveredNode extends NodeAddress {
  /** Whether the node is one of the initial voters. */
  readonly isFounder: boolean;
  /** Whether the node's lease is still alive. */
  readonly isUp: boolean;
}

/**
 * The registered nodes of one new cluster, as keys in a running cluster. Each node registers under the token, and the
 * first ones are the founders. The order is that of the revisions that created the keys, so all nodes see the same
 * founders.
 */
export class Registry {
  readonly #client: Client;
  readonly #tokenPrefix: string;

  /** Throws BAD_REQUEST when an address is not valid. */
  constructor({ addresses, token }: DiscoveryTarget, options: ClientOptions = {}) {
    this.#client = connect(addresses, { failFast: true, ...options });
    this.#tokenPrefix = `${DISCOVERY_PREFIX}/${token}`;
  }

  /** Stores the number of initial voters, unless another node already has. Throws if the stored number differs. */
  async agreeOnSize(size: number): Promise<void> {
    const key = `${this.#tokenPrefix}/size`;
    if (await this.#client.create(key, String(size))) return;
    const { value } = await this.#client.get(key);
    if (value === String(size)) return;
    const message = `this token is for a cluster of ${value} nodes, not ${size}: use the same --size, or another token`;
    rejectRequest('BAD_REQUEST', message);
  }

  /** Registers a node idempotently. Throws if the id is registered to another node or another data directory. */
  async register({ id, address, instance }: RegisteredNode): Promise<void> {
    const key = `${this.#tokenPrefix}/nodes/${id}`;
    if (await this.#client.create(key, JSON.stringify({ address, instance }))) return;
    const existing = parseRegistration(id, (await this.#client.get(key)).value);
    if (existing?.instance === instance && existing.address === address) return;
    const conflict = `${id} is already registered, at ${existing?.address ?? 'no address'}`;
    const reason =
      existing?.address === address
        ? 'with data that this directory does not have: a node that lost its data must not come back under its id'
        : 'by another node, or from another address';
    rejectRequest('CLUSTER_MISMATCH', `${conflict}, ${reason}; give this node a new --id`);
  }

  /** All registered nodes, in the order in which they registered. */
  async listNodes(): Promise<RegisteredNode[]> {
    const prefix = `${this.#tokenPrefix}/nodes/`;
    const registrations: { readonly create: number; readonly node: RegisteredNode }[] = [];
    for await (const { key, value, create } of this.#client.list(prefix, { values: true })) {
      const node = parseRegistration(key.slice(prefix.length), value);
      if (node !== undefined) registrations.push({ create, node });
    }
    return registrations.sort((a, b) => a.create - b.create).map(({ node }) => node);
  }

  /** All registered nodes with their status, in registration order. */
  async listWithStatus(): Promise<DiscoveredNode[]> {
    const nodes = await this.listNodes();
    const size = Number((await this.#client.get(`${this.#tokenPrefix}/size`)).value ?? 0);
    const prefix = `${this.#tokenPrefix}/alive/`;
    const aliveIds = new Set<string>();
    for await (const { key, lease } of this.#client.list(prefix, { values: true })) {
      if (lease !== undefined) aliveIds.add(key.slice(prefix.length));
    }
    return nodes.map(({ id, address }, index) => ({
      id,
      address,
      isFounder: index < size,
      isUp: aliveIds.has(id),
    }));
  }

  /** Maintains this node's leased liveness key while it runs. The key expires soon after the node has stopped. */
  async keepAlive({ id, address }: NodeAddress, signal: AbortSignal): Promise<void> {
    const key = `${this.#tokenPrefix}/alive/${id}`;
    let lease: number | undefined;
    while (!signal.aborted) {
      try {
        if (lease === undefined) {
          const granted = await this.#client.grant(LIVENESS_TTL_SECONDS, { signal });
          await this.#client.set(key, address, { lease: granted.lease, signal });
          lease = granted.lease;
        } else {
          await this.#client.renew(lease, { signal });
        }
      } catch (error) {
        if (!(error instanceof RaftlineError)) throw error;
        // The lease may expire while the registry is unreachable. In that case, grant a new one.
        if (!error.retry) lease = undefined;
      }
      await sleep((LIVENESS_TTL_SECONDS * 1_000) / 4, signal);
    }
    if (lease !== undefined) await this.#client.revoke(lease).catch(() => {});
  }

  /** Resolves with the first `size` nodes when that many have registered. */
  async waitForFounders(
    size: number,
    onProgress: (count: number) => void,
    signal: AbortSignal,
  ): Promise<RegisteredNode[]> {
    for (let previousCount = -1; ;) {
      const nodes = await this.listNodes();
      if (nodes.length >= size) return nodes.slice(0, size);
      if (nodes.length !== previousCount) onProgress(nodes.length);
      previousCount = nodes.length;
      await sleep(POLL_INTERVAL_MS, signal);
      signal.throwIfAborted();
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#client.close();
  }
}

function parseRegistration(id: string, value: string | null): RegisteredNode | undefined {
  const { address, instance } = (parseJson(value ?? '') ?? {}) as Record<string, unknown>;
  return typeof address === 'string' && typeof instance === 'string' ? { id, address, instance } : undefined;
}

/** A registry, and the token under which the nodes of one cluster find each other in it. */
export interface DiscoveryTarget {
  readonly addresses: string;
  readonly token: string;
}

/** Reads `host:port/TOKEN`, with several addresses separated by commas. Throws BAD_REQUEST. */
export function parseDiscoveryTarget(text: string): DiscoveryTarget {
  const slashIndex = text.lastIndexOf('/');
  const token = text.slice(slashIndex + 1);
  if (slashIndex < 1 || !isNodeId(token)) {
    const message = `${JSON.stringify(text)} is not host:port/TOKEN, with a token of ${NODE_ID_RULE}`;
    rejectRequest('BAD_REQUEST', message);
  }
  return { addresses: text.slice(0, slashIndex), token };
}
