import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { CLIENT_COMMANDS, loadClientCommands } from '../../cli/program/client-commands.ts';
import { closeClient } from '../../cli/program/command-context.ts';
import {
  type Command,
  DEFAULT_ADDRESS,
  type Invocation,
  UsageError,
} from '../../cli/program/command-spec.ts';
import { saveLabAddresses } from '../../cli/program/lab-addresses.ts';
import { endWithNpm } from '../../cli/program/npm.ts';
import { ignoreWriteErrors } from '../../cli/program/output.ts';
import { Prompt as ClientPrompt } from '../../cli/prompt/prompt.ts';
import { connect } from '../../client/client.ts';
import { OPS } from '../../src/wire/ops.ts';
import { FIRST_STAGE_WITH_DATA, STAGES, type Stage } from '../../stages/stages.ts';
import { LabCertificates } from './certificates.ts';
import { Cluster, type ClusterOptions, defaultClusterSize, findStage } from './cluster.ts';
import { COMMANDS, describeExit, formatTable, type LabNode } from './commands.ts';
import { LabConsole } from './lab-console.ts';
import { LiveCluster } from './live.ts';
import { type NodeProcess, StartFailure } from './node-process.ts';
import { PageServer } from './page-server.ts';
import { openPrompt, type Prompt } from './prompt.ts';
import { type ExternalCommands, KV_COMMANDS, Session } from './session.ts';

const FIRST_PORT = 7_001;
const LEADER_TIMEOUT_MS = 5_000;
/** A second signal within this window counts as a duplicate of the first, forwarded by npm. */
const DUPLICATE_SIGNAL_WINDOW_MS = 1_000;
/** The limit is low because each node is a process. */
const MAX_NODES = 25;

/** `raftline lab`: runs a local cluster, with a prompt for requests and fault injection. */
export const lab: Command = {
  name: 'lab',
  about: 'runs a local cluster of real processes, with a prompt for requests and faults',
  usage: 'lab [STAGE] [--nodes N] [--data DIR] [--secure]',
  details: `Starts the nodes, prints their addresses, and takes commands: help lists them. Without a terminal it takes the same
commands from standard input, one per line; if the input ends without quit, it runs until SIGTERM or Ctrl-C. Nothing is left
running afterwards.

  raftline lab
  raftline lab ${STAGES.at(-1)?.number} --nodes 3
  raftline lab --secure
  printf 'set /a 1\\nget /a\\nquit\\n' | raftline lab 0

Stages: ${STAGES.map(stage => `${stage.number} ${stage.title}`).join(', ')}.`,
  flags: {
    nodes: { type: 'integer', value: 'N', about: 'the number of nodes; the default depends on the stage' },
    data: {
      type: 'string',
      value: 'DIR',
      about: `the data directory, from stage ${FIRST_STAGE_WITH_DATA} on (default: a temporary directory, removed on exit)`,
    },
    secure: {
      type: 'boolean',
      about: `enable TLS with client certificates, and access control from stage ${OPS.access.stage} on`,
    },
  },
  arity: [0, 1],
  run,
};

async function run(call: Invocation): Promise<number> {
  ignoreWriteErrors(process.stdout, process.stderr);
  const [stageArg] = call.args;
  if (stageArg !== undefined && !/^\d+$/.test(stageArg))
    throw new UsageError(`lab: invalid stage ${JSON.stringify(stageArg)}: expected a number`);
  let stage: Stage;
  try {
    stage = findStage(stageArg === undefined ? undefined : Number(stageArg));
  } catch (error) {
    throw new UsageError(`lab: ${(error as Error).message}`);
  }
  const nodes = Number(call.flags.nodes ?? defaultClusterSize(stage));
  if (!Number.isSafeInteger(nodes) || nodes < 1 || nodes > MAX_NODES)
    throw new UsageError(`lab: --nodes ${call.flags.nodes}: a lab has 1 to ${MAX_NODES} nodes`);
  if (!stage.hasPeers && nodes > 1)
    throw new UsageError(`lab: --nodes ${nodes}: stage ${stage.number} (${stage.title}) runs one node`);
  return runLab(stage, nodes, call.flags.data?.toString(), call.flags.secure === true);
}

