import { setTimeout as wait } from 'node:timers/promises';
import { type Client, type ClientOptions, connect, RaftlineError } from '../../client/client.ts';
import { DataDirectory } from '../../src/disk/data-directory.ts';
import { DISK } from '../../src/disk/file-system.ts';
import { askNode } from '../../src/peers/ask-node.ts';
import type { Security } from '../../src/net/security.ts';
import { isNodeId, NODE_ID_RULE, type NodeAddress } from '../../src/wire/address.ts';
import { failure, refuse } from '../../src/wire/errors.ts';
import { complain, endWithOutput, print } from '../program/output.ts';
import { type Call, CONNECTION_FLAGS, type Verb } from '../program/verb.ts';
import { joinCluster } from './join.ts';

export const discover: Verb = {
  name: 'discover',
  about: 'lists the nodes that have registered with a token, and which of them run',
  usage: 'discover A[,B…]/TOKEN [--json]',
  details: `For nodes that were started with --discovery. It prints one line for each node, in the order in which they registered: its
id, its address, whether it is one of the first members or came later, and whether it runs (up) or not (down).

  raftline discover 10.0.0.1:7001/orders`,
  flags: {
    ...withoutAddress(CONNECTION_FLAGS),
    json: { type: 'boolean', about: 'one JSON object for each node' },
  },
  words: [1, 1],
  async run({ words: [name = ''], flags }: Call): Promise<number> {
    endWithOutput();
    const rendezvous = parseRendezvous(name);
    const registry = new Registry(
      rendezvous,
      typeof flags.timeout === 'number' ? { timeout: flags.timeout } : {},
    );
    try {
      const known = await registry.known();
      for (const node of known) await print(flags.json === true ? JSON.stringify(node) : line(node));
      if (known.length === 0) complain(`discover: no node has registered as ${rendezvous.token}`);
      return known.length === 0 ? 1 : 0;
    } finally {
      await registry.close();
    }
  },
};

/** Removes `--address`, since the first argument has the address. */
function withoutAddress({ address, ...others }: typeof CONNECTION_FLAGS): typeof CONNECTION_FLAGS {
  return others;
}

function line({ id, address, isFounder, isUp }: Known): string {
  return [id, address, isFounder ? 'founder' : 'latecomer', isUp ? 'up' : 'down'].join('\t');
}

export interface DiscoveryOptions {
  readonly rendezvous: Rendezvous;
  /** The number of nodes that begin the cluster. */
  readonly size: number;
  /** This running node, with the address at which the others connect to it. */
  readonly self: NodeAddress;
  readonly data: string;
  /** Reports progress. The text follows the name of the node. */
  readonly say: (text: string) => void;
  readonly signal: AbortSignal;
  /** The certificates and the secret of this node. */
  readonly security?: Security | undefined;
  /** The HTTP proxy for connections to other nodes, if there is one. */
  readonly proxy?: string | undefined;
}

/**
 * Forms a new cluster with the help of a running one, the registry. The node registers, and waits until enough nodes have
 * done so. The first of them begin the cluster, each with the same list. Later nodes join as learners. A node that has
 * data has begun already, and continues without the registry. The node stays visible in the registry until `signal` is
 * aborted; then this resolves.
 */
export async function formCluster(options: DiscoveryOptions): Promise<void> {
  const { rendezvous, self, data, signal, security } = options;
  // A registry that speaks TLS has to trust this node, and this node the registry: they need the same authority.
  const isEncrypted = /^\s*(?:raftline|grpc)s:/i.test(rendezvous.addresses);
  const registry = new Registry(rendezvous, isEncrypted && security?.tls ? { tls: security.tls.files } : {});
  try {
    const { cluster, instance = '' } = new DataDirectory(DISK, data).readIdentity() ?? {};
    const shown = registry.show(self, signal);
    if (cluster == null) await foundOrJoin(registry, instance, options);
    await shown;
  } finally {
    await registry.close();
  }
}

