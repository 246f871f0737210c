import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { leave } from '../../cli/program/client-verb.ts';
import { noteLab } from '../../cli/program/lab-addresses.ts';
import { endWithNpm } from '../../cli/program/npm.ts';
import { complain } from '../../cli/program/output.ts';
import { type Call, DEFAULT_ADDRESS, type Verb } from '../../cli/program/verb.ts';
import { CLIENT_VERBS, loadClientVerbs } from '../../cli/program/verbs.ts';
import { Prompt as ClientPrompt } from '../../cli/prompt/prompt.ts';
import { connect } from '../../client/client.ts';
import { OPS } from '../../src/wire/ops.ts';
import { FIRST_STAGE_WITH_DATA, STAGES, type Stage } from '../../stages/stages.ts';
import { LabCertificates } from './certificates.ts';
import { Cluster, type ClusterOptions, findStage, usualSize } from './cluster.ts';
import { COMMANDS, describeExit, type LabNode, table } from './commands.ts';
import { LiveCluster } from './live.ts';
import { type NodeProcess, StartFailure } from './node-process.ts';
import { PageServer } from './page-server.ts';
import { openPrompt, type Prompt } from './prompt.ts';
import { KV_VERBS, type OtherVerbs, Session } from './session.ts';

/** The first port that the lab tries. */
const FIRST_PORT = 7_001;
/** Milliseconds that the lab waits for a leader before it starts without one. */
const LEADER_TIMEOUT = 5_000;
/** A second signal within this many milliseconds counts as the first one, sent again by npm. */
const ECHO = 1_000;
/** The most nodes that a lab starts, since each is a process. */
const MOST_NODES = 25;

