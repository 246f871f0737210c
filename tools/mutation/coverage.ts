/** Records which mutants each test reaches, and what it costs. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { deserialize, serialize } from 'node:v8';
import { NO_MUTANT } from './switches.ts';
import type { TestThread } from './test-thread.ts';

/** A test that takes more steps than this without a mutant is too expensive, and is left out. */
const MAX_TEST_STEPS = 4_000_000;

/** A test's coverage and cost without a mutant. */
export interface Profile {
  readonly file: string;
  readonly index: number;
  readonly title: string;
  readonly steps: number;
  readonly cpuMicros: number;
  /** Has a 1 at the id of each mutant that the test reaches. */
  readonly reached: Uint8Array;
}

/** Runs each test of a file on its own, without a mutant. */
export async function measureCoverage(
  thread: TestThread,
  file: string,
  mutantCount: number,
  onLeftOut: (reason: string, hasFailed: boolean) => void,
): Promise<Profile[]> {
  const profiles: Profile[] = [];
  for (const [index, title] of (await thread.list(file)).entries()) {
    const reached = new Uint8Array(new SharedArrayBuffer(mutantCount));
    const tests = [{ file, index, maxSteps: MAX_TEST_STEPS }];
    const before = process.cpuUsage();
    const { outcome, steps, error } = await thread.run({ mutant: NO_MUTANT, tests, reached });
    const cpuMicros = process.cpuUsage(before).user;
    // A thread that has ended is `endless` too, but has not reached the limit.
    const hasFailed = outcome === 'failed' || (outcome === 'endless' && steps <= MAX_TEST_STEPS);
    if (outcome === 'passed') profiles.push({ file, index, title, steps, cpuMicros, reached });
    else if (hasFailed) onLeftOut(`"${title}" fails without a mutant: ${error.split('\n')[0]}`, true);
    else
      onLeftOut(`"${title}" ${outcome === 'endless' ? 'takes too many steps' : 'runs on real time'}`, false);
  }
  return profiles;
}

/** Keeps the coverage of each test file until the file, a helper that it imports, or the mutated code changes. */
export class CoverageCache {
  readonly #directory: string;
  readonly #testRoot: string;
  readonly #codeHash: Buffer;

  constructor(directory: string, testRoot: string, mutatedCode: Iterable<string>) {
    this.#directory = directory;
    this.#testRoot = testRoot;
    this.#codeHash = createHash('sha256')
      .update([...mutatedCode].join())
      .digest();
  }

  async get(file: string, measure: () => Promise<readonly Profile[]>): Promise<readonly Profile[]> {
    const path = this.#pathOf(file);
    const hash = this.#hashOf(file);
    const cached = existsSync(path) ? deserialize(readFileSync(path)) : undefined;
    // The clone may have moved.
    if (cached?.hash === hash) return cached.profiles.map((profile: Profile) => ({ ...profile, file }));
    const profiles = await measure();
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, serialize({ hash, profiles }));
    return profiles;
  }

  forget(file: string): void {
    rmSync(this.#pathOf(file));
  }

  #pathOf(testFile: string): string {
    return join(this.#directory, `${relative(this.#testRoot, testFile)}.bin`);
  }

  #hashOf(testFile: string): string {
    const hash = createHash('sha256').update(this.#codeHash);
    const files = new Set([testFile]);
    for (const file of files) {
      const code = readFileSync(file, 'utf8');
      hash.update(code);
      for (const [, specifier = ''] of code.matchAll(/ from ['"](\.[^'"]+)['"];$/gm)) {
        const imported = join(dirname(file), specifier);
        if (imported.startsWith(this.#testRoot) && existsSync(imported)) files.add(imported);
      }
    }
    return hash.digest('hex');
  }
}