async function foundOrJoin(registry: Registry, instance: string, options: DiscoveryOptions): Promise<void> {
  const { rendezvous, size, self, say, signal, security, proxy } = options;
  const registered: Registered = { ...self, instance };
  await persist(() => registry.agreeOnSize(size), signal);
  await persist(() => registry.enrol(registered), signal);
  const waits = (came: number) =>
    say(`waits for other nodes: ${came} of ${size} have registered as ${rendezvous.token}`);
  const founders = await registry.founders(size, waits, signal);
  if (founders.some(({ id }) => id === self.id)) {
    await begin(self, founders, options);
    say(`begins a cluster of ${founders.map(({ id }) => id).join(', ')}`);
  } else {
    const through = founders.map(({ address }) => address);
    await joinCluster({ self, through, wantsVote: false, say, signal, security, proxy });
  }
}

/** Makes this node begin the cluster. Each of the first nodes does this by itself, with the same list. */
async function begin(
  self: NodeAddress,
  founders: readonly Registered[],
  { signal, security }: DiscoveryOptions,
): Promise<void> {
  const nodes = Object.fromEntries(founders.map(({ id, address }) => [id, address]));
  const instances = Object.fromEntries(founders.map(({ id, instance }) => [id, instance]));
  await persist(async () => {
    const request = { op: 'init', nodes, instances, forward: false };
    const outcome = await askNode(self, request, INIT_TIMEOUT, { signal, security });
    if (!outcome.ok) throw new RaftlineError(outcome.error);
  }, signal);
}

/** Milliseconds that this node may take to answer `init`. */
const INIT_TIMEOUT = 5_000;
/** Milliseconds between two reads of the registered nodes, and between two attempts to reach the registry. */
const BETWEEN = 250;
/** Seconds after which a node that has stopped renewing its key counts as gone. */
const TTL = 5;
/** The prefix of all tokens in the keys of the registry. */
const ROOT = '/raftline/discovery';

/** A registered node. `instance` is the id of its data directory: a node that lost its data has a new one. */
export interface Registered extends NodeAddress {
  readonly instance: string;
}

/** What a registry shows of a registered node. */
export interface Known extends NodeAddress {
  /** Whether it is one of the nodes that begin the cluster. */
  readonly isFounder: boolean;
  /** Whether it has renewed its key lately. */
  readonly isUp: boolean;
}

/**
 * The registered nodes of one new cluster, as keys in a running cluster. Each node registers under the token, and the
 * first ones are the founders. The order is that of the revisions that created the keys, so all nodes see the same
 * founders.
 */
export class Registry {
  readonly #client: Client;
  readonly #path: string;

  /** Throws BAD_REQUEST when an address is not valid. */
  constructor({ addresses, token }: Rendezvous, options: ClientOptions = {}) {
    this.#client = connect(addresses, { failFast: true, ...options });
    this.#path = `${ROOT}/${token}`;
  }

  /** Sets the number of founders. The first node that does so decides; for any other number this throws. */
  async agreeOnSize(size: number): Promise<void> {
    const key = `${this.#path}/size`;
    try {
      await this.#client.set(key, String(size), { if: { absent: true } });
    } catch (error) {
      if (!(error instanceof RaftlineError) || error.code !== 'CONFLICT') throw error;
      const { value } = await this.#client.get(key);
      if (value === String(size)) return;
      const words = `this token is for a cluster of ${value} nodes, not ${size}: use the same --size, or another token`;
      refuse('BAD_REQUEST', words);
    }
  }

