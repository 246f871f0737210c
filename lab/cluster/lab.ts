import { defineCommand, type Flags, type Invocation, UsageError } from '../../cli/program/command-spec.ts';
import { FIRST_STAGE_WITH_DATA, STAGE_CHOICES } from '../../server/stages/stages.ts';
import { OPS } from '../../src/wire/ops.ts';
import { defaultClusterSize } from './cluster.ts';
import { checkSettings, DEFAULT_FIRST_PORT, type LabSettings } from './lab-settings.ts';
import { ProductionServers } from './production-servers.ts';
import { type LabKind, runLab } from './run-lab.ts';

const LAB_FLAGS = {
  nodes: { type: 'integer', value: 'N', about: 'the number of nodes; the default depends on the stage' },
  port: {
    type: 'integer',
    value: 'PORT',
    about: `the first port to try (default: ${DEFAULT_FIRST_PORT})`,
  },
  data: {
    type: 'string',
    value: 'DIR',
    about: `the data directory, from stage ${FIRST_STAGE_WITH_DATA} on (default: a temporary directory, removed on exit)`,
  },
  secure: {
    type: 'boolean',
    about: `enable TLS with client certificates, and access control from stage ${OPS.access.stage} on`,
  },
} satisfies Flags;

/** `raftline lab`: runs a local cluster, with a prompt for requests and fault injection. */
export const lab = defineCommand({
  name: 'lab',
  about: 'runs a local cluster of real processes, with a prompt for requests and faults',
  usage: 'lab [STAGE] [--nodes N] [--data DIR] [--secure]',
  details: `Starts the nodes, prints their addresses, and takes commands, which help lists. Without a
terminal, it reads them from standard input, and runs until quit, SIGTERM or Ctrl-C. With --data, the next run
resumes the same cluster.

STAGE is a number or a name: ${STAGE_CHOICES}.`,
  examples: ['raftline lab 6 --nodes 3', "printf 'set /a 1\\nget /a\\nquit\\n' | raftline lab 0"],
  flags: LAB_FLAGS,
  arity: [0, 1],
  run,
});

const PRODUCTION_LAB: LabKind = {
  servers: ProductionServers,
  isProduction: true,
  describeServer: () => 'the production server',
  describeData: (_stage, data, isTemporary) =>
    `data: ${data === undefined ? 'in memory only, at this stage' : data}${isTemporary ? ' (removed at the end)' : ''}`,
};

async function run({ args, flags }: Invocation<typeof LAB_FLAGS>): Promise<number> {
  let settings: LabSettings;
  try {
    settings = checkSettings(args[0], flags, defaultClusterSize);
  } catch (error) {
    throw new UsageError(`lab: ${(error as Error).message}`);
  }
  return runLab(PRODUCTION_LAB, settings);
}
