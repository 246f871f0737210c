/** The number of times that a check ran, and its failures. */
export interface Verdict {
  readonly name: string;
  readonly times: number;
  readonly failures: readonly string[];
}

/** The failures kept for each check. The first ones are the most informative. */
const MAX_REPORTED_FAILURES = 5;

export class Verdicts {
  readonly #checks = new Map<string, { times: number; failed: number; failures: string[] }>();
  readonly #print: ((line: string) => void) | undefined;

  /** `print` receives each failure when it occurs, since the report of a long run comes much later. */
  constructor(print?: (line: string) => void) {
    this.#print = print;
  }

  /** Records the result of a check, and returns it. `message` describes the failure. */
  check(name: string, holds: boolean, message: string): boolean {
    const check = this.#checks.getOrInsertComputed(name, () => ({ times: 0, failed: 0, failures: [] }));
    check.times += 1;
    if (holds) return true;
    check.failed += 1;
    if (check.failed <= MAX_REPORTED_FAILURES) {
      check.failures.push(message);
      this.#print?.(`failed: ${name}: ${message}`);
    }
    if (check.failed === MAX_REPORTED_FAILURES + 1) check.failures.push('and more failures like these');
    return false;
  }

  get all(): Verdict[] {
    return [...this.#checks].map(([name, { times, failures }]) => ({ name, times, failures }));
  }

  get allPassed(): boolean {
    return this.all.every(({ failures }) => failures.length === 0);
  }
}
