import { once } from 'node:events';
import { appendFileSync, cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Cluster } from '../../lab/cluster/cluster.ts';
import { until } from '../../lab/cluster/poll.ts';
import { REAL_FILE_SYSTEM } from '../../server/disk/file-system.ts';
import { LogReplay } from '../../server/disk/recovery.ts';
import { Rng } from '../../sim/core/rng.ts';
import { startProcess } from '../bench/processes.ts';
import { startNodes } from '../bench/subjects.ts';
import { buildGoProgram, type Judge, runForLines } from './compat-case.ts';

/** The workloads of etcd's robustness tests. The seed selects one, and the fault; etcd's generators have no seed. */
const TRAFFICS = ['etcd', 'kubernetes', 'etcd', 'kubernetes-delete'] as const;
/** The clients must write this many revisions before, during and after the fault. */
const REVISIONS_PER_PHASE = 20;
const PARALLEL_RUNS = 3;
const RECOVERY_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 200;
const POLL_TIMEOUT_MS = 2_000;
const VALIDATION_TIMEOUT_MS = 600_000;
const FAILED_RUNS_DIR = join(import.meta.dirname, '../../.raftline/failed-histories');

/** The contents of verdict.json, which the Go program writes. */
interface RunResult {
  readonly violation?: string;
  readonly operations: number;
  readonly unknownOutcomes: number;
  readonly events: number;
}

/** Validates histories of a three-node cluster with the model of etcd's robustness tests. */
export const robustness: Judge = {
  name: 'robustness',
  description: "etcd's robustness traffic and model, on three nodes whose leader is killed or paused",
  async judge({ seeds }, directory) {
    const program = buildGoProgram('.', 'robustness', 'robustness');
    const failures: string[] = [];
    const control = await runOnce(program, 'stale-reads', 0, join(directory, 'control'));
    if (control.violation !== 'linearization: Failure: illegal')
      failures.push(`stale reads were not judged illegal, but: ${control.violation ?? 'valid'}`);

    const valid: RunResult[] = [];
    const pendingSeeds = seeds.values();
    const runPending = async () => {
      for (const seed of pendingSeeds) {
        const runDirectory = join(directory, String(seed));
        const traffic = TRAFFICS[seed % TRAFFICS.length] ?? 'etcd';
        try {
          const result = await runOnce(program, traffic, seed, runDirectory);
          if (result.violation !== undefined) throw new Error(result.violation);
          valid.push(result);
        } catch (error) {
          const kept = join(FAILED_RUNS_DIR, `${seed}-${Date.now()}`);
          cpSync(runDirectory, kept, { recursive: true });
          failures.push(`seed ${seed} (${traffic}): ${(error as Error).message}; see ${kept}`);
        }
        rmSync(runDirectory, { recursive: true });
        console.error(`robustness: seed ${seed} done; ${valid.length} valid, ${failures.length} failed`);
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_RUNS }, runPending));
    const total = (name: Exclude<keyof RunResult, 'violation'>) =>
      valid.reduce((sum, run) => sum + run[name], 0);
    const summary =
      `${valid.length} of ${seeds.length} histories are valid, with ${total('operations')} replies, ` +
      `${total('unknownOutcomes')} writes of unknown outcome and ${total('events')} watch events`;
    return { summary, failures };
  },
};

/** Records and validates one history. `directory` gets the history, the nodes' data and messages, and the verdict. */
async function runOnce(
  program: string,
  traffic: string,
  seed: number,
  directory: string,
): Promise<RunResult> {
  mkdirSync(directory);
  const log = (line: string) =>
    appendFileSync(join(directory, 'cluster.txt'), `${new Date().toISOString()} ${line}\n`);
  const { cluster, etcdAddresses } = await startNodes({
    nodes: 3,
    data: directory,
    hasEtcd: true,
    onLine: (node, line) => log(`${node.id}: ${line}`),
  });
  let appliedIndex: number;
  try {
    const args = ['record', directory, traffic, ...etcdAddresses];
    const { child } = await startProcess(program, args);
    const exited = once(child, 'exit');
    try {
      await injectFault(cluster, new Rng(seed), log);
    } finally {
      child.stdin?.end();
      await exited;
    }
    if (child.exitCode !== 0) throw new Error('the clients failed');
    appliedIndex = await waitForEqualStates(cluster);
  } finally {
    await cluster.stop();
  }
  const commands = readCommands(cluster.ids, directory, appliedIndex);
  writeFileSync(join(directory, 'log.ndjson'), commands.map(command => JSON.stringify(command)).join('\n'));
  const details = await runForLines(program, ['validate', directory], { timeout: VALIDATION_TIMEOUT_MS });
  writeFileSync(join(directory, 'validation.txt'), details.join('\n'));
  return JSON.parse(readFileSync(join(directory, 'verdict.json'), 'utf8'));
}

/** Kills or pauses the leader until the other nodes have taken writes without it, and then brings it back. */
async function injectFault(cluster: Cluster, random: Rng, log: (line: string) => void): Promise<void> {
  await waitForWrites(cluster);
  const leader = await cluster.leader();
  const isKill = random.chance(0.5);
  log(`${isKill ? 'killing' : 'pausing'} ${leader.id}`);
  if (isKill) await leader.kill();
  else leader.pause();
  try {
    await waitForWrites(cluster);
  } finally {
    log(`${isKill ? 'restarting' : 'resuming'} ${leader.id}`);
    if (isKill) await leader.start();
    else leader.resume();
  }
  await waitForWrites(cluster);
}

function fetchStates(cluster: Cluster): Promise<{ rev: number; applied: number; hash: string }[]> {
  const running = cluster.nodes.filter(({ state }) => state === 'running');
  return Promise.all(
    running.map(async node => JSON.parse(await node.request('{"op":"hash"}', POLL_TIMEOUT_MS))),
  );
}

/** Waits until every running node has applied further writes. */
async function waitForWrites(cluster: Cluster): Promise<void> {
  let target: number | undefined;
  const hasAdvanced = async () => {
    const revisions = (await fetchStates(cluster)).map(({ rev }) => rev);
    target ??= Math.max(...revisions) + REVISIONS_PER_PHASE;
    return Math.min(...revisions) >= target;
  };
  await until(`${REVISIONS_PER_PHASE} further revisions`, hasAdvanced, RECOVERY_TIMEOUT_MS, POLL_INTERVAL_MS);
}

/** Resolves with the index that all nodes have applied. */
function waitForEqualStates(cluster: Cluster): Promise<number> {
  return until('all nodes have the same state', async () => {
    const [first, ...others] = await fetchStates(cluster);
    return (
      others.every(({ applied, hash }) => applied === first?.applied && hash === first.hash) && first?.applied
    );
  });
}

/** The commands up to `lastIndex`, from the log files of the stopped nodes, which must agree. */
function readCommands(ids: readonly string[], directory: string, lastIndex: number): readonly unknown[] {
  const start = { index: 0, term: 0 };
  const [commands = [], ...others] = ids.map(id => {
    const replay = new LogReplay(REAL_FILE_SYSTEM, { base: start, snapshot: start });
    replay.read(join(directory, id, 'log'));
    return replay.entries.slice(0, lastIndex).map(({ command }) => command);
  });
  if (commands.length !== lastIndex || others.some(other => !isDeepStrictEqual(other, commands)))
    throw new Error(`the logs of the nodes differ in their first ${lastIndex} entries`);
  return commands;
}
