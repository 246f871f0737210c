import { expect } from 'chai';
import { cheapHash } from '../../../shared/passwords.ts';
import { EtcdNode } from './etcd-node.ts';

export const PASSWORD = 'secret';

// biome-ignore lint/suspicious/noExplicitAny: each method has messages of its own.
type Message = Record<string, any>;

export const base64 = (text: string): string => Buffer.from(text).toString('base64');

/**
 * A node with the users `ann` and `bob`, who each have a role of that name which may write `/NAME/` and `/locks/`.
 * Access control is still off.
 */
export class SecuredNode {
  readonly etcd: EtcdNode;

  static async start(): Promise<SecuredNode> {
    const node = new SecuredNode(await EtcdNode.start());
    const hash = cheapHash(PASSWORD);
    for (const name of ['ann', 'bob']) {
      await node.asRoot({ op: 'set-role', role: name, write: [`/${name}/`, '/locks/'] });
      await node.asRoot({ op: 'set-user', user: name, hash, roles: [name] });
    }
    await node.asRoot({ op: 'set-user', user: 'root', hash, all: true });
    await node.asRoot({ op: 'auth', user: 'root', password: PASSWORD });
    return node;
  }

  private constructor(etcd: EtcdNode) {
    this.etcd = etcd;
  }

  /** Sends a request of the line protocol, which must succeed. */
  async asRoot(request: object): Promise<Message> {
    const reply = await this.etcd.request(request);
    expect(reply.error).to.equal(undefined);
    return reply;
  }

  async logIn(name: string): Promise<string> {
    const reply = await this.call('auth/authenticate', { name, password: PASSWORD });
    expect(reply).to.have.property('token');
    return reply.token;
  }

  /** Calls the JSON gateway, and yields each message of the response. Several `requests` form a stream. */
  async *stream(
    path: string,
    requests: readonly object[],
    token?: string,
    signal?: AbortSignal,
  ): AsyncGenerator<Message, undefined> {
    const response = await fetch(`http://${this.etcd.address}/v3/${path}`, {
      method: 'POST',
      headers: { connection: 'close', ...(token !== undefined && { authorization: token }) },
      body: requests.map(request => JSON.stringify(request)).join('\n'),
      signal: signal ?? null,
    });
    let rest = '';
    for await (const chunk of response.body ?? []) {
      const lines = (rest + Buffer.from(chunk).toString()).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) yield JSON.parse(line);
    }
    if (rest !== '') yield JSON.parse(rest);
    return undefined;
  }

  /** Resolves with the reply or the error of a call. */
  async call(path: string, request: object, token?: string, signal?: AbortSignal): Promise<Message> {
    let last: Message = {};
    for await (const message of this.stream(path, [request], token, signal)) last = message;
    return last.result ?? last;
  }
}
