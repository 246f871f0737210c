import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { stripVTControlCharacters } from 'node:util';
import { randomFirstPort } from '../../../lab/cluster/ports.ts';
import { ProgramRun } from '../../shared/program.ts';

export const CLUSTER_MAIN = fileURLToPath(new URL('../../../lab/servers/main.js', import.meta.url));

export const NO_TERMINAL = 'needs script from util-linux';
export const hasTerminal = () => spawnSync('script', ['-qec', 'true', '/dev/null']).status === 0;

interface LabOptions {
  readonly env?: Readonly<Record<string, string>>;
  /** Whether the lab runs at a terminal, and not between pipes. */
  readonly isTerminal?: boolean;
  /** The program and its first arguments; by default those of `npm run cluster`. */
  readonly program?: readonly string[];
}

/** A lab on free ports, as a user runs it. */
export class RunningLab extends ProgramRun {
  private constructor(args: readonly string[], { env, isTerminal, program = [CLUSTER_MAIN] }: LabOptions) {
    const words = [process.execPath, ...program, ...args, '--port', String(randomFirstPort())];
    const [command = '', ...rest] = isTerminal
      ? ['script', '-qefc', `exec ${words.map(word => `'${word}'`).join(' ')}`, '/dev/null']
      : words;
    const child = spawn(command, rest, { env: { ...process.env, DEBUG: '', ...env } });
    super(
      child,
      once(child, 'close').then(([status, signal]) => ({ status, signal })),
    );
  }

  /** Returns a function that starts a lab, which is stopped after the test. */
  static forEachTest(): (args: readonly string[], options?: LabOptions) => Promise<RunningLab> {
    const labs: RunningLab[] = [];
    afterEach(() => Promise.all(labs.splice(0).map(lab => lab.quit())));
    return async (args, options = {}) => {
      const lab = new RunningLab(args, options);
      labs.push(lab);
      await lab.waitForOutput(options.isTerminal ? /lab> / : /quit ends it all\n/);
      return lab;
    };
  }

  override get output(): string {
    return stripVTControlCharacters(super.output).replaceAll('\r', '');
  }

  get firstPort(): number {
    return Number(/^n1 +127\.0\.0\.1:(\d+)/m.exec(this.output)?.[1]);
  }

  /** Empty at the stages without files. */
  get data(): string {
    return /files are in (\S+),/.exec(this.output)?.[1] ?? '';
  }

  /** Types a command, and resolves with all output until it has finished. */
  async type(line: string): Promise<string> {
    // The reply to `use` marks the end.
    const [, output = ''] = await this.sendAndWait(
      `${line}\nuse`,
      /^([\s\S]*?)asks the (?:leader|first node)/,
    );
    return output;
  }

  async quit(): Promise<number | null> {
    if (this.stdin?.writable) this.stdin.write('quit\n');
    return (await this.exit).status;
  }
}
