import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { connect } from '../../client/client.ts';
import { PROGRAM } from './node-process.ts';

/** The user whose certificate the lab uses. */
const USER = 'admin';
const ACCESS_TIMEOUT_MS = 10_000;

/** Certificates for the nodes of a lab and for one user, made with `raftline certs`. */
export class LabCertificates {
  readonly #directory = mkdtempSync(join(tmpdir(), 'raftline-certs-'));

  /** Creates certificates for these nodes and one user. All clients in this process then use the user's certificate. */
  async install(ids: readonly string[]): Promise<void> {
    await this.#createCertificates(ids);
    Object.assign(process.env, this.env);
  }

  async #createCertificates(ids: readonly string[]): Promise<void> {
    const nodes = ids.map((id, index) => `${id}=127.0.0.1:${index + 1}`).join(',');
    const args = [PROGRAM, 'certs', this.#directory, '--nodes', nodes, '--days', '30'];
    await promisify(execFile)(process.execPath, args).catch(({ stderr, message }) => {
      throw new Error(`failed to create certificates: ${stderr?.trim() || message}`);
    });
  }

  /** The flags of `serve` for a node. Creates a certificate if the node is new. */
  async flagsOf(id: string): Promise<readonly string[]> {
    if (!existsSync(join(this.#directory, `${id}.crt`))) await this.#createCertificates([id]);
    const [cert, key, ca] = [`${id}.crt`, `${id}.key`, 'ca.crt'].map(file => join(this.#directory, file));
    return [`--tls-cert=${cert}`, `--tls-key=${key}`, `--tls-ca=${ca}`, '--tls-client-auth'];
  }

  /** The environment variables with which `raftline` connects as the user. */
  get env(): Readonly<Record<string, string>> {
    return {
      RAFTLINE_TLS_CA: join(this.#directory, 'ca.crt'),
      RAFTLINE_TLS_CERT: join(this.#directory, `${USER}.crt`),
      RAFTLINE_TLS_KEY: join(this.#directory, `${USER}.key`),
    };
  }

  /** Turns access control on, with a user who has all permissions. The certificate replaces the password. */
  async enableAccessControl(addresses: readonly string[]): Promise<void> {
    await using client = connect(addresses, { timeout: ACCESS_TIMEOUT_MS });
    await client.request('set-user', { user: USER, all: true });
    await client.request('access', { on: true });
  }

  remove(): void {
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }
}
