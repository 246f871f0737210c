import { TIMEOUTS_MS, TooExpensiveError } from './work.ts';

/** In about this time, V8 produces as much code as it can hold. */
const PROCESS_TIMEOUT_MS = 20_000;
/** One process may fail just because the machine is busy. After this many in a row, no more are started. */
const MAX_FAILURES = 2;
/** Enough for the deepest pattern, and half of a main thread's usual stack. */
const STACK_KIBIBYTES = 4_096;

const SCRIPT = `
  const { source, flags, text, timeouts } = JSON.parse(fs.readFileSync(0, 'utf8'));
  const context = vm.createContext({ expression: new RegExp(source, flags), text });
  // A timeout that expires during the compilation replaces the compiler's error, so the context keeps that error.
  const match = 'try { expression.test(text) } catch (error) { failure = error; throw error }';
  for (const timeout of timeouts) {
    try {
      console.log(String(vm.runInContext(match, context, { timeout })));
      break;
    } catch {
      if (context.failure?.name === 'SyntaxError') throw context.failure; // V8 cannot compile it
    }
  }`;

/** Matches in a child process, where V8 may abort without harm. */
export class IsolatedPattern {
  readonly #source: string;
  readonly #flags: string;
  /** V8 compiles a pattern separately for each width of text. */
  readonly #failures = { oneByte: 0, twoByte: 0 };

  constructor(source: string, flags: string) {
    this.#source = source;
    this.#flags = flags;
  }

  /** Blocks until the process ends. Throws a `TooExpensiveError`. */
  test(text: string): boolean {
    const width = /[\u0100-\uffff]/.test(text) ? 'twoByte' : 'oneByte';
    if (this.#failures[width] >= MAX_FAILURES) throw new TooExpensiveError();
    // The web page imports this module, and has no `child_process`.
    const { spawnSync } = process.getBuiltinModule('node:child_process');
    const options = [`--stack-size=${STACK_KIBIBYTES}`, '--no-regexp-tier-up', '--eval', SCRIPT];
    const { status, signal, stdout, error } = spawnSync(process.execPath, options, {
      input: JSON.stringify({ source: this.#source, flags: this.#flags, text, timeouts: TIMEOUTS_MS }),
      env: { ...process.env, NODE_OPTIONS: '' },
      encoding: 'utf8',
      timeout: PROCESS_TIMEOUT_MS,
      killSignal: 'SIGKILL',
    });
    // A process that could not start says nothing about the pattern.
    if (error !== undefined && signal === null) throw error;
    this.#failures[width] = status === 0 ? 0 : this.#failures[width] + 1;
    if (status !== 0 || stdout === '') throw new TooExpensiveError();
    return stdout.trim() === 'true';
  }
}
