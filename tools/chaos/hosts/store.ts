import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Client, connect } from '../../../client/client.ts';
import { NodeProcess } from '../../../lab/cluster/node-process.ts';
import { until } from '../../../lab/cluster/poll.ts';
import { freeAddresses } from '../../shared/free-ports.ts';
import type { Build } from './build.ts';

/** How the applications authenticate. A cluster that requires certificates requires them of every client. */
export type Login = 'password' | 'certificate';

export const NODE_COUNT = 3;
export const USER = 'app';
export const PASSWORD = 'battery staple';
export const ROLE = {
  role: 'app',
  read: ['/app/'],
  write: ['/copies/', '/services/', '/locks/', '/elections/'],
};
const OPERATOR_TIMEOUT_MS = 60_000;

/** A cluster with TLS and access control, a second one as the target of mirrors, and their operator. */
export class Store {
  readonly login: Login;
  readonly nodes: readonly NodeProcess[];
  readonly grpcAddresses: readonly string[];
  readonly target: NodeProcess;
  readonly targetOperator: Client;
  /** The current value of /app/version, which every application follows. */
  version = '';
  readonly #build: Build;
  readonly #directory: string;
  readonly #members: string;
  #operator: Client | undefined;
  #changeCount = 0;

  private constructor(build: Build, directory: string, login: Login, addresses: readonly string[]) {
    this.login = login;
    this.#build = build;
    this.#directory = directory;
    const members = addresses
      .slice(0, NODE_COUNT)
      .map((address, index) => ({ id: `n${index + 1}`, address }));
    this.#members = members.map(({ id, address }) => `${id}=${address}`).join();
    this.grpcAddresses = addresses.slice(NODE_COUNT, -1);
    const { program } = build;
    this.nodes = members.map(({ id, address }, index) => {
      const flags = [
        ...['--nodes', this.#members, '--data', join(directory, id)],
        ...['--grpc-listen', this.grpcAddresses[index] ?? '', '--tls-ca', this.tlsFile('ca.crt')],
        ...['--tls-cert', this.tlsFile(`${id}.crt`), '--tls-key', this.tlsFile(`${id}.key`)],
        ...(login === 'certificate' ? ['--tls-client-auth'] : []),
      ];
      return new NodeProcess({ id, address }, { program, flags });
    });
    const address = addresses.at(-1) ?? '';
    const flags = ['--nodes', `n1=${address}`, '--data', join(directory, 'target')];
    this.target = new NodeProcess({ id: 'n1', address }, { program, flags });
    this.targetOperator = connect(address, { user: '', tls: false, timeout: OPERATOR_TIMEOUT_MS });
  }

  static async create(build: Build, directory: string, login: Login): Promise<Store> {
    return new Store(build, directory, login, await freeAddresses(2 * NODE_COUNT + 1));
  }

  async start(): Promise<void> {
    await this.issueCertificates('--nodes', this.#members);
    if (this.login === 'certificate') await this.issueCertificates('--user', USER);
    await Promise.all([...this.nodes, this.target].map(node => node.start()));
    await this.provision();
  }

  /** Creates the users, the role and the key in a new cluster. */
  async provision(): Promise<void> {
    await using founder = this.connect('');
    await founder.request('set-user', { user: 'admin', password: PASSWORD, all: true });
    await founder.request('set-role', ROLE);
    await founder.request('set-user', { user: USER, password: PASSWORD, roles: [ROLE.role] });
    await founder.request('access', { on: true });
    await this.change();
  }

  get addresses(): string[] {
    return this.nodes.map(({ address }) => address);
  }

  get operator(): Client {
    this.#operator ??= this.connect('admin');
    return this.#operator;
  }

  connect(user: string, addresses = this.addresses): Client {
    const [ca, cert, key] = ['ca.crt', 'admin.crt', 'admin.key'].map(name =>
      readFileSync(this.tlsFile(name)),
    );
    const tls = this.login === 'certificate' ? { ca, cert, key } : { ca };
    return connect(addresses, { user, password: PASSWORD, tls, timeout: OPERATOR_TIMEOUT_MS });
  }

  tlsFile(name: string): string {
    return join(this.#directory, 'certs', name);
  }

  /** Without flags, renews all certificates. */
  issueCertificates(...flags: string[]): Promise<void> {
    return this.#build.run(['certs', this.tlsFile(''), ...flags]);
  }

  /** Gives /app/version a value that it has never had. */
  async change(): Promise<void> {
    this.#changeCount += 1;
    this.version = `version-${this.#changeCount}`;
    await this.operator.set('/app/version', this.version);
  }

  /** Restarts one node after another. Each serves a read before the next one stops. */
  async restartInTurn(): Promise<void> {
    for (const node of this.nodes) {
      await node.restart();
      await using client = this.connect('admin', [node.address]);
      await until(`${node.id} serves`, () => client.get('/app/version'), OPERATOR_TIMEOUT_MS);
    }
  }

  async killNodes(): Promise<void> {
    await this.#operator?.close();
    this.#operator = undefined;
    await Promise.all(this.nodes.map(node => node.kill()));
  }

  async startNodes(): Promise<void> {
    await Promise.all(this.nodes.map(node => node.start()));
  }

  /** Starts all nodes again without their data. They form a new cluster, without access control. */
  async loseVolumes(): Promise<void> {
    await this.killNodes();
    for (const { id } of this.nodes) rmSync(join(this.#directory, id), { recursive: true });
    await this.startNodes();
  }

  /** Takes a backup. The returned function replaces the cluster with one that is restored from it. */
  async backUp(): Promise<() => Promise<void>> {
    const { version } = this;
    const file = join(this.#directory, 'backup.ndjson');
    await this.#build.run(['backup', file, '--timeout', `${OPERATOR_TIMEOUT_MS}`], {
      RAFTLINE_ADDRESS: this.addresses.join(),
      RAFTLINE_USER: 'admin',
      RAFTLINE_PASSWORD: PASSWORD,
      RAFTLINE_TLS_CA: this.tlsFile('ca.crt'),
    });
    return async () => {
      await this.killNodes();
      for (const { id } of this.nodes) {
        const data = join(this.#directory, id);
        rmSync(data, { recursive: true });
        const flags = ['--data', data, '--id', id, '--nodes', this.#members];
        await this.#build.run(['restore', file, ...flags]);
      }
      await this.startNodes();
      this.version = version;
    };
  }

  async stop(): Promise<void> {
    await Promise.all([this.#operator?.close(), this.targetOperator.close()]);
    await Promise.all([...this.nodes, this.target].map(node => node.stop()));
  }
}
