import { rejectRequest } from '../../src/wire/errors.ts';
import type { NodeOptions, RunningNode } from '../node/options.ts';
import { RAFT_STAGES } from './raft-stages.ts';

/** The stages whose leader never changes. */
const FIXED_LEADER_STAGES = [4, 5];

/** A stage that `serve` and the lab can run. */
export interface Stage {
  readonly number: number;
  /** What it adds, in a few words. */
  readonly title: string;
  /** Whether its nodes form a cluster. */
  readonly hasPeers: boolean;
  /** Loads its server; only the stage that runs is loaded. */
  readonly load: () => Promise<{ start: (options: NodeOptions) => Promise<RunningNode> }>;
}

/** The stage from which a node keeps its log on disk, and so needs a folder. */
export const FIRST_STAGE_WITH_DATA = 4;

/** The stages, in order; the last one is the default. */
export const STAGES: readonly Stage[] = [
  { number: 0, title: 'a key-value server', hasPeers: false, load: () => loadSingle(0) },
  { number: 1, title: 'a client', hasPeers: false, load: () => loadSingle(1) },
  { number: 2, title: 'naive replication', hasPeers: true, load: () => loadNaive(2) },
  { number: 3, title: 'protobuf and gRPC', hasPeers: true, load: () => loadNaive(3, { transport: 'grpc' }) },
  ...RAFT_STAGES.map(({ number: stageNumber, title, make: coreFactoryFor }) => ({
    number: stageNumber,
    title,
    hasPeers: true,
    load: () => loadRaft(stageNumber, coreFactoryFor),
  })),
];

/** The name of each stage, by its number. Its directory has both: `6-election`. */
const STAGE_NAMES: readonly string[] = [
  'kv',
  'client',
  'naive-replication',
  'protobuf',
  'log-replication',
  'heartbeats',
  'election',
  'compaction',
  'membership',
];

/** For an error message: `0 kv, 1 client, …`. */
export const STAGE_CHOICES: string = STAGE_NAMES.map((name, number) => `${number} ${name}`).join(', ');

/** The number of the stage that a user means by `6`, `election` or `6-election`, if there is one. */
export function stageNumberOf(word: string): number | undefined {
  const index = STAGE_NAMES.findIndex((name, number) =>
    /^[+-]?\d+$/.test(word) ? Number(word) === number : word === name || word === `${number}-${name}`,
  );
  return index === -1 ? undefined : index;
}

async function loadSingle(stageNumber: number): ReturnType<Stage['load']> {
  const { startSingleNode } = await import('./single-node.ts');
  return { start: options => startSingleNode(options, stageNumber) };
}

async function loadNaive(
  stageNumber: number,
  fixedOptions: Partial<NodeOptions> = {},
): ReturnType<Stage['load']> {
  const { startNaiveNode } = await import('./naive-node.ts');
  return { start: options => startNaiveNode({ ...options, ...fixedOptions }, stageNumber) };
}

/** The server of a stage from 4 on. */
async function loadRaft(
  stageNumber: number,
  coreFactoryFor: (typeof RAFT_STAGES)[number]['make'],
): ReturnType<Stage['load']> {
  const { startRaftNode } = await import('../node/start.ts');
  return {
    start: async options => {
      if (!FIXED_LEADER_STAGES.includes(stageNumber))
        return startRaftNode(options, { number: stageNumber, makeCore: coreFactoryFor('') });
      const leader = options.nodes?.[0]?.id;
      if (leader === undefined)
        rejectRequest(
          'BAD_REQUEST',
          `stage ${stageNumber} needs --nodes: every node of the cluster, the leader first`,
        );
      return startRaftNode(options, { number: stageNumber, leader, makeCore: coreFactoryFor(leader) });
    },
  };
}
