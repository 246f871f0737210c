import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../lab/cluster/poll.ts';
import { Daemon } from '../bench/processes.ts';
import { freePorts } from '../shared/free-ports.ts';
import { type CompatCase, findPrograms } from './compat-case.ts';

/** The timeout for Vault's startup, and for the standby's takeover from a killed instance. */
const TIMEOUT_MS = 60_000;

/** Two Vault instances, one active and one standby, use the server as their storage backend. */
export const vault: CompatCase = {
  name: 'vault',
  description: 'two instances of HashiCorp Vault: secrets, and an active instance that is killed',
  prepare() {
    const program = join(findPrograms('vault', ['vault'], ['vault=1.21.2']), 'vault');
    return {
      run: async ({ endpoints }, directory) => {
        const ports = await freePorts(4);
        const instances = [0, 1].map(index => {
          const [port, clusterPort] = [ports[2 * index], ports[2 * index + 1]];
          const file = join(directory, `${index}.json`);
          const address = endpoints.map(endpoint => `http://${endpoint}`).join(',');
          const settings = {
            storage: { etcd: { address, etcd_api: 'v3', ha_enabled: 'true' } },
            listener: {
              tcp: {
                address: `127.0.0.1:${port}`,
                cluster_address: `127.0.0.1:${clusterPort}`,
                tls_disable: true,
              },
            },
            api_addr: `http://127.0.0.1:${port}`,
            cluster_addr: `https://127.0.0.1:${clusterPort}`,
            disable_mlock: true,
          };
          writeFileSync(file, JSON.stringify(settings));
          const log = join(directory, `${index}.log`);
          return new VaultInstance(port ?? 0, new Daemon(program, ['server', `-config=${file}`], { log }));
        });
        const [first, second] = instances as [VaultInstance, VaultInstance];
        try {
          for (const { daemon } of instances) await daemon.start();
          await first.waitUntilOk('sys/init');
          const shares = { secret_shares: 1, secret_threshold: 1 };
          const { content } = await first.request('PUT', 'sys/init', shares);
          const { keys, root_token: token } = content as { keys: string[]; root_token: string };
          for (const vaultInstance of instances) {
            vaultInstance.token = token;
            await vaultInstance.request('PUT', 'sys/unseal', { key: keys[0] });
            // Let the first instance become active before the second starts.
            await vaultInstance.waitUntilOk('sys/leader');
            await until('it knows the active one', async () => (await first.isActive()) === true, TIMEOUT_MS);
          }
          const output: string[] = [];
          const record = async (instance: VaultInstance, method: string, path: string, body?: object) => {
            const reply = await instance.request(method, path, body);
            const { data } = (reply.content ?? {}) as { data?: object };
            output.push(`${method} ${path}: ${reply.status} ${JSON.stringify(data ?? null)}`);
          };
          await record(first, 'POST', 'sys/mounts/kv', { type: 'kv' });
          await record(first, 'PUT', 'kv/app/db', { password: 'größe' });
          await record(second, 'PUT', 'kv/app/cache', { password: 'x'.repeat(1_000) });
          await record(first, 'LIST', 'kv/app');
          await first.daemon.kill();
          await until('the second one is active', () => second.isActive(), TIMEOUT_MS);
          await record(second, 'GET', 'kv/app/db');
          await record(second, 'DELETE', 'kv/app/cache');
          await record(second, 'LIST', 'kv/app');
          return output;
        } finally {
          for (const { daemon } of instances) await daemon.stop();
        }
      },
    };
  },
};

class VaultInstance {
  readonly daemon: Daemon;
  readonly #address: string;
  token = '';

  constructor(port: number, daemon: Daemon) {
    this.#address = `http://127.0.0.1:${port}/v1`;
    this.daemon = daemon;
  }

  async request(method: string, path: string, body?: object): Promise<{ status: number; content: unknown }> {
    const headers = this.token === '' ? {} : { 'x-vault-token': this.token };
    const options = { method, headers, ...(body && { body: JSON.stringify(body) }) };
    const response = await fetch(`${this.#address}/${path}`, options);
    const text = await response.text();
    return { status: response.status, content: text === '' ? undefined : JSON.parse(text) };
  }

  async waitUntilOk(path: string): Promise<void> {
    await until(
      `Vault serves ${path}`,
      async () => (await this.request('GET', path)).status === 200,
      TIMEOUT_MS,
    );
  }

  async isActive(): Promise<boolean> {
    const { content } = await this.request('GET', 'sys/leader');
    return (content as { is_self?: boolean }).is_self === true;
  }
}
