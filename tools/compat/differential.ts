import { mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Etcd } from '../bench/etcd.ts';
import { buildGoProgram, type Judge, runForLines } from './compat-case.ts';
import { type Server, startEtcdServer, startRaftlineServer } from './servers.ts';

const CALLS_PER_RUN = 3_000;
const RUN_TIMEOUT_MS = 900_000;
const REFERENCE = 'docs/reference/etcd-api.md';

/** What the Go program prints. */
interface Report {
  readonly calls: number;
  readonly errors: number;
  readonly events: number;
  readonly differences: readonly string[];
  /** How often each known difference occurred, by the topic of its row in the reference. */
  readonly tolerated: Readonly<Record<string, number>>;
}

/** Sends the same random calls to etcd and raftline. Only differences that the reference lists are tolerated. */
export const differential: Judge = {
  name: 'differential',
  description: 'random KV, Txn, lease, watch and compaction calls: whole replies, errors and events',
  async judge({ etcd, seeds }, directory) {
    const program = buildGoProgram('./differential', 'differential');
    const failures: string[] = [];
    const reports: Report[] = [];
    for (const seed of seeds) {
      const report = await compare(program, etcd, seed, join(directory, String(seed)));
      reports.push(report);
      failures.push(...report.differences.flatMap(difference => `seed ${seed}, ${difference}`.split('\n')));
    }
    const reference = readFileSync(new URL(`../../${REFERENCE}`, import.meta.url), 'utf8');
    const topics = [...new Set(reports.flatMap(({ tolerated }) => Object.keys(tolerated)))].sort();
    for (const topic of topics)
      if (!reference.includes(`\n| ${topic} |`)) failures.push(`${REFERENCE} has no row "${topic}"`);
    const total = (count: (report: Report) => number) =>
      reports.reduce((sum, report) => sum + count(report), 0);
    const tolerated = topics.map(topic => `${topic} (${total(report => report.tolerated[topic] ?? 0)})`);
    const summary =
      `${total(({ differences }) => differences.length)} differences (- etcd ${etcd.version}, + raftline) in ` +
      `${total(({ calls }) => calls)} calls, with ${total(({ errors }) => errors)} errors and ` +
      `${total(({ events }) => events)} watch events; documented differences: ${tolerated.join(', ')}`;
    return { summary, failures };
  },
};

async function compare(program: string, etcd: Etcd, seed: number, directory: string): Promise<Report> {
  mkdirSync(directory);
  const servers: Server[] = [];
  try {
    servers.push(await startEtcdServer(etcd, join(directory, 'etcd'), {}));
    servers.push(await startRaftlineServer(join(directory, 'raftline'), {}));
    const args = [String(seed), String(CALLS_PER_RUN), ...servers.flatMap(({ endpoints }) => endpoints)];
    return JSON.parse((await runForLines(program, args, { timeout: RUN_TIMEOUT_MS })).join(''));
  } finally {
    for (const server of servers) await server.stop();
    rmSync(directory, { recursive: true });
  }
}