/** `raftline lab`: a whole cluster on this machine, to use and to break. */
export const lab: Verb = {
  name: 'lab',
  about: 'a whole cluster of real node processes on this machine, with a prompt',
  usage: 'lab [STAGE] [--nodes N] [--data DIR] [--secure]',
  details: `Starts the nodes, prints their addresses, and takes commands: help lists them. Without a terminal it takes the same
commands from standard input, one a line; when that ends without quit, it runs until SIGTERM or Ctrl-C. Nothing is left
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
      about: `where the nodes keep their data, from stage ${FIRST_STAGE_WITH_DATA} on; by default a new folder that is removed at the end`,
    },
    secure: {
      type: 'boolean',
      about: `with TLS, a certificate for each client, and from stage ${OPS.access.stage} on access control`,
    },
  },
  words: [0, 1],
  run,
};

async function run(call: Call): Promise<number> {
  process.stdout.on('error', () => {});
  process.stderr.on('error', () => {});
  const wrong = (message: string) => {
    complain(`lab: ${message}`);
    return 2;
  };
  const [word] = call.words;
  if (word !== undefined && !/^\d+$/.test(word))
    return wrong(`${JSON.stringify(word)} is not the number of a stage`);
  let stage: Stage;
  try {
    stage = findStage(word === undefined ? undefined : Number(word));
  } catch (error) {
    return wrong((error as Error).message);
  }
  const nodes = call.flags.nodes === undefined ? usualSize(stage) : Number(call.flags.nodes);
  if (!Number.isSafeInteger(nodes) || nodes < 1 || nodes > MOST_NODES) {
    return wrong(`--nodes ${call.flags.nodes}: a lab has 1 to ${MOST_NODES} nodes`);
  }
  if (!stage.hasPeers && nodes > 1) {
    return wrong(`--nodes ${nodes}: stage ${stage.number} (${stage.title}) runs one node`);
  }
  const data = call.flags.data === undefined ? undefined : String(call.flags.data);
  return runLab(stage, nodes, data, call.flags.secure === true);
}

async function runLab(
  stage: Stage,
  nodes: number,
  named: string | undefined,
  isSecure: boolean,
): Promise<number> {
  const hasData = stage.number >= FIRST_STAGE_WITH_DATA;
  const data = !hasData ? undefined : named ? resolve(named) : mkdtempSync(join(tmpdir(), 'raftline-lab-'));
  let certificates: LabCertificates | undefined;
  const clear = () => {
    certificates?.remove();
    if (data !== undefined && named === undefined)
      rmSync(data, { recursive: true, force: true, maxRetries: 5 });
  };
  const told = untilTold();
  let prompt: Prompt | undefined;
  let live: LiveCluster | undefined;
  const ids = Array.from({ length: nodes }, (_, at) => `n${at + 1}`);
  const options: ClusterOptions = {
    stage: stage.number,
    nodes,
    flagsOf: id => certificates?.flagsOf(id) ?? [],
    firstPort: FIRST_PORT,
    hasEtcd: true,
    ...(data && { data }),
    onEnd: node => prompt?.say(lastWords(node)),
    onReport: (node, report) => live?.report(node, report),
    ...(process.env.DEBUG && { onLine: (node, line) => console.error(`${node.id} ${line}`) }),
  };
  try {
    if (isSecure) certificates = new LabCertificates(ids);
    const cluster = await Cluster.start(options);
    told.abandons(() => {
      cluster.abandon();
      clear();
    });
    const note = new Note(cluster);
    const watched = new LiveCluster(cluster, (line, answer) => {
      note.update();
      prompt?.say(`page> ${line}\n${answer}`);
    });
    live = watched;
    const page = new PageServer({ live: watched, token: randomBytes(12).toString('hex') });
    try {
      const did = (line: string, answer: string) => {
        note.update();
        watched.did(line, answer);
      };
      const session = new Session(cluster, did, new ClientVerbs());
      const picture = await page.open();
      await Promise.race([cluster.leader(LEADER_TIMEOUT), told.first]);
      if (stage.number >= OPS.access.stage) await certificates?.turnAccessOn(cluster.addresses);
      console.log(introduction(cluster, picture, data, named === undefined, certificates));
      prompt = openPrompt();
      await Promise.race([prompt.run(session), told.first]);
    } finally {
      note.remove();
      prompt?.close();
      await page.close();
      await cluster.stop();
    }
    return 0;
  } catch (error) {
    console.error(`raftline lab: ${(error as Error).message}`);
    return error instanceof StartFailure ? 3 : 1;
  } finally {
    clear();
  }
}

/** The file by which commands without an address find the nodes. Only one lab can have the usual ports. */
class Note {
  readonly #cluster: Cluster;
  #addresses = '';
  #remove = () => {};

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.update();
  }

  /** Updates the file when nodes were added or removed. */
  update(): void {
    const { addresses } = this.#cluster;
    if (!addresses.includes(DEFAULT_ADDRESS) || addresses.join() === this.#addresses) return;
    this.#addresses = addresses.join();
    this.#remove = noteLab(addresses);
  }

  remove(): void {
    this.#remove();
  }
}

/** Milliseconds that a node has to answer a line of JSON. */
const LINE_TIMEOUT = 5_000;

/** The verbs of the command line. Each uses a new client, since the running nodes may have changed. */
class ClientVerbs implements OtherVerbs {
  readonly names = Object.keys(CLIENT_VERBS).filter(
    name => !Object.hasOwn(KV_VERBS, name) && !Object.hasOwn(COMMANDS, name),
  );
  #running: ClientPrompt | undefined;

  async run(line: string, nodes: readonly LabNode[]): Promise<void> {
    if (nodes.length === 0) throw new Error('no node runs: restart or resume one');
    const client = connect(
      nodes.map(({ address }) => address),
      { failFast: true },
    );
    this.#running = new ClientPrompt(client, await loadClientVerbs(), LINE_TIMEOUT);
    try {
      await this.#running.run(line);
    } finally {
      this.#running = undefined;
      await leave(client, 'lab');
    }
  }

  interrupt(): boolean {
    this.#running?.interrupt();
    return this.#running !== undefined;
  }
}

interface Told {
  /** Resolves at the first signal. */
  readonly first: Promise<void>;
  /** Sets what happens at the second signal, before this process ends. */
  readonly abandons: (act: () => void) => void;
}

function untilTold(): Told {
  let abandon = () => {};
  const first = new Promise<void>(tell => {
    let toldAt: number | undefined;
    endWithNpm(() => {
      toldAt ??= performance.now();
      tell();
    });
    for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGBREAK'] as const) {
      process.on(signal, () => {
        toldAt ??= performance.now();
        tell();
        // A terminal sends the signal to npm and to this process, and npm sends it on: that is still the first signal.
        if (performance.now() - toldAt < ECHO) return;
        abandon();
        process.exit(1);
      });
    }
  });
  return {
    first,
    abandons: act => {
      abandon = act;
    },
  };
}

function introduction(
  cluster: Cluster,
  picture: string,
  data: string | undefined,
  isOurs: boolean,
  certificates: LabCertificates | undefined,
): string {
  const { stage, nodes, addresses } = cluster;
  const isUsual = addresses.includes(DEFAULT_ADDRESS);
  const kept =
    data === undefined ? 'in memory alone, at this stage' : `${data}${isOurs ? ' (removed at the end)' : ''}`;
  const etcd = nodes.flatMap(({ etcdAddress = [] }) => etcdAddress).join(',');
  const size = `${nodes.length} ${nodes.length === 1 ? 'node' : 'nodes'}`;
  return [
    `raftline lab, stage ${stage.number} (${stage.title}), ${size}`,
    ...(isUsual ? [] : [`the usual ports from ${FIRST_PORT} are in use: these are others`]),
    '',
    table(
      ['node', 'address', 'pid'],
      nodes.map(node => [node.id, node.address, String(node.pid)]),
    ),
    '',
    `data: ${kept}`,
    `see it, and break it, in a browser: ${picture}`,
    ...(etcd === '' ? [] : [`for etcdctl and all other clients of etcd: ${etcd}`]),
    'from another terminal:',
    ...waysIn(addresses, certificates?.variables).map(line => `  ${line}`),
    'here: help lists the commands, quit ends it all',
    '',
  ].join('\n');
}

const EXAMPLES = ['{"op":"set","key":"/app/db","value":"pg"}', '{"op":"get","key":"/app/db"}'] as const;

/**
 * How the nodes are reached from another terminal. `certificate`: the variables that name it, if clients need one. Windows has no
 * `nc`, and cmd and PowerShell set variables in different ways, so there a prompt gets the same settings as flags.
 */
export function waysIn(
  addresses: readonly string[],
  certificate: Readonly<Record<string, string>> = {},
  platform: NodeJS.Platform = process.platform,
): readonly string[] {
  const others = addresses.includes(DEFAULT_ADDRESS) ? {} : { RAFTLINE_ADDRESS: addresses.join(',') };
  const settings = Object.entries({ ...others, ...certificate });
  if (platform === 'win32') {
    const flagOf = (name: string) => name.replace('RAFTLINE_', '').replaceAll('_', '-').toLowerCase();
    const flags = settings.map(([name, value]) => ` --${flagOf(name)} "${value}"`);
    return [`npx raftline repl${flags.join('')}`, ...EXAMPLES];
  }
  const text = EXAMPLES.map(line => `${line}\\n`).join('');
  const [first = ''] = addresses;
  const files = '-cert $RAFTLINE_TLS_CERT -key $RAFTLINE_TLS_KEY';
  const request =
    Object.keys(certificate).length === 0
      ? `printf '${text}' | nc -N ${first.replace(':', ' ')}`
      : `printf '${text}quit\\n' | openssl s_client -quiet -connect ${first} ${files} 2>/dev/null`;
  const aboutOf = (name: string) => (name === 'RAFTLINE_ADDRESS' ? '    # for npx raftline' : '');
  return [...settings.map(([name, value]) => `export ${name}=${value}${aboutOf(name)}`), request];
}

function lastWords(node: NodeProcess): string {
  const exit = node.exit === undefined ? 'ended' : describeExit(node.exit);
  return [
    `${node.id} ${exit}, and nobody here stopped it; restart ${node.id} starts it again`,
    ...node.stderr,
  ].join('\n  ');
}
