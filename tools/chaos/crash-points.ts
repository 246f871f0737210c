import { appendFileSync, cpSync, existsSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { NodeProcess, StartFailure } from '../../lab/cluster/node-process.ts';
import { areFree } from '../../lab/cluster/ports.ts';
import { encodeRecord } from '../../src/disk/record.ts';
import { freePorts } from '../shared/free-ports.ts';
import type { Random } from '../shared/random.ts';
import { drawn, worthTrying } from './crash-choice.ts';
import { type DiskSetup, diskFlag } from './disk-orders.ts';
import type { Verdicts } from './verdicts.ts';
import { type Answer, type Line, Wire } from './wire.ts';

export interface CrashOptions {
  readonly stage: number;
  readonly folder: string;
  readonly verdicts: Verdicts;
  /** The most points that are tried for each workload and kind of crash. Without it, all points are tried. */
  readonly most?: number;
  readonly dice: Random;
  readonly say: (line: string) => void;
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

/** A single node has no one to wait for, so short timeouts are safe and save time. */
const FAST_TIMING = ['--tick', '5', '--heartbeat', '10', '--election-timeout', '40'];
/** The id of the cluster comes from this list. So the list stays the same, although each start uses another port. */
const NODES = 'n1=127.0.0.1:9';
/** The size at which a node replaces its file of votes. */
const VOTES_BYTES = 65_536;
/** Bytes of a large value, and how many such values nearly fill a segment of the log. */
const LARGE = 500_000;
const NEARLY_FULL = 33;

/** What a node does before it crashes. */
interface Workload {
  readonly name: string;
  /** Creates the data directory. Without it, the node begins with an empty one. */
  readonly prepare?: (options: CrashOptions, path: string) => Promise<void>;
  readonly steps: readonly Step[];
}

/** Changes that are sent together, or a snapshot, which needs stage 7. */
type Step = readonly Change[] | 'snapshot';

interface Change {
  readonly key: string;
  readonly value: string;
}

const small = (name: string): Change => ({ key: `/crash/${name}`, value: `value of ${name}` });
const large = (name: string): Change => ({ key: `/crash/${name}`, value: 'x'.repeat(LARGE) });

const WORKLOADS: readonly Workload[] = [
  {
    name: 'a new node',
    steps: [
      [small('a')],
      [small('b'), small('c'), small('d')],
      'snapshot',
      [small('e')],
      [large('f')],
      'snapshot',
      [small('g')],
    ],
  },
  {
    name: 'a node whose log segment and file of votes are nearly full',
    prepare: fillUp,
    steps: [[large('a'), small('b')], [small('c')], 'snapshot', [small('d')], 'snapshot', [small('e')]],
  },
];

/**
 * Crashes a node before and after each write, sync, rename and removal of a file, with and without a loss of power. Then it
 * starts the node again, and checks that it has every acknowledged change.
 */
export async function crashEverywhere(options: CrashOptions): Promise<void> {
  for (const workload of WORKLOADS) {
    const template = join(options.folder, 'template');
    rmSync(template, { recursive: true, force: true });
    await workload.prepare?.(options, template);
    const all = await findPoints(options, workload, template);
    const runs = CRASH_KINDS.map(kind =>
      crashAtPoints(options, workload, kind, template, drawn(all, options.dice, options.most)),
    );
    const counts = await Promise.all(runs);
    options.say(`${workload.name}: ${counts.join(' + ')} crashes, at ${all.length} points`);
  }
}

/** Runs the workload without a crash, and returns the numbers of the file operations at which a crash is worth trying. */
async function findPoints(
  { stage, folder, dice }: CrashOptions,
  { steps }: Workload,
  template: string,
): Promise<number[]> {
  const path = join(folder, 'whole');
  const points = `${path}.points`;
  copy(template, path);
  await runWorkload(await soleNode(stage, path, { points }), stepsAt(stage, steps), []);
  const operations = readFileSync(points, 'utf8').trimEnd().split('\n');
  rmSync(path, { recursive: true });
  rmSync(points);
  const names = operations.map(line => line.slice(line.indexOf(' ') + 1));
  return worthTrying(names, dice);
}

function copy(template: string, path: string): void {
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
    const path = join(options.folder, name);
    copy(template, path);
    const hasCrashed = await crashOnce(options, workload, kind, point, path);
    if (options.verdicts.isSound) rmSync(path, { recursive: true, force: true });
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
  const points = `${path}.points`;
  const crash = { crashAt: point, moment, points, ...(isPowerCut && { powerCut: point * 7_919 }) };
  const node = await soleNode(stage, path, crash);
  const acknowledged: Change[] = [];
  await runWorkload(node, stepsAt(stage, steps), acknowledged);
  const where = `${name}: ${moment} ${lastLine(points)}${isPowerCut ? ', the power cut' : ''} (${path})`;
  rmSync(points, { force: true });
  if (node.exit?.signal !== 'SIGKILL') {
    const words = `${where}: it ended with ${node.exit?.status}: ${node.stderr.join('\n')}`;
    verdicts.check('the workload succeeds without a crash', node.exit?.status === 0, words);
    return false;
  }
  const again = await soleNode(stage, path);
  try {
    await again.start();
  } catch (error) {
    verdicts.check('every start after a crash works', false, `${where}: ${(error as Error).message}`);
    return true;
  }
  verdicts.check('every start after a crash works', true, '');
  const wire = new Wire(again.address);
  for (const change of acknowledged) {
    const answer = await retryUntilAnswered(wire, { op: 'get', key: change.key });
    const isThere = typeof answer !== 'string' && answer.value === change.value;
    verdicts.check('no crash loses what was acknowledged', isThere, `${where}: ${change.key} is not there`);
  }
  const answer = await retryUntilAnswered(wire, { op: 'set', key: '/crash/again', value: 'again' });
  const isServed = typeof answer !== 'string' && answer.ok;
  verdicts.check('a node serves after a crash', isServed, `${where}: ${JSON.stringify(answer)}`);
  wire.close();
  await again.stop();
  verdicts.check(
    'a node stops cleanly after a crash',
    again.exit?.status === 0,
    `${where}: ${again.stderr.join('\n')}`,
  );
  return true;
}

function stepsAt(stage: number, steps: readonly Step[]): readonly Step[] {
  return steps.filter(step => stage >= 7 || step !== 'snapshot');
}

/** Runs the steps on a node until it crashes, or until all steps are done. Collects the acknowledged changes. */
async function runWorkload(node: NodeProcess, steps: readonly Step[], acknowledged: Change[]): Promise<void> {
  try {
    await node.start();
  } catch (error) {
    if (error instanceof StartFailure) return;
    throw error;
  }
  const wire = new Wire(node.address);
  for (const step of steps) {
    if (step === 'snapshot') {
      await retryUntilAnswered(wire, { op: 'snapshot' }, node);
      continue;
    }
    const answers = await Promise.all(
      step.map(change => retryUntilAnswered(wire, { op: 'set', ...change }, node)),
    );
    for (const [at, change] of step.entries()) {
      const answer = answers[at];
      if (typeof answer === 'object' && answer.ok) acknowledged.push(change);
    }
  }
  wire.close();
  await node.stop();
}

/** Repeats a request until the node leads and can answer, or has crashed. */
async function retryUntilAnswered(wire: Wire, request: Line, node?: NodeProcess): Promise<Answer> {
  for (const end = performance.now() + 20_000; ; ) {
    const answer = await wire.ask(request);
    const isRetry =
      typeof answer === 'string' ? answer === 'unsent' : !answer.ok && answer.error?.retry === true;
    if (!isRetry || performance.now() > end || (node !== undefined && node.pid === undefined)) return answer;
    await new Promise(resolve => setTimeout(resolve, 10));
  }
}

/** Ports that no other test takes, and how many times one of them was used. */
let reserved: Promise<readonly number[]> | undefined;
let uses = 0;

/** The next reserved port that no node uses now. */
async function nextPort(): Promise<number> {
  reserved ??= freePorts(9);
  const ports = await reserved;
  for (;;) {
    uses += 1;
    const port = ports[uses % ports.length];
    if (port !== undefined && (await areFree([port]))) return port;
  }
}

/** A cluster of one node, which may crash at a given file operation. */
export async function soleNode(
  stage: number,
  path: string,
  crash: Partial<DiskSetup> = {},
): Promise<NodeProcess> {
  const port = await nextPort();
  const flags = ['--stage', String(stage), '--data', path, '--nodes', NODES, ...FAST_TIMING];
  const nodeFlags = [diskFlag({ data: path, ...crash })];
  return new NodeProcess({ id: 'n1', address: `127.0.0.1:${port}` }, { flags, nodeFlags });
}

/** Creates a data directory whose last log segment and file of votes are nearly full. */
async function fillUp({ stage }: CrashOptions, path: string): Promise<void> {
  const node = await soleNode(stage, path);
  await runWorkload(
    node,
    Array.from({ length: NEARLY_FULL }, () => [large('full')]),
    [],
  );
  const vote = join(path, 'vote.ndjson');
  const lines = readFileSync(vote, 'utf8').trimEnd().split('\n');
  let { term } = JSON.parse(lines.at(-1)?.slice(9) ?? '') as { term: number };
  for (let size = statSync(vote).size; ; ) {
    term += 1;
    const line = `${encodeRecord({ term, vote: 'n1' })}\n`;
    size += line.length;
    if (size > VOTES_BYTES) break;
    appendFileSync(vote, line);
  }
}

function lastLine(path: string): string {
  return existsSync(path)
    ? (readFileSync(path, 'utf8').trimEnd().split('\n').at(-1) ?? '')
    : 'its first step';
}
