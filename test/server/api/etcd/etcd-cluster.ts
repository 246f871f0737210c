/*
 * Sets up a `TestCluster` for etcd clients, and calls the JSON gateway of its node n1.
 */
import { createInterface } from 'node:readline';
import { expect } from 'chai';
import { LineClient, type Reply } from '../../../../tools/shared/line-client.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { ANY_PORT, type TestCluster, type TestClusterOptions } from '../../../shared/test-cluster.ts';
import { openResponse } from '../http/http-client.ts';

export const WITH_ETCD = { etcd: ANY_PORT };
export const ONE_NODE: TestClusterOptions = { nodes: 1, ...WITH_ETCD };
export const PASSWORD = 'secret';

// biome-ignore lint/suspicious/noExplicitAny: each method has messages of its own.
type Message = Record<string, any>;

export const base64 = (text: string): string => Buffer.from(text).toString('base64');

/**
 * Adds `root`, as whom the cluster sends its requests from now on, and the users `ann` and `bob`, who each have a role of
 * that name which may write `/NAME/` and `/locks/`. Access control stays off.
 */
export async function addUsers(cluster: TestCluster): Promise<void> {
  const hash = cheapHash(PASSWORD);
  cluster.connect = LineClient.connect;
  for (const name of ['ann', 'bob']) {
    await asRoot(cluster, { op: 'set-role', role: name, write: [`/${name}/`, '/locks/'] });
    await asRoot(cluster, { op: 'set-user', user: name, hash, roles: [name] });
  }
  await asRoot(cluster, { op: 'set-user', user: 'root', hash, all: true });
  connectAsRoot(cluster);
}

export function connectAsRoot(cluster: TestCluster): void {
  cluster.connect = async address => {
    const client = await LineClient.connect(address);
    await client.request({ op: 'auth', user: 'root', password: PASSWORD });
    return client;
  };
}

/** Sends a request of the line protocol, which must succeed. */
export async function asRoot(cluster: TestCluster, request: object): Promise<Reply> {
  const reply = await cluster.request('n1', request);
  expect(reply.error).to.equal(undefined);
  return reply;
}

export class JsonGateway {
  readonly #cluster: TestCluster;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  /** Resolves with a token. */
  async logIn(name: string): Promise<string> {
    const reply = await this.call('auth/authenticate', { name, password: PASSWORD });
    expect(reply).to.have.property('token');
    return reply.token;
  }

  /** Yields each message of the response. Several `requests` form a stream. */
  async *stream(
    path: string,
    requests: readonly object[],
    token?: string,
    signal?: AbortSignal,
  ): AsyncGenerator<Message, undefined> {
    const input = await openResponse(this.#cluster.etcdAddress('n1'), `/v3/${path}`, {
      headers: token === undefined ? {} : { authorization: token },
      body: requests.map(request => JSON.stringify(request)).join('\n'),
      signal,
    });
    for await (const line of createInterface({ input })) yield JSON.parse(line);
    return undefined;
  }

  /** Resolves with the reply or the error of a call. */
  async call(path: string, request: object, token?: string, signal?: AbortSignal): Promise<Message> {
    let last: Message = {};
    for await (const message of this.stream(path, [request], token, signal)) last = message;
    return last.result ?? last;
  }
}
