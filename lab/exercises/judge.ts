import { execFile } from 'node:child_process';
import { rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { Worker } from 'node:worker_threads';
import { type TransformFailure, transform } from 'esbuild';
import { afterPatience } from '../../sim/patience.ts';
import { makeVariant } from '../../sim/variants.ts';
import { type Exercise, fileOf, folderOf, moved, PROJECT, trialsOf } from './exercise.ts';
import type { Finding, Report, Work } from './trial-worker.ts';

/** What became of a file: how many tests ended, and which failed. */
export interface Verdict {
  readonly tests: number;
  readonly failures: readonly Finding[];
  /** Why the tests did not run, or not to their end. */
  readonly trouble: string | undefined;
}

export function isPassed({ tests, failures, trouble }: Verdict): boolean {
  return trouble === undefined && failures.length === 0 && tests > 0;
}

/** The folders of compiled code that any test of an exercise may need. */
const FOLDERS = ['src', 'stages', 'sim', 'client', 'cli', 'lab', 'tools/shared', 'test/shared'];
/** The copies of the program that this process makes. `npm run learn` removes the folder when it ends. */
export const COPIES = join(PROJECT, '.raftline', 'learn', String(process.pid));
const WORKER = new URL('./trial-worker.js', import.meta.url);
/** Milliseconds on an idle machine after which the learner's code counts as one that never ends. */
const PATIENCE = 30_000;
/** Milliseconds on an idle machine after the first failure. Without a leader, most tests would wait for one to their end. */
const AFTER_FAILURE = 5_000;
/** Random schedules in each test of them. The test suite runs more, but these find every hole. */
const SCHEDULES = '15';

let copies = 0;

/** The learner's file, and the folder of the project that its imports are written for. */
export interface Attempt {
  readonly text: string;
  readonly folder: string;
  /** Where errors say that it is. */
  readonly path: string;
  /** The folder with the settings of the compiler for it. Without them, its types are not checked. */
  readonly settings?: string;
}

/**
 * Makes a copy of the compiled program with the learner's file in the place of the original, and removes it after use. The
 * project itself is not changed. Throws a `SyntaxError` if the file cannot be compiled.
 */
export async function withAttempt<T>(
  exercise: Exercise,
  attempt: Attempt,
  use: (tree: string) => Promise<T>,
): Promise<T> {
  const code = await compiled(exercise, attempt);
  copies += 1;
  const root = join(COPIES, String(copies));
  const tests = trialsOf(exercise).flatMap(trial => ('file' in trial ? [`test/${dirname(trial.file)}`] : []));
  try {
    const tree = makeVariant(root, [...new Set([...FOLDERS, ...tests])], []);
    // Some tests read their stories there.
    symlinkSync(join(PROJECT, 'test'), join(root, 'test'), 'junction');
    const target = join(tree, fileOf(exercise).replace(/\.ts$/, '.js'));
    rmSync(target); // it is linked to the file of the project, which must stay as it is
    writeFileSync(target, code);
    return await use(tree);
  } finally {
    rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  }
}

async function compiled(exercise: Exercise, { text, folder, path }: Attempt): Promise<string> {
  const options = { target: 'es2023', verbatimModuleSyntax: true, useDefineForClassFields: true };
  try {
    const { code } = await transform(text, {
      loader: 'ts',
      target: 'es2023',
      sourcemap: 'inline',
      sourcefile: path,
      tsconfigRaw: { compilerOptions: options },
      logLevel: 'silent',
    });
    return moved(code, folder, folderOf(exercise)).replace(/(\bfrom\s*"\.[^"\n]*)\.ts"/g, '$1.js"');
  } catch (error) {
    const [first] = (error as TransformFailure).errors ?? [];
    if (first === undefined) throw error;
    throw new SyntaxError(
      `line ${first.location?.line}: ${first.text}\n  ${first.location?.lineText.trim()}`,
    );
  }
}

/** Runs the tests of an exercise with the learner's file. They end early when the signal is raised. */
export async function judge(exercise: Exercise, attempt: Attempt, signal?: AbortSignal): Promise<Verdict> {
  try {
    const types = checkTypes(attempt);
    const verdict = await withAttempt(exercise, attempt, tree =>
      run({ tree, trials: trialsOf(exercise), path: attempt.path }, signal),
    );
    return { ...verdict, trouble: verdict.trouble ?? (await types) };
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    const trouble = `${basename(attempt.path)} cannot be compiled. ${error.message}`;
    return { tests: 0, failures: [], trouble };
  }
}

/** Returns what the compiler says of the types in the learner's file; undefined when it finds nothing wrong. */
function checkTypes({ settings, path }: Attempt): Promise<string | undefined> {
  if (settings === undefined) return Promise.resolve(undefined);
  const compiler = join(PROJECT, 'node_modules', 'typescript', 'bin', 'tsc');
  return new Promise(resolve => {
    execFile(
      process.execPath,
      [compiler, '-p', settings, '--pretty', 'false'],
      { cwd: PROJECT },
      (_, output) => {
        const lines = output.split('\n').filter(line => line.startsWith(path));
        resolve(lines.length === 0 ? undefined : `The compiler refuses your file.\n${lines.join('\n')}`);
      },
    );
  });
}

/** The tests run in a thread, which can be stopped when the learner's code does not end. */
function run(work: Work, signal: AbortSignal | undefined): Promise<Verdict> {
  return new Promise(resolve => {
    const worker = new Worker(WORKER, { workerData: work, env: { ...process.env, SCHEDULES } });
    const failures: Finding[] = [];
    let tests = 0;
    let current = 'the first test';
    let isOver = false;
    let cancelRest = () => {};
    const end = (trouble: string | undefined) => {
      if (isOver) return;
      isOver = true;
      cancel();
      cancelRest();
      signal?.removeEventListener('abort', stop);
      worker.terminate().then(() => resolve({ tests, failures, trouble }));
    };
    const stop = () => end('stopped');
    const cancel = afterPatience(PATIENCE, took =>
      end(`This test did not end within ${took}: ${current}. Does your code loop or wait for ever?`),
    );
    signal?.addEventListener('abort', stop);
    worker.on('message', (news: Report) => {
      if (news === 'done') {
        end(undefined);
        return;
      }
      if ('begins' in news) {
        current = news.begins;
        return;
      }
      tests += 1;
      if (news.message === undefined) return;
      if (failures.length === 0) cancelRest = afterPatience(AFTER_FAILURE, () => end(undefined));
      failures.push(news);
    });
    worker.on('error', (error: Error) => end(`The program does not run with your file: ${error.message}`));
    worker.on('exit', () => end('Your code has ended the process.'));
  });
}
