import { copyFileSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { PACKAGE } from '../../../src/wire/version.ts';
import { runProgram, succeeds } from '../programs.ts';

export const PROGRAM_SOURCES = join(PACKAGE.directory, 'tools/chaos/hosts/programs');

export function programSource(name: string): string {
  return join(PROGRAM_SOURCES, `${name}.ts`);
}

/** The build of raftline under test: its program, its library, and its Python and Go clients. */
export class Build {
  readonly program: string;
  readonly library: string;
  readonly clients: string;

  /** `root` is a built clone, or an installed package. */
  constructor(root = PACKAGE.directory) {
    this.program = resolve(root, 'dist/raftline.cjs');
    this.library = resolve(root, 'dist/client/client.js');
    this.clients = resolve(root, 'examples/clients');
    if (!existsSync(this.program)) throw new Error(`${this.program} does not exist: run npm run build there`);
  }

  /** Runs a command of `raftline`, and rejects if it fails. */
  async run(args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<void> {
    await runProgram(process.execPath, [this.program, ...args], { env });
  }

  /** Builds application.go in a module with a copy of the client, as a user would. Returns the executable. */
  async compileGoApplication(directory: string): Promise<string> {
    mkdirSync(join(directory, 'raftline'), { recursive: true });
    copyFileSync(join(this.clients, 'raftline.go'), join(directory, 'raftline/raftline.go'));
    copyFileSync(join(PROGRAM_SOURCES, 'application.go'), join(directory, 'main.go'));
    writeFileSync(join(directory, 'go.mod'), 'module application\n\ngo 1.21\n');
    const env = { ...process.env, GOPROXY: 'off', GOTOOLCHAIN: 'local', GOFLAGS: '' };
    await runProgram('go', ['build', '-o', 'application', '.'], { cwd: directory, env });
    return join(directory, 'application');
  }
}

/** The programs that the check needs, and that are not installed. */
export async function findMissingPrograms(): Promise<string[]> {
  const missing: string[] = [];
  for (const name of ['python3', 'go', 'curl', 'prlimit', 'script'])
    if (!(await succeeds('sh', ['-c', `command -v ${name}`]))) missing.push(name);
  return missing;
}