async function runLab(
  stage: Stage,
  nodes: number,
  dataFlag: string | undefined,
  isSecure: boolean,
): Promise<number> {
  let data: string | undefined;
  if (stage.number >= FIRST_STAGE_WITH_DATA)
    data = dataFlag ? resolve(dataFlag) : mkdtempSync(join(tmpdir(), 'raftline-lab-'));
  let certificates: LabCertificates | undefined;
  const cleanUp = () => {
    certificates?.remove();
    if (data !== undefined && dataFlag === undefined)
      rmSync(data, { recursive: true, force: true, maxRetries: 5 });
  };
  let forceExit = () => {};
  const shutdownRequested = listenForShutdown(() => forceExit());
  let prompt: Prompt | undefined;
  let live: LiveCluster | undefined;
  const ids = Array.from({ length: nodes }, (_, index) => `n${index + 1}`);
  const options: ClusterOptions = {
    stage: stage.number,
    nodes,
    flagsOf: id => certificates?.flagsOf(id) ?? [],
    firstPort: FIRST_PORT,
    hasEtcd: true,
    ...(data && { data }),
    onEnd: node => prompt?.print(describeUnexpectedExit(node)),
    onReport: (node, report) => live?.report(node, report),
    ...(process.env.DEBUG && { onLine: (node, line) => console.error(`${node.id} ${line}`) }),
  };
  try {
    if (isSecure) certificates = new LabCertificates(ids);
    const cluster = await Cluster.start(options);
    forceExit = () => {
      cluster.killAll();
      cleanUp();
    };
    const addressFile = new AddressFile(cluster);
    const liveCluster = new LiveCluster(cluster, (line, reply) => {
      addressFile.update();
      prompt?.print(`page> ${line}\n${reply}`);
    });
    live = liveCluster;
    const page = new PageServer({ live: liveCluster, token: randomBytes(12).toString('hex') });
    // The console starts at the prefixes that `whoami` reports.
    const labConsole = stage.number >= OPS.whoami.stage ? new LabConsole(cluster) : undefined;
    try {
      const onCommand = (line: string, reply: string) => {
        addressFile.update();
        liveCluster.recordCommand(line, reply);
      };
      const session = new Session(cluster, onCommand, new CliCommands());
      const urls = { pageUrl: await page.open(), consoleUrl: await labConsole?.open() };
      await Promise.race([cluster.waitForLeader(LEADER_TIMEOUT_MS), shutdownRequested]);
      if (stage.number >= OPS.access.stage) await certificates?.enableAccessControl(cluster.addresses);
      console.log(formatBanner(cluster, urls, data, dataFlag === undefined, certificates));
      prompt = openPrompt();
      await Promise.race([prompt.run(session), shutdownRequested]);
    } finally {
      addressFile.remove();
      prompt?.close();
      await page.close();
      await labConsole?.close();
      await cluster.stop();
    }
    return 0;
  } catch (error) {
    console.error(`raftline lab: ${(error as Error).message}`);
    return error instanceof StartFailure ? 3 : 1;
  } finally {
    cleanUp();
  }
}

/** The file from which CLI commands without an address discover the nodes. Only one lab can use the default ports. */
class AddressFile {
  readonly #cluster: Cluster;
  #addresses = '';
  remove = () => {};

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.update();
  }

  /** Updates the file when nodes were added or removed. */
  update(): void {
    const { addresses } = this.#cluster;
    if (!addresses.includes(DEFAULT_ADDRESS) || addresses.join() === this.#addresses) return;
    this.#addresses = addresses.join();
    this.remove = saveLabAddresses(addresses);
  }
}

const REQUEST_TIMEOUT_MS = 5_000;

/** The CLI's commands. Each uses a new client, since the running nodes may have changed. */
class CliCommands implements ExternalCommands {
  readonly names = Object.keys(CLIENT_COMMANDS).filter(
    name => !Object.hasOwn(KV_COMMANDS, name) && !Object.hasOwn(COMMANDS, name),
  );
  #activePrompt: ClientPrompt | undefined;

  async run(line: string, nodes: readonly LabNode[]): Promise<void> {
    if (nodes.length === 0) throw new Error('no node is running: restart or resume one');
    const addresses = nodes.map(({ address }) => address);
    const client = connect(addresses, { failFast: true });
    this.#activePrompt = new ClientPrompt(client, await loadClientCommands(), REQUEST_TIMEOUT_MS);
    try {
      await this.#activePrompt.run(line);
    } finally {
      this.#activePrompt = undefined;
      await closeClient(client, 'lab');
    }
  }

  interrupt(): boolean {
    this.#activePrompt?.interrupt();
    return this.#activePrompt !== undefined;
  }
}

