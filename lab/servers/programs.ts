import { readdirSync } from 'node:fs';
import { join } from 'node:path';

const STAGES_DIRECTORY = join(import.meta.dirname, '../../stages/');

/** The stages whose server.ts runs as a cluster. */
export const CLUSTER_STAGES: readonly number[] = [2, 3, 4, 5, 6, 7, 8];

/** The directory below `stages` with the server of a stage. Stage 1 adds a client to the server of stage 0. */
export function serverDirectoryOf(stage: number): string {
  const prefix = `${stage === 1 ? 0 : stage}-`;
  return readdirSync(STAGES_DIRECTORY).find(entry => entry.startsWith(prefix)) ?? '';
}

/** The path of a stage's server.ts. */
export function serverOf(stage: number): string {
  return join(STAGES_DIRECTORY, serverDirectoryOf(stage), 'server.ts');
}