  /**
   * Registers a node; repeating it changes nothing. Refuses a second node with this id, and this node with other
   * data.
   */
  async enrol({ id, address, instance }: Registered): Promise<void> {
    const key = `${this.#path}/nodes/${id}`;
    const value = JSON.stringify({ address, instance });
    try {
      await this.#client.set(key, value, { if: { absent: true } });
    } catch (error) {
      if (!(error instanceof RaftlineError) || error.code !== 'CONFLICT') throw error;
      const found = read(id, (await this.#client.get(key)).value);
      if (found?.instance === instance && found.address === address) return;
      const who = `${id} is registered already, at ${found?.address ?? 'no address'}`;
      const why =
        found?.address === address
          ? 'with data that this directory does not have: a node that lost its data must not come back under its id'
          : 'by another node, or from another address';
      throw new RaftlineError(failure('CLUSTER_MISMATCH', `${who}, ${why}; give this node a new --id`));
    }
  }

  /** All registered nodes, in the order in which they registered. */
  async nodes(): Promise<Registered[]> {
    const prefix = `${this.#path}/nodes/`;
    const found: { readonly create: number; readonly node: Registered }[] = [];
    for await (const { key, value, create } of this.#client.list(prefix, { values: true })) {
      const node = read(key.slice(prefix.length), value);
      if (node !== undefined) found.push({ create, node });
    }
    return found.sort((a, b) => a.create - b.create).map(({ node }) => node);
  }

  /** What the registry shows of each node, in the order in which they registered. */
  async known(): Promise<Known[]> {
    const nodes = await this.nodes();
    const size = Number((await this.#client.get(`${this.#path}/size`)).value ?? 0);
    const prefix = `${this.#path}/alive/`;
    const present = new Set<string>();
    for await (const { key, lease } of this.#client.list(prefix, { values: true })) {
      if (lease !== undefined) present.add(key.slice(prefix.length));
    }
    return nodes.map(({ id, address }, at) => ({
      id,
      address,
      isFounder: at < size,
      isUp: present.has(id),
    }));
  }

  /** Keeps a key with a lease while the node runs. The key expires soon after the node has stopped. */
  async show({ id, address }: NodeAddress, signal: AbortSignal): Promise<void> {
    const key = `${this.#path}/alive/${id}`;
    let lease: unknown;
    while (!signal.aborted) {
      try {
        if (lease === undefined) {
          const granted = await this.#client.request('grant', { ttl: TTL }, { signal });
          await this.#client.request('set', { key, value: address, lease: granted.lease }, { signal });
          lease = granted.lease;
        } else {
          await this.#client.request('renew', { lease }, { signal });
        }
      } catch (error) {
        if (!(error instanceof RaftlineError)) throw error;
        // The registry may be unreachable for longer than the lease lasts. Then a new lease is opened.
        if (!error.retry) lease = undefined;
      }
      await wait((TTL * 1_000) / 4, undefined, { signal }).catch(() => {});
    }
    if (lease !== undefined) await this.#client.request('revoke', { lease }).catch(() => {});
  }

  /** Resolves with the first `size` nodes when that many have registered. */
  async founders(size: number, came: (count: number) => void, signal: AbortSignal): Promise<Registered[]> {
    for (let before = -1; ; ) {
      const nodes = await persist(() => this.nodes(), signal);
      if (nodes.length >= size) return nodes.slice(0, size);
      if (nodes.length !== before) came(nodes.length);
      before = nodes.length;
      await wait(BETWEEN, undefined, { signal });
    }
  }

  close(): Promise<void> {
    return this.#client.close();
  }
}

/** Repeats an action until the registry has answered it. The action must be safe to repeat. */
async function persist<T>(act: () => Promise<T>, signal: AbortSignal): Promise<T> {
  for (;;) {
    signal.throwIfAborted();
    try {
      return await act();
    } catch (error) {
      if (!(error instanceof RaftlineError) || !error.retry) throw error;
      await wait(BETWEEN, undefined, { signal });
    }
  }
}

function read(id: string, value: string | null): Registered | undefined {
  try {
    const { address, instance } = JSON.parse(value ?? '') as Record<string, unknown>;
    return typeof address === 'string' && typeof instance === 'string'
      ? { id, address, instance }
      : undefined;
  } catch {
    return undefined;
  }
}

/** A registry, and the token under which the nodes of one cluster find each other in it. */
export interface Rendezvous {
  readonly addresses: string;
  readonly token: string;
}

/** Reads `host:port/TOKEN`, with several addresses separated by commas. Throws BAD_REQUEST. */
export function parseRendezvous(text: string): Rendezvous {
  const at = text.lastIndexOf('/');
  const token = text.slice(at + 1);
  if (at < 1 || !isNodeId(token)) {
    refuse('BAD_REQUEST', `${JSON.stringify(text)} is not host:port/TOKEN, with a token of ${NODE_ID_RULE}`);
  }
  return { addresses: text.slice(0, at), token };
}
