import split2 from 'split2';
import { readProcessStat } from '../../cli/program/optional-file.ts';
import { Terminal } from '../../cli/prompt/terminal.ts';
import type { Session } from './session.ts';

/** Reads commands, and prints their results. */
export interface Prompt {
  /** Whether a person types the commands. */
  readonly isInteractive: boolean;
  /** Prints a message between commands. A line that is being typed stays intact. */
  print(text: string): void;
  /** Reads commands, and resolves at the end of the session. */
  run(session: Session): Promise<void>;
  /** Reads no more commands. */
  close(): void;
}

/**
 * Opens an interactive prompt at a terminal, and otherwise reads commands from the pipe or file. If only the output is
 * redirected, as with `| tee`, the terminal is read only with `alwaysReads`.
 */
export function openPrompt({ alwaysReads }: { readonly alwaysReads: boolean }): Prompt {
  return process.stdin.isTTY && process.stdout.isTTY && isForeground()
    ? new TerminalPrompt()
    : new ScriptPrompt(!process.stdin.isTTY || (alwaysReads && isForeground()));
}

/** A prompt at a terminal. Ctrl-C on an empty line ends the lab. */
class TerminalPrompt implements Prompt {
  readonly isInteractive = true;
  #terminal: Terminal | undefined;

  print(text: string): void {
    if (this.#terminal === undefined) console.log(text);
    else this.#terminal.printMessage(text);
  }

  run(session: Session): Promise<void> {
    const terminal = new Terminal({
      get prompt() {
        return session.prompt;
      },
      async run(line) {
        const reply = await session.execute(line);
        if (reply !== '' && !terminal.isClosed) console.log(reply);
        return !session.hasQuit;
      },
      complete: line => session.complete(line),
      interrupt: () => session.interrupt(),
    });
    this.#terminal = terminal;
    return terminal.run();
  }

  close(): void {
    this.#terminal?.close();
  }
}

/** Reads commands from a pipe or a file. If they end without `quit`, the cluster continues to run. */
class ScriptPrompt implements Prompt {
  readonly isInteractive = false;
  readonly #lines = split2('\n');
  readonly #readsInput: boolean;

  /** The OS would suspend a background process that reads from the terminal (SIGTTIN). */
  constructor(readsInput: boolean) {
    this.#readsInput = readsInput;
  }

  print(text: string): void {
    console.log(text);
  }

  async run(session: Session): Promise<void> {
    if (this.#readsInput) {
      process.stdin.on('error', () => this.#lines.end());
      process.stdin.pipe(this.#lines);
      for await (const line of this.#lines) {
        const reply = await session.execute(String(line));
        if (reply !== '') console.log(reply);
        if (session.hasQuit) return;
      }
    }
    await new Promise<never>(() => {});
  }

  close(): void {
    process.stdin.destroy();
  }
}

/** Whether this process is in the foreground of its terminal. True where the system has no /proc. */
function isForeground(): boolean {
  const [, , processGroup, , , terminalProcessGroup] = readProcessStat('self');
  return processGroup === terminalProcessGroup;
}
