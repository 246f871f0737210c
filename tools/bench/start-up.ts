/* The table `start-up`: what `env`, `render` and `apply` cost, beside an empty Node.js and `sops exec-env`. */
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { RECORDED_RUNS } from '../../bin/cached-loader.ts';
import { PROGRAM } from '../../lab/cluster/node-process.ts';
import type { Figure, FigureLine } from './figures.ts';
import { spread } from './measure.ts';
import { residentMemoryBytes, startProcess } from './processes.ts';
import { withNode } from './subjects.ts';

const EXAMPLE = join(import.meta.dirname, '../../examples/config-in-git');
const SECRET = 'correct-horse';
const MIB = 1_024 ** 2;

interface Row {
  readonly name: string;
  readonly argv: readonly string[];
  /** The goal, as a multiple of an empty Node.js. */
  readonly maxRatio?: number;
}

interface Place {
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
}

export const startUpFigure: Figure = {
  name: 'start-up',
  title: 'The start of env, render and apply',
  about:
    'One node holds examples/config-in-git. The times are CPU times, including child processes, and each ratio is to ' +
    'the empty Node.js of the same round. If sops is on PATH, it decrypts one secret with an age key.',
  estimateMs: isQuick => (isQuick ? 15_000 : 40_000),
  measure: (directory, isQuick) =>
    withNode(directory, [], async (client, address) => {
      const { place, recipient } = applyExample(mkdtempSync(`${directory}-`), address);
      // Under a schema, a reader also loads the validator.
      await client.set('/plain/port', '8080');
      const rounds = isQuick ? 3 : 21;
      const rows = [...timedRows(), ...sopsRows(place, recipient)];
      return [
        ...(await compare(rows, rounds, 'ms', argv => cpuTimeMsOf(argv, place))),
        ...(await compare(residentRows(), rounds, 'MiB', argv => residentMibOf(argv, place))),
      ];
    }),
};

const raftline = (...args: string[]) => [process.execPath, PROGRAM, ...args];
const WITH_SECRET = ['/shop/production/', '--identity', '../age.key'];

function timedRows(): Row[] {
  return [
    { name: 'an empty Node.js', argv: [process.execPath, '../empty.cjs'] },
    { name: 'env', argv: raftline('env', '/plain/', '--', 'true'), maxRatio: 2.5 },
    { name: 'env with a secret', argv: raftline('env', ...WITH_SECRET, '--', 'true'), maxRatio: 3.5 },
    { name: 'render', argv: raftline('render', '/plain/', '--format', 'json'), maxRatio: 2.5 },
    { name: 'apply without a change', argv: raftline('apply', '--yes'), maxRatio: 8 },
  ];
}

/** Each of these prints a line once it runs. */
function residentRows(): Row[] {
  const idle = 'fs.writeSync(1, "ready"); setInterval(() => {}, 1e6)';
  const service = ['sh', '-c', 'echo ready; exec sleep 600'];
  return [
    { name: 'an empty Node.js, resident', argv: [process.execPath, '-e', idle] },
    {
      name: 'env --watch with a secret, resident',
      argv: raftline('env', ...WITH_SECRET, '--watch', '--', ...service),
      maxRatio: 1.35,
    },
  ];
}

function sopsRows(place: Place, recipient: string): Row[] {
  if (spawnSync('sops', ['--help']).error !== undefined) return [];
  writeFileSync(join(place.cwd, '../sops.env'), `DB_PASSWORD=${SECRET}\n`);
  run(['sops', 'encrypt', '--age', recipient, '--in-place', '../sops.env'], place);
  return [{ name: 'sops exec-env with a secret', argv: ['sops', 'exec-env', '../sops.env', 'true'] }];
}

/** Commits the example to a new repository in `directory`, and applies it. The other files lie beside the repository. */
function applyExample(directory: string, address: string): { place: Place; recipient: string } {
  const keyFile = join(directory, 'age.key');
  const recipient = run(raftline('secrets', 'keygen', keyFile), { cwd: directory, env: process.env }).trim();
  writeFileSync(join(directory, 'empty.cjs'), '');
  const cwd = join(directory, 'repository');
  cpSync(EXAMPLE, cwd, { recursive: true });
  for (const name of readdirSync(cwd).filter(file => file.endsWith('.yaml'))) {
    const text = readFileSync(join(cwd, name), 'utf8');
    writeFileSync(join(cwd, name), text.replaceAll('RECIPIENT', recipient).replace(': TOKEN', `: ${SECRET}`));
  }
  // `npm run bench` has a compile cache of its own, which an installed program would not use.
  const env = { NODE_COMPILE_CACHE: undefined, RAFTLINE_ADDRESS: address, SOPS_AGE_KEY_FILE: keyFile };
  const place = { cwd, env: { ...process.env, ...env } };
  const git = (...args: string[]) => [
    'git',
    '-c',
    'user.name=bench',
    '-c',
    'user.email=bench@localhost',
    ...args,
  ];
  for (const argv of [
    raftline('secrets', 'encrypt', '--write'),
    git('init'),
    git('add', '.'),
    git('commit', '--no-gpg-sign', '--message', 'first'),
    raftline('apply', '--yes'),
  ])
    run(argv, place);
  return { place, recipient };
}

/** Measures the rows in turn, and compares each with the first. */
async function compare(
  rows: readonly Row[],
  rounds: number,
  unit: string,
  measure: (argv: readonly string[]) => number | Promise<number>,
): Promise<FigureLine[]> {
  const series = rows.map(row => ({ ...row, values: [] as number[] }));
  // The rounds below zero fill the cache of compiled code.
  for (let round = -RECORDED_RUNS; round < rounds; round += 1)
    for (const { argv, values } of series) {
      const value = await measure(argv);
      if (round >= 0) values.push(value);
    }
  const baseline = series[0]?.values ?? [];
  return series.flatMap(({ name, values, maxRatio }) => {
    const line = { name, value: spread(values), unit, digits: 0 };
    if (maxRatio === undefined) return [line];
    const ratios = spread(values.map((value, round) => value / (baseline[round] ?? Number.NaN)));
    return [
      line,
      { name: `${name}: ratio`, value: ratios, unit: '×', digits: 2, goal: `at most ${maxRatio}` },
    ];
  });
}

function run([command = '', ...args]: readonly string[], place: Place): string {
  return execFileSync(command, args, { ...place, encoding: 'utf8', stdio: 'pipe' });
}

/** Node.js does not report the CPU time of a child, and /proc counts it in steps of 10 ms. Bash has milliseconds. */
function cpuTimeMsOf(argv: readonly string[], place: Place): number {
  const script = 'TIMEFORMAT="%3U %3S"; { time "$@" >/dev/null 2>&3; } 3>&2 2>&1';
  const times = run(['bash', '-c', script, 'bash', ...argv], place).split(' ');
  // Without its decimal separator, which depends on the locale, a time is in milliseconds.
  return times.reduce((sum, seconds) => sum + Number(seconds.replace(/\D/g, '')), 0);
}

async function residentMibOf([command = '', ...args]: readonly string[], place: Place): Promise<number> {
  const { child } = await startProcess(command, args, place);
  const bytes = residentMemoryBytes(child.pid ?? 0);
  child.kill();
  await once(child, 'exit');
  return bytes / MIB;
}
