import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { until } from '../../lab/cluster/poll.ts';
import { buildGoProgram, type CompatCase, runForLines } from './compat-case.ts';

/** The package and binary name of our test programs that use etcd's Go client. */
const GO_CLIENTS = ['.', 'compat-clients'] as const;
/** The timeouts for all recipes together, and for the cluster's recovery after a failure. */
const RECIPES_TIMEOUT_MS = 300_000;
const RECOVERY_TIMEOUT_MS = 60_000;
/** How often the leader is killed, and the number of puts before and after each kill. */
const LEADER_KILLS = 2;
const PUTS_PER_PHASE = 500;

export const go: CompatCase = {
  name: 'go',
  description: "etcd's Go client: keys, watches, leases, mutexes, elections, STM, leasing, mirrors",
  prepare() {
    const program = buildGoProgram(...GO_CLIENTS);
    return {
      run: ({ endpoints }) =>
        runForLines(program, ['recipes', ...endpoints], { timeout: RECIPES_TIMEOUT_MS }),
    };
  },
};

export const failover: CompatCase = {
  name: 'failover',
  description: "three nodes whose leader is killed, under writers and a watch of etcd's Go client",
  prepare() {
    const program = buildGoProgram(...GO_CLIENTS);
    return {
      requirements: { nodes: 3 },
      run: async server => {
        const writer = spawn(program, ['writer', ...server.endpoints], {
          stdio: ['pipe', 'pipe', 'inherit'],
        });
        const closed = once(writer, 'close');
        const lines = createInterface(writer.stdout)[Symbol.asyncIterator]();
        /** Waits until the writers have got this many further acknowledgements. */
        const waitForPuts = async (additional: number) => {
          const count = async () => {
            writer.stdin.write('count\n');
            return Number((await lines.next()).value);
          };
          const target = (await count()) + additional;
          await until(
            `${additional} further puts`,
            async () => (await count()) >= target,
            RECOVERY_TIMEOUT_MS,
          );
        };
        try {
          await waitForPuts(PUTS_PER_PHASE);
          for (let kill = 0; kill < LEADER_KILLS; kill += 1) {
            const restart = await server.killLeader();
            await waitForPuts(PUTS_PER_PHASE);
            await restart();
            await waitForPuts(PUTS_PER_PHASE);
          }
          writer.stdin.end();
          const output: string[] = [];
          for (let line = await lines.next(); !line.done; line = await lines.next()) output.push(line.value);
          const hashes = new Set(await server.hashes());
          return [...output, `different states at ${server.endpoints.length} nodes: ${hashes.size}`];
        } finally {
          writer.kill('SIGKILL');
          await closed;
        }
      },
    };
  },
};
