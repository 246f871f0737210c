import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { goProgram, linesOf, type Trial, until } from './trial.ts';

/** Our programs with etcd's Go client: the package and the name of the program. */
const CLIENTS = ['.', 'compat-clients'] as const;
/** Milliseconds that all recipes may take together, and that a cluster has to serve again after a failure. */
const TIMEOUT = 300_000;
const PATIENCE = 60_000;
/** How often the leader is killed, and the puts before and after that. */
const KILLS = 2;
const PUTS = 500;

export const go: Trial = {
  name: 'go',
  about: "etcd's Go client: keys, watches, leases, mutexes, elections, STM, leasing, mirrors",
  prepare() {
    const program = goProgram(...CLIENTS);
    return {
      run: ({ endpoints }) => linesOf(program, ['recipes', ...endpoints], { timeout: TIMEOUT }),
    };
  },
};

export const failover: Trial = {
  name: 'failover',
  about: "three nodes whose leader is killed, under writers and a watch of etcd's Go client",
  prepare() {
    const program = goProgram(...CLIENTS);
    return {
      wish: { nodes: 3 },
      run: async server => {
        const writer = spawn(program, ['writer', ...server.endpoints], {
          stdio: ['pipe', 'pipe', 'inherit'],
        });
        const closed = once(writer, 'close');
        const lines = createInterface(writer.stdout)[Symbol.asyncIterator]();
        /** Waits until the writers have got this many further acknowledgements. */
        const more = async (wanted: number) => {
          const count = async () => {
            writer.stdin.write('count\n');
            return Number((await lines.next()).value);
          };
          const enough = (await count()) + wanted;
          await until(`${wanted} further puts`, async () => (await count()) >= enough, PATIENCE);
        };
        try {
          await more(PUTS);
          for (let kill = 0; kill < KILLS; kill += 1) {
            const startAgain = await server.killLeader();
            await more(PUTS);
            await startAgain();
            await more(PUTS);
          }
          writer.stdin.end();
          const found: string[] = [];
          for (let line = await lines.next(); !line.done; line = await lines.next()) found.push(line.value);
          const hashes = new Set(await server.hashes());
          return [...found, `different states at ${server.endpoints.length} nodes: ${hashes.size}`];
        } finally {
          writer.kill('SIGKILL');
          await closed;
        }
      },
    };
  },
};
