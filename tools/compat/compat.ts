import { chmodSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { makeDirectory } from '../bench/disk.ts';
import { type Etcd, findEtcd } from '../bench/etcd.ts';
import { type CompatCase, MissingDependencyError, type PreparedCase } from './compat-case.ts';
import { coredns } from './coredns.ts';
import { failover, go } from './go-client.ts';
import { kubernetes } from './kubernetes.ts';
import { etcd3 } from './node-client.ts';
import { patroni } from './patroni.ts';
import { apisix, etcdctl } from './scripts.ts';
import { type Server, startEtcdServer, startRaftlineServer } from './servers.ts';
import { vault } from './vault.ts';

const TEST_CASES: readonly CompatCase[] = [
  etcdctl,
  go,
  apisix,
  etcd3,
  coredns,
  patroni,
  kubernetes,
  vault,
  failover,
];

const USAGE = `usage: npm run compat -- [CASE…] [--save DIR] [--etcd PATH] [--checkout DIR]
       npm run compat -- --list

Runs etcd clients against a real etcd, and then against raftline. A test case passes if the clients observe the same
results from both. A case with a missing dependency is skipped, and names the dependency.

  --list          lists the test cases
  --save DIR      also writes what the clients saw at etcd to DIR/CASE.txt
  --etcd PATH     the etcd binary (default: built with Go, or else found on PATH)
  --checkout DIR  for the case etcd3: a checkout of the client library etcd3, with its packages installed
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
    return console.log(
      TEST_CASES.map(({ name, description }) => `${name.padEnd(10)}${description}`).join('\n'),
    );
  const unknown = positionals.find(arg => !TEST_CASES.some(({ name }) => name === arg));
  if (unknown !== undefined)
    throw new Error(
      `unknown test case "${unknown}"; expected one of ${TEST_CASES.map(({ name }) => name).join(', ')}`,
    );
  const etcd = findEtcd(values.etcd);
  if (etcd === undefined) throw new Error('etcd not found: install Go or etcd, or pass --etcd PATH');

  const directory = makeDirectory(undefined);
  chmodSync(directory, 0o711); // PostgreSQL may have to run as another user
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => process.exit(130));
  const counts = { passed: 0, failed: 0, skipped: 0 };
  for (const testCase of TEST_CASES.filter(
    ({ name }) => positionals.length === 0 || positionals.includes(name),
  )) {
    const folder = join(directory, testCase.name);
    try {
      const prepared = testCase.prepare({ checkout: values.checkout });
      const outputs = await runAgainstBoth(prepared, etcd, folder);
      if (values.save !== undefined)
        writeFileSync(join(values.save, `${testCase.name}.txt`), `${outputs.etcd.join('\n')}\n`);
      const lines = diffLines(outputs.etcd, outputs.raftline);
      counts[lines.length === 0 ? 'passed' : 'failed'] += 1;
      const sameMessage = `${outputs.etcd.length} lines are the same at etcd ${etcd.version} and at raftline`;
      console.log(
        `${testCase.name}: ${lines.length === 0 ? sameMessage : 'these lines differ (- etcd, + raftline)'}`,
      );
      for (const line of lines) console.log(`  ${line}`);
    } catch (error) {
      const isMissing = error instanceof MissingDependencyError;
      counts[isMissing ? 'skipped' : 'failed'] += 1;
      const text = error instanceof Error ? error.message : String(error);
      console.log(`${testCase.name}: ${isMissing ? `skipped, since it needs ${text}` : text}`);
    }
  }
  console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`);
  if (counts.failed > 0) process.exitCode = 1;
}

/** What the clients saw at a new etcd, and at a new raftline. */
async function runAgainstBoth(
  { requirements = {}, run }: PreparedCase,
  etcd: Etcd,
  directory: string,
): Promise<Record<Server['name'], readonly string[]>> {
  const runAgainst = async (name: Server['name']) => {
    const data = join(directory, name);
    const clientDir = join(directory, `${name}-clients`);
    for (const path of [data, clientDir]) mkdirSync(path, { recursive: true, mode: 0o755 });
    const server =
      name === 'etcd'
        ? await startEtcdServer(etcd, data, requirements)
        : await startRaftlineServer(data, requirements);
    try {
      return await run(server, clientDir);
    } catch (error) {
      throw new Error(`at ${name}: ${error instanceof Error ? error.message : error}`);
    } finally {
      await server.stop();
    }
  };
  return { etcd: await runAgainst('etcd'), raftline: await runAgainst('raftline') };
}

/** The lines that only one of them has, as `diff` marks them, each group after the last line that both have. */
function diffLines(before: readonly string[], after: readonly string[]): string[] {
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
  const diff: string[] = [];
  let isShown = true;
  for (let a = 0, b = 0; a < before.length || b < after.length; ) {
    if (a < before.length && b < after.length && before[a] === after[b]) {
      isShown = false;
      a += 1;
      b += 1;
      continue;
    }
    if (!isShown && a > 0) diff.push(`  ${before[a - 1]}`);
    isShown = true;
    const isRemoved = b === after.length || (a < before.length && commonAt(a + 1, b) >= commonAt(a, b + 1));
    diff.push(isRemoved ? `- ${before[a]}` : `+ ${after[b]}`);
    if (isRemoved) a += 1;
    else b += 1;
  }
  return diff;
}

try {
  await main();
} catch (error) {
  console.error(`compat: ${error instanceof Error ? error.message : error}`);
  process.exitCode = 2;
}
