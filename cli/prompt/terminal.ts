import { createInterface, type Interface } from 'node:readline';
import { DEFAULT_REQUEST_TIMEOUT_MS } from '../../src/wire/limits.ts';

/** After Ctrl-D, a line may run for as long as a request. Then it is interrupted, since a `watch` never ends. */
const MAX_LINE_MS_AFTER_END = DEFAULT_REQUEST_TIMEOUT_MS;

export type Completion = [candidates: string[], word: string];

export interface LineHandler {
  readonly prompt: string;
  /** Printed on Ctrl-C at an empty line, to explain how to exit. If unset, that Ctrl-C exits. */
  readonly hint?: string;
  complete(line: string): Completion | Promise<Completion>;
  /** Executes a line. Resolves with false to exit. */
  run(line: string): Promise<boolean>;
  /** Interrupts the running command. Returns false if it cannot be interrupted, and the terminal then exits. */
  interrupt(): boolean;
}

/**
 * A terminal with line editing, history and completion. Lines are executed in order, including those typed or pasted in
 * the meantime. Ctrl-C interrupts them, or discards the line being typed. Ctrl-D ends the session after them.
 */
export class Terminal {
  readonly #handler: LineHandler;
  readonly #readline: Interface;
  #queuedLines: string[] = [];
  #wake = () => {};
  #isBusy = true;
  #hasInputEnded = false;
  isClosed = false;

  /** `history`: earlier lines, the newest first. */
  constructor(handler: LineHandler, history: string[] = []) {
    this.#handler = handler;
    this.#readline = createInterface({
      input: process.stdin,
      output: process.stdout,
      history,
      historySize: 1_000,
      removeHistoryDuplicates: true,
      completer: (line: string, done: (error: null, result: Completion) => void) => {
        void Promise.resolve(handler.complete(line)).then(result => done(null, result));
      },
    });
  }

  /** Executes lines until a command, Ctrl-C or Ctrl-D ends the session. */
  async run(): Promise<void> {
    this.#readline.on('close', () => {
      this.#hasInputEnded = true;
      this.#wake();
    });
    this.#readline.on('SIGINT', () => this.#interrupt());
    this.#readline.on('line', line => {
      this.#queuedLines.push(line);
      this.#wake();
    });
    try {
      for (let line = await this.#nextLine(); line !== undefined; line = await this.#nextLine())
        if (!(await this.#execute(line))) return;
    } finally {
      this.close();
    }
  }

  /** Undefined if there will be none. */
  async #nextLine(): Promise<string | undefined> {
    if (this.#queuedLines.length === 0 && !this.#hasInputEnded) {
      this.#isBusy = false;
      this.#showPrompt();
      await this.#nextEvent();
      if (this.#queuedLines.length === 0 && !this.#isBusy) process.stdout.write('\n');
      this.#isBusy = true;
    }
    return this.isClosed ? undefined : this.#queuedLines.shift();
  }

  /** Resolves with false if the session ends with this line. */
  async #execute(line: string): Promise<boolean> {
    let isOverdue = false;
    const timer = setTimeout(() => {
      isOverdue = true;
      this.#wake();
    }, MAX_LINE_MS_AFTER_END);
    try {
      const result = this.#handler.run(line);
      while (!this.isClosed && !(this.#hasInputEnded && isOverdue)) {
        const shouldContinue = await Promise.race([result, this.#nextEvent()]);
        if (shouldContinue !== undefined) return shouldContinue;
      }
    } finally {
      clearTimeout(timer);
    }
    const { length } = this.#queuedLines;
    if (!this.isClosed && length > 0)
      console.error(
        `Ctrl-D has interrupted a command; ${length} ${length === 1 ? 'line' : 'lines'} after it did not run`,
      );
    return false;
  }

  #nextEvent(): Promise<undefined> {
    return new Promise(resolve => {
      this.#wake = () => resolve(undefined);
    });
  }

  #showPrompt(): void {
    this.#readline.setPrompt(this.#handler.prompt);
    this.#readline.prompt();
  }

  #interrupt(): void {
    const { hint } = this.#handler;
    if (this.#isBusy) {
      this.#queuedLines = [];
      if (!this.#handler.interrupt()) this.close();
    } else if (this.#readline.line === '' && hint === undefined) this.#readline.close();
    else {
      process.stdout.write(this.#readline.line === '' ? `^C (${hint})\n` : '^C\n');
      // readline has no method to clear the input, so simulate Ctrl-E and Ctrl-U.
      this.#readline.write(null, { ctrl: true, name: 'e' });
      this.#readline.write(null, { ctrl: true, name: 'u' });
      this.#showPrompt();
    }
  }

  /** Prints a message between commands. A line that is being typed stays intact. */
  printMessage(text: string): void {
    if (!this.#isBusy) process.stdout.write('\r\x1b[K');
    console.log(text);
    if (!this.#isBusy) this.#readline.prompt(true);
  }

  close(): void {
    this.#isBusy = true;
    this.isClosed = true;
    this.#readline.close();
    this.#wake();
  }
}
