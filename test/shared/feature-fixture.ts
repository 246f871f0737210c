import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import type { Client } from '../../client/client.ts';
import type { RunningNode } from '../../src/node/options.ts';
import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { eventually } from './cluster.ts';
import { startNode, type TestOptions } from './nodes.ts';
import { cheapHash } from './passwords.ts';
import { connectWithLongTimeout } from './patient-client.ts';
import { type RunResult, runInProcess } from './program.ts';

const RELEASED = fileURLToPath(new URL('../../../test/released/', import.meta.url));
export const PASSWORD = 'battery staple';

/** A node with a client that has all permissions, and the environment of the commands under test. */
export class FeatureFixture {
  readonly directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
  env: Record<string, string> = {};
  address = '';
  data = '';
  admin!: Client;
  readonly #clients: Client[] = [];
  #node: RunningNode | undefined;
  #starts = 0;

  /** Starts a new cluster, with the keys of a backup if one is given. */
  async start(backup?: string, options: TestOptions = {}): Promise<void> {
    await this.stop();
    this.address ||= await freeAddress();
    this.env = { RAFTLINE_ADDRESS: this.address };
    this.#starts += 1;
    const data = join(this.directory, `data-${this.#starts}`);
    this.data = data;
    const listen = parseAddress(this.address);
    if (backup !== undefined) {
      const restored = await runInProcess([
        'restore',
        backup,
        '--data',
        data,
        '--nodes',
        `n1=${this.address}`,
      ]);
      expect(restored.status, restored.err).to.equal(0);
    }
    this.#node = await startNode(8, { listen, data, ...options });
    this.admin = this.connect();
    if (backup === undefined) await this.admin.request('init', { nodes: { n1: this.address } });
    await this.admin.get('/');
    if (!options.holdsLevel) await this.waitForLatestLevel();
  }

  /** Starts a cluster from the backup of a release, and holds its feature level. */
  async startHeldAt(release: string): Promise<void> {
    await this.start(join(RELEASED, release, 'backup.ndjson'), { holdsLevel: true });
    expect((await this.admin.status()).level).to.be.below(MAX_FEATURE_LEVEL);
  }

  waitForLatestLevel(): Promise<void> {
    return eventually(
      'the level is raised',
      async () => (await this.admin.status()).level === MAX_FEATURE_LEVEL,
    );
  }

  connect(user?: string): Client {
    const client = connectWithLongTimeout(
      this.address,
      user === undefined ? {} : { user, password: PASSWORD },
    );
    this.#clients.push(client);
    return client;
  }

  /** Turns access control on, and runs the commands as the user `app`, which has a role of the same name. */
  async logIn(role: Readonly<Record<string, unknown>>): Promise<void> {
    await this.admin.request('set-role', { role: 'app', ...role });
    await this.admin.request('set-user', { user: 'app', hash: cheapHash(PASSWORD), roles: ['app'] });
    await this.admin.request('set-user', { user: 'root', hash: cheapHash(PASSWORD), all: true });
    this.admin = this.connect('root');
    await this.admin.request('access', { on: true });
    Object.assign(this.env, { RAFTLINE_USER: 'app', RAFTLINE_PASSWORD: PASSWORD });
  }

  async restore(options?: TestOptions): Promise<void> {
    const backup = join(this.directory, 'all.ndjson');
    expect(await this.run('backup', backup)).to.include({ status: 0 });
    await this.start(backup, options);
  }

  run(name: string, ...args: string[]): Promise<RunResult> {
    return runInProcess([name, '--timeout', '60s', ...args], this.env);
  }

  write(name: string, content: string | Buffer): string {
    const path = join(this.directory, name);
    writeFileSync(path, content);
    return path;
  }

  /** Starts the stopped node again with its data. */
  async resume(): Promise<void> {
    this.#node = await startNode(8, { listen: parseAddress(this.address), data: this.data });
  }

  async stop(): Promise<void> {
    await Promise.all(this.#clients.splice(0).map(client => client.close()));
    await this.#node?.close();
    this.#node = undefined;
  }

  async close(): Promise<void> {
    await this.stop();
    rmSync(this.directory, { recursive: true, force: true });
  }
}
