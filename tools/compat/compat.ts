import { chmodSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { makeDirectory } from '../bench/disk.ts';
import { type Etcd, findEtcd } from '../bench/etcd.ts';
import { coredns } from './coredns.ts';
import { failover, go } from './go-client.ts';
import { kubernetes } from './kubernetes.ts';
import { etcd3 } from './node-client.ts';
import { patroni } from './patroni.ts';
import { apisix, etcdctl } from './scripts.ts';
import { type Server, startEtcdServer, startRaftlineServer } from './servers.ts';
import { Missing, type Prepared, type Trial } from './trial.ts';
import { vault } from './vault.ts';

const TRIALS: readonly Trial[] = [etcdctl, go, apisix, etcd3, coredns, patroni, kubernetes, vault, failover];

const USAGE = `usage: npm run compat -- [TRIAL…] [--save DIR] [--etcd PATH] [--checkout DIR]
       npm run compat -- --list

Runs the clients of etcd against a real etcd, and then against raftline. A trial passes if the clients see the same at
both. A trial that needs what this machine does not have is skipped, and says what it needs.

  --list          shows all trials
  --save DIR      also writes what the clients saw at etcd to DIR/TRIAL.txt
  --etcd PATH     the etcd program. The default is one that Go builds, or else the one on the path
  --checkout DIR  for the trial etcd3: a checkout of the client library etcd3, with its packages installed
  --help          shows this help
`;

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      list: { type: 'boolean' },
      save: { type: 'string' },
      etcd: { type: 'string' },
      checkout: { type: 'string' },
      help: { type: 'boolean', short: 'h' },
    },
  });
  if (values.help) return console.log(USAGE);
  if (values.list)
    return console.log(TRIALS.map(({ name, about }) => `${name.padEnd(10)}${about}`).join('\n'));
  const unknown = positionals.find(word => !TRIALS.some(({ name }) => name === word));
  if (unknown !== undefined)
    throw new Error(`there is no trial ${unknown}; there are ${TRIALS.map(({ name }) => name).join(', ')}`);
  const etcd = findEtcd(values.etcd);
  if (etcd === undefined)
    throw new Error('there is no etcd: install Go or etcd, or name a program with --etcd');

  const directory = makeDirectory(undefined);
  chmodSync(directory, 0o711); // PostgreSQL may have to run as another user
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => process.exit(130));
  const counts = { passed: 0, failed: 0, skipped: 0 };
  for (const trial of TRIALS.filter(({ name }) => positionals.length === 0 || positionals.includes(name))) {
    const folder = join(directory, trial.name);
    try {
      const prepared = trial.prepare({ checkout: values.checkout });
      const seen = await runAtBoth(prepared, etcd, folder);
      if (values.save !== undefined)
        writeFileSync(join(values.save, `${trial.name}.txt`), `${seen.etcd.join('\n')}\n`);
      const lines = differences(seen.etcd, seen.raftline);
      counts[lines.length === 0 ? 'passed' : 'failed'] += 1;
      const same = `${seen.etcd.length} lines are the same at etcd ${etcd.version} and at raftline`;
      console.log(`${trial.name}: ${lines.length === 0 ? same : 'these lines differ (- etcd, + raftline)'}`);
      for (const line of lines) console.log(`  ${line}`);
    } catch (error) {
      const isMissing = error instanceof Missing;
      counts[isMissing ? 'skipped' : 'failed'] += 1;
      const text = error instanceof Error ? error.message : String(error);
      console.log(`${trial.name}: ${isMissing ? `skipped, since it needs ${text}` : text}`);
    }
  }
  console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`);
  if (counts.failed > 0) process.exitCode = 1;
}

/** What the clients saw at a new etcd, and at a new raftline. */
async function runAtBoth(
  { wish = {}, run }: Prepared,
  etcd: Etcd,
  folder: string,
): Promise<Record<Server['name'], readonly string[]>> {
  const at = async (name: Server['name']) => {
    const data = join(folder, name);
    const own = join(folder, `${name}-clients`);
    for (const path of [data, own]) mkdirSync(path, { recursive: true, mode: 0o755 });
    const server =
      name === 'etcd' ? await startEtcdServer(etcd, data, wish) : await startRaftlineServer(data, wish);
    try {
      return await run(server, own);
    } catch (error) {
      throw new Error(`at ${name}: ${error instanceof Error ? error.message : error}`);
    } finally {
      await server.stop();
    }
  };
  return { etcd: await at('etcd'), raftline: await at('raftline') };
}

/** The lines that only one of them has, as `diff` marks them, each group after the last line that both have. */
function differences(before: readonly string[], after: readonly string[]): string[] {
  // common[a][b] is the length of the longest common subsequence of the lines from a and from b on.
  const common = Array.from({ length: before.length + 1 }, () => new Uint32Array(after.length + 1));
  const commonAt = (a: number, b: number) => common[a]?.[b] ?? 0;
  for (let a = before.length - 1; a >= 0; a -= 1) {
    for (let b = after.length - 1; b >= 0; b -= 1) {
      const longest =
        before[a] === after[b]
          ? 1 + commonAt(a + 1, b + 1)
          : Math.max(commonAt(a + 1, b), commonAt(a, b + 1));
      (common[a] as Uint32Array)[b] = longest;
    }
  }
  const found: string[] = [];
  let isShown = true;
  for (let a = 0, b = 0; a < before.length || b < after.length; ) {
    if (a < before.length && b < after.length && before[a] === after[b]) {
      isShown = false;
      a += 1;
      b += 1;
      continue;
    }
    if (!isShown && a > 0) found.push(`  ${before[a - 1]}`);
    isShown = true;
    const isRemoved = b === after.length || (a < before.length && commonAt(a + 1, b) >= commonAt(a, b + 1));
    found.push(isRemoved ? `- ${before[a]}` : `+ ${after[b]}`);
    if (isRemoved) a += 1;
    else b += 1;
  }
  return found;
}

try {
  await main();
} catch (error) {
  console.error(`compat: ${error instanceof Error ? error.message : error}`);
  process.exitCode = 2;
}
