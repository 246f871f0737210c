/** `npm run cluster STAGE`: runs a cluster of the stage's server.ts, and takes commands that break it. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import minimist from 'minimist';
import { arePortsFree, portBlocks } from '../cluster/ports.ts';
import { CLUSTER_STAGES, ServerCluster } from './server-cluster.ts';

const DEFAULT_FIRST_PORT = 7_001;
const DEFAULT_SIZE = 3;
const MAX_NODES = 9;

const USAGE = `usage: npm run cluster STAGE [-- --nodes N --port PORT]

Runs the small server of a stage from 2 to 8 as a cluster on this machine. npm start runs the production node instead.
  --nodes N     the number of nodes, from 1 to ${MAX_NODES} (default: ${DEFAULT_SIZE})
  --port PORT   the first port to try (default: ${DEFAULT_FIRST_PORT})`;
const COMMANDS = 'commands: kill NODE…, start NODE…, pause NODE…, resume NODE…, quit';

function exitWithUsage(problem: string): never {
  console.error(`${problem}\n${USAGE}`);
  process.exit(2);
}

function readArguments(): { stage: number; size: number; firstPort: number } {
  const args = minimist(process.argv.slice(2), {
    boolean: ['help'],
    string: ['nodes', 'port'],
    unknown: argument => !argument.startsWith('-') || exitWithUsage(`unknown flag ${argument}`),
  });
  if (args.help) {
    console.log(USAGE);
    process.exit(0);
  }
  const stage = Number(args._[0]);
  if (args._.length !== 1 || !CLUSTER_STAGES.includes(stage))
    exitWithUsage(
      'name one stage from 2 to 8. Stages 0 and 1 have one server: node dist/stages/0-kv/server.js',
    );
  const size = Number(args.nodes ?? DEFAULT_SIZE);
  const firstPort = Number(args.port ?? DEFAULT_FIRST_PORT);
  const isUpTo = (value: number, max: number) => Number.isInteger(value) && value >= 1 && value <= max;
  if (!isUpTo(size, MAX_NODES)) exitWithUsage(`--nodes must be from 1 to ${MAX_NODES}`);
  if (!isUpTo(firstPort, 65_535)) exitWithUsage('--port must be from 1 to 65535');
  return { stage, size, firstPort };
}

async function findPorts(firstPort: number): Promise<readonly number[]> {
  for (const { ports, claim } of portBlocks(firstPort, MAX_NODES))
    if (await arePortsFree([...ports, claim])) return ports;
  return exitWithUsage(`there are no ${MAX_NODES} free ports from ${firstPort} on`);
}

/** Resolves at `quit`. If the input ends without it, the cluster runs until a signal arrives. */
async function runCommands(cluster: ServerCluster): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    const [command, ...ids] = line.replace(/#.*/, '').trim().split(/\s+/);
    if (command === 'quit') return;
    if (command === '') continue;
    const isKnown = command === 'kill' || command === 'start' || command === 'pause' || command === 'resume';
    try {
      if (!isKnown || ids.length === 0) throw new Error(COMMANDS);
      for (const id of ids) await cluster[command](id);
    } catch (error) {
      console.log((error as Error).message);
    }
  }
  await signalled;
}

const { stage, size, firstPort } = readArguments();
const ports = await findPorts(firstPort);
const signalled = new Promise(resolve => {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, resolve);
});
// Once nobody reads the output, as after `| head`, the cluster stops too.
const outputClosed = once(process.stdout, 'close').catch(() => {});
const data = mkdtempSync(join(tmpdir(), 'raftline-cluster-'));
const cluster = new ServerCluster({
  stage,
  size,
  ports,
  data,
  onLine: (id, line) => console.log(`${id} ${line}`),
});
try {
  await Promise.all(cluster.founders.map(id => cluster.start(id)));
  console.log(`
The small server of stage ${stage} is running. Its files are in ${data}, until you quit.
From another terminal:
  echo '{"op":"status"}' | nc -N 127.0.0.1 ${ports[0]}
  npx raftline set /app/db pg --address ${cluster.founders.map(id => cluster.addressOf(id))}
${COMMANDS}
`);
  await Promise.race([runCommands(cluster), signalled, outputClosed]);
} catch (error) {
  console.error((error as Error).message);
  process.exitCode = 1;
}
await cluster.stop();
rmSync(data, { recursive: true, force: true });
process.exit();
