import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, type ClientError, connect } from '../../../client/client.ts';
import { APPLICATION_LOGIN } from '../access.ts';
import type { Cluster } from '../cluster.ts';
import type { Run } from '../run.ts';

export const QUOTAS = ['keys', 'bytes', 'leases', 'sessions', 'watches', 'rate'];

/** Administers the cluster, and the password file that all applications read. */
export class Operator {
  /** Has all permissions, and no mistake affects it. */
  readonly client: Client;
  readonly #cluster: Cluster;
  readonly #directory = mkdtempSync(join(tmpdir(), 'raftline-sim-'));
  readonly #passwordFile = join(this.#directory, 'password');
  #password = APPLICATION_LOGIN.password;

  constructor(run: Run, cluster: Cluster) {
    this.client = run.connect(cluster.addresses);
    this.#cluster = cluster;
    this.writePasswordFile();
  }

  /** Repeats a request until it succeeds. */
  request(op: string, fields: Record<string, unknown>): Promise<void> {
    return this.#cluster.insist(this.client, op, fields);
  }

  /** Lets the applications use all keys, without limits. */
  repairRole(): Promise<void> {
    const limits = Object.fromEntries(QUOTAS.map(quota => [quota, 0]));
    return this.request('set-role', { role: 'app', read: [''], write: [''], limits });
  }

  /** Has no effect before `writePasswordFile` or `setUser`. */
  chooseNewPassword(): void {
    this.#password += ', changed';
  }

  writePasswordFile(): void {
    writeFileSync(this.#passwordFile, `${this.#password}\n`);
  }

  setUser(): Promise<void> {
    return this.request('set-user', {
      user: APPLICATION_LOGIN.user,
      password: this.#password,
      roles: ['app'],
    });
  }

  removeUser(): Promise<void> {
    const isUnknown = ({ failure }: ClientError): boolean => failure.field === 'user';
    return this.#cluster.insist(this.client, 'remove-user', { user: APPLICATION_LOGIN.user }, isUnknown);
  }

  /** A client of an application. Only the environment can name a password file. */
  connectApplication(addresses: readonly string[]): Client {
    const { env } = process;
    process.env = { RAFTLINE_PASSWORD_FILE: this.#passwordFile };
    try {
      return connect(addresses, { user: APPLICATION_LOGIN.user, tls: false });
    } finally {
      process.env = env;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    rmSync(this.#directory, { recursive: true, force: true });
    await this.client.close();
  }
}
