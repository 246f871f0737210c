import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual, parseArgs } from 'node:util';
import { makeDirectory } from '../bench/disk.ts';
import { type Etcd, findEtcd } from '../bench/etcd.ts';
import {
  type CompatCase,
  type CompatOptions,
  type Judge,
  MissingDependencyError,
  type PreparedCase,
  runForLines,
  type Verdict,
} from './compat-case.ts';
import { coredns } from './coredns.ts';
import { differential } from './differential.ts';
import { failover, go } from './go-client.ts';
import { kubernetes } from './kubernetes.ts';
import { kubernetesRollout } from './kubernetes-rollout.ts';
import { kubernetesStorage } from './kubernetes-storage.ts';
import { migration } from './migration.ts';
import { etcd3 } from './node-client.ts';
import { patroni } from './patroni.ts';
import { robustness } from './robustness.ts';
import { apisix, etcdctl } from './scripts.ts';
import { type Server, startEtcdServer, startRaftlineServer } from './servers.ts';
import { vault } from './vault.ts';

const TEST_CASES: readonly (CompatCase | Judge)[] = [
  etcdctl,
  go,
  apisix,
  etcd3,
  coredns,
  patroni,
  kubernetes,
  vault,
  failover,
  kubernetesStorage,
  kubernetesRollout,
  differential,
  migration,
  robustness,
];

const DEFAULT_RUNS = 10;

const USAGE = `usage: npm run compat -- [CASE…] [--save DIR] [--etcd PATH] [--checkout DIR] [--runs N] [--seed N]
       npm run compat -- --list

Runs etcd clients against a real etcd, and then against raftline. A test case passes if the clients observe the same
results from both. The cases from k8s-storage on have their own checks. A case with a missing dependency is skipped,
and names the dependency.

  --list          lists the test cases
  --save DIR      also writes what the clients saw at etcd to DIR/CASE.txt
  --etcd PATH     the etcd binary (default: built with Go, or else found on PATH)
  --checkout DIR  for the case etcd3: a checkout of the client library etcd3, with its packages installed
  --runs N        for the cases differential and robustness: the number of runs (default: ${DEFAULT_RUNS})
  --seed N        the seed of the first run; each further run takes the next one (default: 1)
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
      runs: { type: 'string', default: String(DEFAULT_RUNS) },
      seed: { type: 'string', default: '1' },
      help: { type: 'boolean', short: 'h' },
    },
  });
  if (values.help) return console.log(USAGE);
  const names = TEST_CASES.map(({ name }) => name);
  if (values.list)
    return console.log(
      TEST_CASES.map(testCase => testCase.name.padEnd(14) + testCase.description).join('\n'),
    );
  const unknown = positionals.find(arg => !names.includes(arg));
  if (unknown !== undefined)
    throw new Error(`unknown test case "${unknown}"; expected one of ${names.join(', ')}`);
  const firstSeed = parsePositive('--seed', values.seed);
  const seeds = Array.from({ length: parsePositive('--runs', values.runs) }, (_, run) => firstSeed + run);
  const etcd = findEtcd(values.etcd);
  if (etcd === undefined) throw new Error('etcd not found: install Go or etcd, or pass --etcd PATH');

  const directory = makeDirectory();
  chmodSync(directory, 0o711); // PostgreSQL may have to run as another user
  const options = { etcd, seeds, checkout: values.checkout };
  const counts = { passed: 0, failed: 0, skipped: 0 };
  for (const testCase of TEST_CASES) {
    if (positionals.length > 0 && !positionals.includes(testCase.name)) continue;
    const caseDirectory = join(directory, testCase.name);
    try {
      mkdirSync(caseDirectory);
      const { summary, failures } =
        'judge' in testCase
          ? await testCase.judge(options, caseDirectory)
          : await compareOutputs(testCase, options, caseDirectory, values.save);
      counts[failures.length === 0 ? 'passed' : 'failed'] += 1;
      console.log(`${testCase.name}: ${summary}`);
      for (const line of failures) console.log(`  ${line}`);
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

function parsePositive(flag: string, text: string): number {
  if (!/^[1-9]\d{0,8}$/.test(text)) throw new Error(`${flag} must be a positive integer, not "${text}"`);
  return Number(text);
}

async function compareOutputs(
  testCase: CompatCase,
  options: CompatOptions,
  directory: string,
  saveDirectory: string | undefined,
): Promise<Verdict> {
  const outputs = await runAgainstBoth(testCase.prepare(options), options.etcd, directory);
  if (saveDirectory !== undefined)
    writeFileSync(join(saveDirectory, `${testCase.name}.txt`), `${outputs.etcd.join('\n')}\n`);
  const failures = await diffLines(outputs, directory);
  const summary =
    failures.length === 0
      ? `${outputs.etcd.length} lines are the same at etcd ${options.etcd.version} and at raftline`
      : 'these lines differ (- etcd, + raftline)';
  return { summary, failures };
}

/** Runs a case against a fresh etcd and a fresh raftline, and returns both outputs. */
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

/** The lines that differ, as `git diff` marks them, each with one line of context. */
async function diffLines(outputs: Record<Server['name'], readonly string[]>, cwd: string): Promise<string[]> {
  for (const [name, lines] of Object.entries(outputs))
    writeFileSync(join(cwd, `${name}.txt`), `${lines.join('\n')}\n`);
  if (isDeepStrictEqual(outputs.etcd, outputs.raftline)) return [];
  const args = ['diff', '--no-index', '--no-color', '--text', '--unified=1', 'etcd.txt', 'raftline.txt'];
  return runForLines('git', args, { cwd, timeout: 10_000, mayFail: true });
}

try {
  await main();
} catch (error) {
  console.error(`compat: ${error instanceof Error ? error.message : error}`);
  process.exitCode = 2;
}