/** Resolves at the first signal. At the second, calls `forceExit` and exits. */
function listenForShutdown(forceExit: () => void): Promise<void> {
  return new Promise(resolveRequested => {
    let signalledAt: number | undefined;
    endWithNpm(() => {
      signalledAt ??= performance.now();
      resolveRequested();
    });
    for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGBREAK'] as const) {
      process.on(signal, () => {
        signalledAt ??= performance.now();
        resolveRequested();
        // A terminal sends the signal to npm and to this process, and npm forwards it. That still counts as one signal.
        if (performance.now() - signalledAt < DUPLICATE_SIGNAL_WINDOW_MS) return;
        forceExit();
        process.exit(1);
      });
    }
  });
}

function formatBanner(
  cluster: Cluster,
  { pageUrl, consoleUrl }: { readonly pageUrl: string; readonly consoleUrl: string | undefined },
  data: string | undefined,
  isTemporary: boolean,
  certificates: LabCertificates | undefined,
): string {
  const { stage, nodes, addresses } = cluster;
  const hasDefaultPorts = addresses.includes(DEFAULT_ADDRESS);
  const dataDescription = data
    ? `${data}${isTemporary ? ' (removed at the end)' : ''}`
    : 'in memory only, at this stage';
  const rows = nodes.map(node => [node.id, node.address, String(node.pid)]);
  const etcd = nodes.flatMap(({ etcdAddress = [] }) => etcdAddress).join(',');
  const size = `${nodes.length} ${nodes.length === 1 ? 'node' : 'nodes'}`;
  return [
    `raftline lab, stage ${stage.number} (${stage.title}), ${size}`,
    ...(hasDefaultPorts
      ? []
      : [`the default ports from ${FIRST_PORT} are in use, so the nodes use other ports`]),
    '',
    formatTable(['node', 'address', 'pid'], rows),
    '',
    `data: ${dataDescription}`,
    `see it, and break it, in a browser: ${pageUrl}`,
    ...(consoleUrl === undefined ? [] : [`browse and edit its keys in the console: ${consoleUrl}`]),
    ...(etcd === '' ? [] : [`for etcdctl and all other clients of etcd: ${etcd}`]),
    'from another terminal:',
    ...connectionExamples(addresses, certificates?.env).map(line => `  ${line}`),
    'here: help lists the commands, quit ends it all',
    '',
  ].join('\n');
}

const EXAMPLE_REQUESTS = [
  '{"op":"set","key":"/app/db","value":"pg"}',
  '{"op":"get","key":"/app/db"}',
] as const;

/**
 * Example commands for connecting from another terminal. `certificate` holds the environment variables for TLS, if any. Windows
 * has no `nc`, and cmd and PowerShell set variables differently, so its example uses flags instead.
 */
export function connectionExamples(
  addresses: readonly string[],
  certificate: Readonly<Record<string, string>> = {},
  platform: NodeJS.Platform = process.platform,
): readonly string[] {
  const addressEnv = addresses.includes(DEFAULT_ADDRESS) ? {} : { RAFTLINE_ADDRESS: addresses.join(',') };
  const settings = Object.entries({ ...addressEnv, ...certificate });
  if (platform === 'win32') {
    const flagOf = (name: string) => name.replace('RAFTLINE_', '').replaceAll('_', '-').toLowerCase();
    const flags = settings.map(([name, value]) => ` --${flagOf(name)} "${value}"`);
    return [`npx raftline repl${flags.join('')}`, ...EXAMPLE_REQUESTS];
  }
  const text = EXAMPLE_REQUESTS.map(line => `${line}\\n`).join('');
  const [first = ''] = addresses;
  const tlsFlags = '-cert $RAFTLINE_TLS_CERT -key $RAFTLINE_TLS_KEY';
  const request =
    Object.keys(certificate).length === 0
      ? `printf '${text}' | nc -N ${first.replace(':', ' ')}`
      : `printf '${text}quit\\n' | openssl s_client -quiet -connect ${first} ${tlsFlags} 2>/dev/null`;
  const commentFor = (name: string) => (name === 'RAFTLINE_ADDRESS' ? '    # for npx raftline' : '');
  return [...settings.map(([name, value]) => `export ${name}=${value}${commentFor(name)}`), request];
}

function describeUnexpectedExit(node: NodeProcess): string {
  const exit = node.exit === undefined ? 'ended' : describeExit(node.exit);
  return [`${node.id} ${exit} unexpectedly; restart ${node.id} starts it again`, ...node.stderr].join('\n  ');
}
