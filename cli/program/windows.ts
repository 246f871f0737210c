import type { ChildProcess } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';

/*
 * Starts and kills child processes on Windows. It has no signals, and `spawn` finds only .com and .exe files, whereas
 * `npm` and most tools that it installs are batch files.
 */

export interface SpawnSpec {
  readonly file: string;
  readonly args: readonly string[];
  /** Set if the arguments are already quoted. */
  readonly windowsVerbatimArguments?: true;
}

/** In the order in which shells try them. */
const EXECUTABLE_EXTENSIONS = ['.com', '.exe', '.bat', '.cmd'] as const;

/**
 * Builds the arguments of `spawn`. `path` is the value of PATH. Throws if an argument for a batch file contains a line
 * break.
 */
export function toSpawnSpec(
  [command = '', ...args]: readonly string[],
  path = '',
  platform: NodeJS.Platform = process.platform,
): SpawnSpec {
  const file = (platform === 'win32' && findExecutable(command, path)) || command;
  if (platform !== 'win32' || !/\.(?:bat|cmd)$/i.test(file)) return { file, args };
  if (args.some(arg => /[\r\n]/.test(arg)))
    throw new Error('a batch file cannot take an argument that contains a line break');
  const line = [file, ...args].map(quoteBatchArgument).join(' ');
  return {
    file: process.env.ComSpec || 'cmd.exe',
    // No AutoRun (/d), `!` is a plain character (/v:off), and only the outer quotes are removed (/s).
    args: ['/d', '/e:on', '/v:off', '/s', '/c', `"${line}"`],
    windowsVerbatimArguments: true,
  };
}

/** Searches the current directory last, so that a stray `npm` in it is not run by accident. */
function findExecutable(command: string, path: string): string | undefined {
  const isPath = /[\\/:]/.test(command);
  const directories = path.split(';').filter(directory => directory !== '');
  const candidates = isPath
    ? [resolve(command)]
    : [...directories, '.'].map(directory => resolve(directory.replaceAll('"', ''), command));
  const hasExtension = EXECUTABLE_EXTENSIONS.some(extension => command.toLowerCase().endsWith(extension));
  return candidates
    .flatMap(candidate => [
      ...(hasExtension ? [candidate] : []),
      ...EXECUTABLE_EXTENSIONS.map(extension => candidate + extension),
    ])
    .find(existsSync); // `stat` fails for programs of the Microsoft Store
}

/**
 * Quotes an argument so that a batch file receives it unchanged. It is parsed twice, by cmd and by the called program.
 * Both treat doubled quotes alike, which prevents command injection. To stop variable expansion, each `%` is followed by
 * `%cd:~,%`, an empty substring of a variable that always exists. Rust's standard library does the same.
 */
function quoteBatchArgument(text: string): string {
  if (/^[\w#$*+./:?@\\-]*[\w#$*+./:?@-]$/.test(text)) return text;
  const escaped = text
    .replace(/(\\*)"/g, '$1$1""')
    .replace(/\\+$/, '$&$&')
    .replaceAll('%', '%%cd:~,%');
  return `"${escaped}"`;
}

export function killProcessTree(child: ChildProcess): void {
  // Loaded only here, since every command imports this file.
  const { spawn } = process.getBuiltinModule('node:child_process');
  const taskkill = join(process.env.SystemRoot ?? 'C:\\Windows', 'System32', 'taskkill.exe');
  const args = ['/pid', String(child.pid), '/t', '/f'];
  const killer = spawn(taskkill, args, { stdio: 'ignore', windowsHide: true });
  killer.on('error', () => child.kill());
  killer.on('exit', status => status !== 0 && child.kill());
}

/**
 * Finds an argument that Git Bash has converted to a Windows path: it turns the key `/app/db` into `C:/Program
 * Files/Git/app/db`. Arguments after `--` are exempt, because the child command may need the conversion.
 */
export function findGitBashMangledArg(args: readonly string[], env = process.env): string | undefined {
  if (env.MSYS_NO_PATHCONV || env.MSYS2_ARG_CONV_EXCL) return undefined;
  // EXEPATH is Git's directory or its bin directory. SHELL is a Windows path only under Git Bash.
  const roots = [env.EXEPATH, env.SHELL].flatMap(path => {
    const [, root] = /^([A-Z]:.+?)(?:[\\/](?:usr[\\/])?bin(?:[\\/].*)?)?$/i.exec(path ?? '') ?? [];
    return root === undefined ? [] : [`${root.replaceAll('\\', '/')}/`.toLowerCase()];
  });
  const separatorIndex = args.indexOf('--');
  const ownArgs = args.slice(0, separatorIndex === -1 ? undefined : separatorIndex);
  return ownArgs.find(arg => roots.some(root => arg.toLowerCase().includes(root)));
}

/** A hint for JSON whose quotes cmd or Windows PowerShell has stripped; otherwise empty. */
export function strippedQuotesHint(text: string, platform = process.platform): string {
  const isJsonWithoutQuotes = platform === 'win32' && /^\s*'?\{\s*[\w-]+\s*:/.test(text);
  return isJsonWithoutQuotes ? '; the shell has removed its quotes: write \\" for each' : '';
}

/** Escapes non-ASCII characters in JSON, because Windows PowerShell corrupts them in redirected output. */
export function escapeNonAscii(json: string): string {
  return json.replace(/[^\0-\x7f]/g, unit => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}
