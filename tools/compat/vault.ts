import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts } from '../bench/ports.ts';
import { Daemon } from '../bench/processes.ts';
import { findPrograms, type Trial, until } from './trial.ts';

/** Milliseconds that Vault has to start, and to take over from an instance that was killed. */
const PATIENCE = 60_000;

/** Two instances of Vault keep their encrypted secrets in the server, and one of them is active. */
export const vault: Trial = {
  name: 'vault',
  about: 'two instances of HashiCorp Vault: secrets, and an active instance that is killed',
  prepare() {
    const program = join(findPrograms('vault', ['vault'], ['vault=1.21.2']), 'vault');
    return {
      run: async ({ endpoints }, directory) => {
        const ports = await freePorts(4);
        const instances = [0, 1].map(at => {
          const [port, own] = [ports[2 * at], ports[2 * at + 1]];
          const file = join(directory, `${at}.json`);
          const address = endpoints.map(endpoint => `http://${endpoint}`).join(',');
          const settings = {
            storage: { etcd: { address, etcd_api: 'v3', ha_enabled: 'true' } },
            listener: {
              tcp: { address: `127.0.0.1:${port}`, cluster_address: `127.0.0.1:${own}`, tls_disable: true },
            },
            api_addr: `http://127.0.0.1:${port}`,
            cluster_addr: `https://127.0.0.1:${own}`,
            disable_mlock: true,
          };
          writeFileSync(file, JSON.stringify(settings));
          const log = join(directory, `${at}.log`);
          return new Instance(port ?? 0, new Daemon(program, ['server', `-config=${file}`], { log }));
        });
        const [first, second] = instances as [Instance, Instance];
        try {
          for (const { daemon } of instances) await daemon.start();
          await until(
            'Vault listens',
            async () => (await first.ask('GET', 'sys/init')).status === 200,
            PATIENCE,
          );
          const shares = { secret_shares: 1, secret_threshold: 1 };
          const { content } = await first.ask('PUT', 'sys/init', shares);
          const { keys, root_token: token } = content as { keys: string[]; root_token: string };
          for (const each of instances) {
            each.token = token;
            await each.ask('PUT', 'sys/unseal', { key: keys[0] });
            // The first one becomes active before the second one is there.
            await until(
              'it is ready',
              async () => (await each.ask('GET', 'sys/leader')).status === 200,
              PATIENCE,
            );
            await until('it knows the active one', async () => (await first.isActive()) === true, PATIENCE);
          }
          const found: string[] = [];
          const tell = async (instance: Instance, method: string, path: string, body?: object) => {
            const reply = await instance.ask(method, path, body);
            const { data } = (reply.content ?? {}) as { data?: object };
            found.push(`${method} ${path}: ${reply.status} ${JSON.stringify(data ?? null)}`);
          };
          await tell(first, 'POST', 'sys/mounts/kv', { type: 'kv' });
          await tell(first, 'PUT', 'kv/app/db', { password: 'größe' });
          await tell(second, 'PUT', 'kv/app/cache', { password: 'x'.repeat(1_000) });
          await tell(first, 'LIST', 'kv/app');
          await first.daemon.kill();
          await until('the second one is active', () => second.isActive(), PATIENCE);
          await tell(second, 'GET', 'kv/app/db');
          await tell(second, 'DELETE', 'kv/app/cache');
          await tell(second, 'LIST', 'kv/app');
          return found;
        } finally {
          for (const { daemon } of instances) await daemon.stop();
        }
      },
    };
  },
};

class Instance {
  readonly daemon: Daemon;
  readonly #address: string;
  token = '';

  constructor(port: number, daemon: Daemon) {
    this.#address = `http://127.0.0.1:${port}/v1`;
    this.daemon = daemon;
  }

  async ask(method: string, path: string, body?: object): Promise<{ status: number; content: unknown }> {
    const headers = this.token === '' ? {} : { 'x-vault-token': this.token };
    const options = { method, headers, ...(body && { body: JSON.stringify(body) }) };
    const response = await fetch(`${this.#address}/${path}`, options);
    const text = await response.text();
    return { status: response.status, content: text === '' ? undefined : JSON.parse(text) };
  }

  async isActive(): Promise<boolean> {
    const { content } = await this.ask('GET', 'sys/leader');
    return (content as { is_self?: boolean }).is_self === true;
  }
}
