import { appendFileSync, cpSync, existsSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { NodeProcess, StartFailure } from '../../lab/cluster/node-process.ts';
import { arePortsFree } from '../../lab/cluster/ports.ts';
import { encodeRecord } from '../../server/disk/record.ts';
import type { Rng } from '../../sim/core/rng.ts';
import { freePorts } from '../shared/free-ports.ts';
import { samplePoints, selectCrashPoints } from './crash-choice.ts';
import { type DiskSetup, diskFlag } from './disk-faults.ts';
import { isOk, type LineRequest, NodeConnection, type RequestOutcome } from './node-connection.ts';
import type { Verdicts } from './verdicts.ts';

export interface CrashOptions {
  readonly stage: number;
  readonly directory: string;
  readonly verdicts: Verdicts;
  /** The maximum crash points for each workload and kind of crash. By default all are tried. */
  readonly maxPoints?: number;
  readonly rng: Rng;
  readonly print: (line: string) => void;
}

/** Whether the node crashes before or after the operation, and whether it also loses what was not synced. */
interface CrashKind {
  readonly moment: 'before' | 'after';
  readonly isPowerCut: boolean;
}

const CRASH_KINDS: readonly CrashKind[] = [
  { moment: 'before', isPowerCut: false },
  { moment: 'after', isPowerCut: false },
  { moment: 'before', isPowerCut: true },
  { moment: 'after', isPowerCut: true },
];

/** A single node waits for no peer, so short timeouts are safe and save time. */
const FAST_TIMING_FLAGS = ['--tick', '5', '--heartbeat', '10', '--election-timeout', '40'];
/** The cluster id is derived from this list, so the list stays fixed although each start uses a different port. */
const NODE_LIST = 'n1=127.0.0.1:9';
const VOTE_FILE_MAX_BYTES = 65_536;
/** The size of a large value, and the number of large values that nearly fill a log segment. */
const LARGE_VALUE_BYTES = 500_000;
const VALUES_TO_FILL_SEGMENT = 33;

/** What a node does before it crashes. */
interface Workload {
  readonly name: string;
  /** Creates the data directory. Without it, the node begins with an empty one. */
  readonly prepare?: (options: CrashOptions, path: string) => Promise<void>;
  readonly steps: readonly Step[];
}

/** Writes that are sent together, or a snapshot, which needs stage 7. */
type Step = readonly Write[] | 'snapshot';

interface Write {
  readonly key: string;
  readonly value: string;
}

const smallWrite = (name: string): Write => ({ key: `/crash/${name}`, value: `value of ${name}` });
const largeWrite = (name: string): Write => ({ key: `/crash/${name}`, value: 'x'.repeat(LARGE_VALUE_BYTES) });

const WORKLOADS: readonly Workload[] = [
  {
    name: 'a new node',
    steps: [
      [smallWrite('a')],
      [smallWrite('b'), smallWrite('c'), smallWrite('d')],
      'snapshot',
      [smallWrite('e')],
      [largeWrite('f')],
      'snapshot',
      [smallWrite('g')],
    ],
  },
  {
    name: 'a node whose log segment and vote file are nearly full',
    prepare: prepareNearlyFull,
    steps: [
      [largeWrite('a'), smallWrite('b')],
      [smallWrite('c')],
      'snapshot',
      [smallWrite('d')],
      'snapshot',
      [smallWrite('e')],
    ],
  },
];

/**
 * Crashes a node before and after each write, sync, rename and removal of a file, with and without a power loss. Then it
 * starts the node again, and checks that it has every acknowledged write.
 */
export async function crashAtEveryPoint(options: CrashOptions): Promise<void> {
  for (const workload of WORKLOADS) {
    const template = join(options.directory, 'template');
    rmSync(template, { recursive: true, force: true });
    await workload.prepare?.(options, template);
    const allPoints = await findPoints(options, workload, template);
    const runs = CRASH_KINDS.map(kind =>
      crashAtPoints(
        options,
        workload,
        kind,
        template,
        samplePoints(allPoints, options.rng, options.maxPoints),
      ),
    );
    const counts = await Promise.all(runs);
    options.print(`${workload.name}: ${counts.join(' + ')} crashes, at ${allPoints.length} points`);
  }
}

/** Runs the workload without a crash, and returns the 1-based positions of the file operations to crash at. */
async function findPoints(
  { stage, directory, rng }: CrashOptions,
  { steps }: Workload,
  template: string,
): Promise<number[]> {
  const path = join(directory, 'whole');
  const pointsFile = `${path}.points`;
  copyTemplate(template, path);
  await runWorkload(await createSingleNode(stage, path, { points: pointsFile }), stepsAt(stage, steps), []);
  const operations = readFileSync(pointsFile, 'utf8').trimEnd().split('\n');
  rmSync(path, { recursive: true });
  rmSync(pointsFile);
  const names = operations.map(line => line.slice(line.indexOf(' ') + 1));
  return selectCrashPoints(names, rng);
}

function copyTemplate(template: string, path: string): void {
  if (existsSync(template)) cpSync(template, path, { recursive: true });
}

/** Crashes a node at each of these points that it reaches. Returns the number of crashes. */
async function crashAtPoints(
  options: CrashOptions,
  workload: Workload,
  kind: CrashKind,
  template: string,
  points: Iterable<number>,
): Promise<number> {
  let count = 0;
  for (const point of points) {
    const name = `${kind.moment}-${kind.isPowerCut ? 'power' : 'kill'}-${point}`;
    const path = join(options.directory, name);
    copyTemplate(template, path);
    const hasCrashed = await crashOnce(options, workload, kind, point, path);
    if (options.verdicts.allPassed) rmSync(path, { recursive: true, force: true });
    if (!hasCrashed) break;
    count += 1;
  }
  return count;
}

async function crashOnce(
  { stage, verdicts }: CrashOptions,
  { name, steps }: Workload,
  { moment, isPowerCut }: CrashKind,
  point: number,
  path: string,
): Promise<boolean> {
  const pointsFile = `${path}.points`;
  const crash = {
    crashAt: point,
    moment,
    points: pointsFile,
    ...(isPowerCut && { powerCut: point * 7_919 }),
  };
  const node = await createSingleNode(stage, path, crash);
  const acknowledged: Write[] = [];
  await runWorkload(node, stepsAt(stage, steps), acknowledged);
  const context = `${name}: ${moment} ${lastLine(pointsFile)}${isPowerCut ? ', the power cut' : ''} (${path})`;
  rmSync(pointsFile, { force: true });
  if (node.exit?.signal !== 'SIGKILL') {
    const message = `${context}: it exited with ${node.exit?.status}: ${node.stderr.join('\n')}`;
    verdicts.check('the workload succeeds without a crash', node.exit?.status === 0, message);
    return false;
  }
  const restarted = await createSingleNode(stage, path);
  try {
    await restarted.start();
  } catch (error) {
    verdicts.check('every start after a crash works', false, `${context}: ${(error as Error).message}`);
    return true;
  }
  verdicts.check('every start after a crash works', true, '');
  const connection = new NodeConnection(restarted.address);
  for (const write of acknowledged) {
    const reply = await retryUntilReply(connection, { op: 'get', key: write.key });
    const isPresent = typeof reply !== 'string' && reply.value === write.value;
    verdicts.check('no crash loses what was acknowledged', isPresent, `${context}: ${write.key} is missing`);
  }
  const reply = await retryUntilReply(connection, { op: 'set', key: '/crash/again', value: 'again' });
  verdicts.check('a node serves after a crash', isOk(reply), `${context}: ${JSON.stringify(reply)}`);
  connection.close();
  await restarted.stop();
  verdicts.check(
    'a node stops cleanly after a crash',
    restarted.exit?.status === 0,
    `${context}: ${restarted.stderr.join('\n')}`,
  );
  return true;
}

function stepsAt(stage: number, steps: readonly Step[]): readonly Step[] {
  return steps.filter(step => stage >= 7 || step !== 'snapshot');
}

/** Runs the steps on a node until it crashes, or until all steps are done. Collects the acknowledged writes. */
async function runWorkload(node: NodeProcess, steps: readonly Step[], acknowledged: Write[]): Promise<void> {
  try {
    await node.start();
  } catch (error) {
    if (error instanceof StartFailure) return;
    throw error;
  }
  const connection = new NodeConnection(node.address);
  for (const step of steps) {
    if (step === 'snapshot') {
      await retryUntilReply(connection, { op: 'snapshot' }, node);
      continue;
    }
    const replies = await Promise.all(
      step.map(write => retryUntilReply(connection, { op: 'set', ...write }, node)),
    );
    acknowledged.push(...step.filter((_, index) => isOk(replies[index] ?? 'unknown')));
  }
  connection.close();
  await node.stop();
}

/** Retries a request until the node is the leader and replies, or has crashed. */
async function retryUntilReply(
  connection: NodeConnection,
  request: LineRequest,
  node?: NodeProcess,
): Promise<RequestOutcome> {
  for (const deadline = performance.now() + 20_000; ;) {
    const reply = await connection.request(request);
    const shouldRetry =
      typeof reply === 'string' ? reply === 'unsent' : !reply.ok && reply.error?.retry === true;
    if (!shouldRetry || performance.now() > deadline || (node !== undefined && node.pid === undefined))
      return reply;
    await pause(10);
  }
}

/** The ports reserved for this process, and how many have been handed out. */
let reservedPorts: Promise<readonly number[]> | undefined;
let portUses = 0;

/** The next reserved port that no node uses now. */
async function nextPort(): Promise<number> {
  reservedPorts ??= freePorts(9);
  const ports = await reservedPorts;
  for (;;) {
    portUses += 1;
    const port = ports[portUses % ports.length];
    if (port !== undefined && (await arePortsFree([port]))) return port;
  }
}

/** A cluster of one node, which may crash at a given file operation. */
export async function createSingleNode(
  stage: number,
  path: string,
  crash: Partial<DiskSetup> = {},
): Promise<NodeProcess> {
  const port = await nextPort();
  const flags = ['--stage', String(stage), '--data', path, '--nodes', NODE_LIST, ...FAST_TIMING_FLAGS];
  const nodeFlags = [diskFlag({ data: path, ...crash })];
  return new NodeProcess({ id: 'n1', address: `127.0.0.1:${port}` }, { flags, nodeFlags });
}

/** Creates a data directory whose last log segment and vote file are nearly full. */
async function prepareNearlyFull({ stage }: CrashOptions, path: string): Promise<void> {
  const node = await createSingleNode(stage, path);
  await runWorkload(node, Array(VALUES_TO_FILL_SEGMENT).fill([largeWrite('full')]), []);
  const votePath = join(path, 'vote.ndjson');
  const lines = readFileSync(votePath, 'utf8').trimEnd().split('\n');
  let { term } = JSON.parse(lines.at(-1)?.slice(9) ?? '') as { term: number };
  for (let size = statSync(votePath).size; ;) {
    term += 1;
    const line = `${encodeRecord({ term, vote: 'n1' })}\n`;
    size += line.length;
    if (size > VOTE_FILE_MAX_BYTES) break;
    appendFileSync(votePath, line);
  }
}

function lastLine(path: string): string {
  return existsSync(path)
    ? (readFileSync(path, 'utf8').trimEnd().split('\n').at(-1) ?? '')
    : 'its first step';
}
