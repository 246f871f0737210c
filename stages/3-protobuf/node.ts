import type { NodeOptions, RunningNode } from '../../src/node/options.ts';
import { start as startNaive } from '../2-naive-replication/node.ts';

/** Starts a stage 3 node: the stage 2 node with gRPC between peers, and as an option for clients. */
export function start(options: NodeOptions): Promise<RunningNode> {
  return startNaive({ ...options, transport: 'grpc' }, 3);
}
