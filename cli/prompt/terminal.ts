import { createInterface, type Interface } from 'node:readline';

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
 * the meantime. Ctrl-C interrupts them, or discards the line being typed.
 */
export class Terminal {
  readonly #handler: LineHandler;
  readonly #readline: Interface;
  #queuedLines: string[] = [];
  #wake = () => {};
  #isBusy = true;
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
    const closed = new Promise<false>(resolve => {
      this.#readline.on('close', () => {
        this.isClosed = true;
        resolve(false);
      });
    });
    this.#readline.on('SIGINT', () => this.#interrupt());
    this.#readline.on('line', line => {
      this.#queuedLines.push(line);
      this.#wake();
    });
    for (let shouldContinue = true; shouldContinue; ) {
      if (this.#queuedLines.length === 0) {
        this.#isBusy = false;
        this.#showPrompt();
        const lineEntered = new Promise<true>(resolve => {
          this.#wake = () => resolve(true);
        });
        if (!(await Promise.race([closed, lineEntered]))) {
          if (!this.#isBusy) process.stdout.write('\n');
          return;
        }
        this.#isBusy = true;
      }
      shouldContinue = await Promise.race([this.#handler.run(this.#queuedLines.shift() ?? ''), closed]);
    }
    this.close();
  }

  #showPrompt(): void {
    this.#readline.setPrompt(this.#handler.prompt);
    this.#readline.prompt();
  }

  #interrupt(): void {
    const { hint } = this.#handler;
    if (this.#isBusy) {
      this.#queuedLines = [];
      if (!this.#handler.interrupt()) this.#readline.close();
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
    this.#readline.close();
  }
}
