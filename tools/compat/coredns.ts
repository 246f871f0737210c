import { Resolver } from 'node:dns/promises';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../lab/cluster/poll.ts';
import { Daemon } from '../bench/processes.ts';
import { freePorts } from '../shared/free-ports.ts';
import { buildGoProgram, type CompatCase } from './compat-case.ts';

/** Service records as SkyDNS defines them, which the plugin `etcd` of CoreDNS reads. */
const RECORDS: Readonly<Record<string, object>> = {
  '/skydns/local/home/db/a': { host: '10.0.0.1', port: 5432, priority: 10 },
  '/skydns/local/home/db/b': { host: '10.0.0.2', port: 5433, priority: 20 },
  '/skydns/local/home/web': { host: 'db.home.local' },
  '/skydns/local/home/note': { text: 'grüße', host: '::1' },
};

/** CoreDNS serves DNS records from keys written over the line protocol. */
export const coredns: CompatCase = {
  name: 'coredns',
  description: 'CoreDNS with its etcd plugin answers from keys that nc has written',
  prepare() {
    const program = buildGoProgram('./coredns', 'coredns');
    return {
      run: async (server, directory) => {
        const [port] = await freePorts(1);
        const corefile = join(directory, 'Corefile');
        const endpoints = server.endpoints.map(address => `http://${address}`).join(' ');
        const lines = ['bind 127.0.0.1', 'errors', `etcd {\n path /skydns\n endpoint ${endpoints}\n}`];
        writeFileSync(corefile, `home.local:${port} {\n${lines.join('\n')}\n}\n`);
        for (const [key, value] of Object.entries(RECORDS)) await server.set(key, JSON.stringify(value));

        const daemon = new Daemon(program, ['-conf', corefile], { log: join(directory, 'coredns.log') });
        await daemon.start();
        try {
          const resolver = new Resolver({ timeout: 2_000, tries: 3 });
          resolver.setServers([`127.0.0.1:${port}`]);
          const query = async (name: string, type: string): Promise<string> => {
            const reply = await resolver
              .resolve(name, type)
              .catch((error: NodeJS.ErrnoException) => error.code ?? error.message);
            const records = Array.isArray(reply) ? reply.map(record => JSON.stringify(record)) : [reply];
            return `${name} ${type}: ${records.sort().join(' ')}`;
          };
          await until(
            'CoreDNS answers',
            async () => !/REFUSED|TIMEOUT/.test(await query('db.home.local', 'A')),
          );
          const output = [
            await query('db.home.local', 'A'),
            await query('a.db.home.local', 'A'),
            await query('db.home.local', 'SRV'),
            await query('web.home.local', 'CNAME'),
            await query('web.home.local', 'A'),
            await query('note.home.local', 'AAAA'),
            await query('note.home.local', 'TXT'),
            await query('none.home.local', 'A'),
          ];
          await server.set('/skydns/local/home/db/c', JSON.stringify({ host: '10.0.0.3' }));
          return [...output, `after a further set: ${await query('db.home.local', 'A')}`];
        } finally {
          await daemon.stop();
        }
      },
    };
  },
};
