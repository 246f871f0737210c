import type { Stage } from '../../server/stages/stages.ts';
import { findStage } from './cluster.ts';

export const DEFAULT_FIRST_PORT = 7_001;
/** The limit is low because each node is a process. */
export const MAX_NODES = 25;
const MAX_PORT = 65_535;

/** The command line of `raftline lab` and of `npm start STAGE`. */
export interface LabSettings {
  readonly stage: Stage;
  readonly nodes: number;
  readonly firstPort: number;
  /** Those of `nodes` and `firstPort` that are no defaults. */
  readonly given: { readonly nodes?: number; readonly firstPort?: number };
  /** Undefined for a temporary directory. */
  readonly data: string | undefined;
  readonly isSecure: boolean;
}

/** Throws an error that names the invalid argument. */
export function checkSettings(
  stageArg: string | undefined,
  flags: Readonly<Record<string, unknown>>,
  defaultSizeOf: (stage: Stage) => number,
): LabSettings {
  const stage = findStage(stageArg);
  const isUpTo = (value: number, max: number) => Number.isInteger(value) && value >= 1 && value <= max;
  const nodes = Number(flags.nodes ?? defaultSizeOf(stage));
  if (!isUpTo(nodes, MAX_NODES)) throw new Error(`--nodes ${flags.nodes}: a lab has 1 to ${MAX_NODES} nodes`);
  if (!stage.hasPeers && nodes > 1)
    throw new Error(`--nodes ${nodes}: stage ${stage.number} (${stage.title}) runs one node`);
  const firstPort = Number(flags.port ?? DEFAULT_FIRST_PORT);
  if (!isUpTo(firstPort, MAX_PORT)) throw new Error(`--port ${flags.port}: a port is from 1 to ${MAX_PORT}`);
  return {
    stage,
    nodes,
    firstPort,
    given: { ...(flags.nodes !== undefined && { nodes }), ...(flags.port !== undefined && { firstPort }) },
    data: flags.data?.toString() || undefined,
    isSecure: flags.secure === true,
  };
}
