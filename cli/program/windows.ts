import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';

/*
 * How Windows starts and ends the programs that verbs run. It has no signals, and `spawn` of Node.js finds and starts only
 * .com and .exe files there. `npm` and most other programs of npm are batch files.
 */

/** What `spawn` gets to start a program. */
export interface SpawnSpec {
  readonly file: string;
  readonly args: readonly string[];
  /** Whether Windows gets the arguments as they are, since they are quoted already. */
  readonly windowsVerbatimArguments?: true;
}

/** The names of programs end with one of these. Shells try them in this order for a name without an extension. */
const EXECUTABLE_EXTENSIONS = ['.com', '.exe', '.bat', '.cmd'] as const;

/**
 * How to start a program with its arguments. `path` is the variable PATH. Throws if an argument has a line break that a
 * batch file would not get.
 */
export function toSpawnSpec(
  [command = '', ...args]: readonly string[],
  path = '',
  platform: NodeJS.Platform = process.platform,
): SpawnSpec {
  const file = (platform === 'win32' && findExecutable(command, path)) || command;
  if (platform !== 'win32' || !/\.(?:bat|cmd)$/i.test(file)) return { file, args };
  if (args.some(arg => /[\r\n]/.test(arg)))
    throw new Error('it is a batch file, and such a file takes no argument with a line break');
  const line = [file, ...args].map(quoteBatchArgument).join(' ');
  return {
    file: process.env.ComSpec || 'cmd.exe',
    // No AutoRun (/d), `!` is a plain character (/v:off), and only the outer quotes are removed (/s).
    args: ['/d', '/e:on', '/v:off', '/s', '/c', `"${line}"`],
    windowsVerbatimArguments: true,
  };
}

/** The file of a program. In the current folder it is sought last, so that no other `npm` there is run by accident. */
function findExecutable(command: string, path: string): string | undefined {
  const isPath = /[\\/:]/.test(command);
  const directories = path.split(';').filter(directory => directory !== '');
  const candidates = isPath
    ? [resolve(command)]
    : [...directories, '.'].map(directory => resolve(stripQuotes(directory), command));
  const hasExtension = EXECUTABLE_EXTENSIONS.some(extension => command.toLowerCase().endsWith(extension));
  return candidates
    .flatMap(candidate => [
      ...(hasExtension ? [candidate] : []),
      ...EXECUTABLE_EXTENSIONS.map(extension => candidate + extension),
    ])
    .find(existsSync); // `stat` fails for programs of the Microsoft Store
}

function stripQuotes(directory: string): string {
  return directory.replaceAll('"', '');
}

/**
 * An argument that a batch file gets unchanged. cmd reads the line first, and the program in the batch file reads it again.
 * Doubled quotes mean the same to both, so no text can end its quotes and begin another command. A `%` would begin a variable:
 * the empty part `%cd:~,%` of a variable that always exists comes before it. The standard library of Rust does the same.
 */
function quoteBatchArgument(text: string): string {
  if (/^[\w#$*+./:?@\\-]*[\w#$*+./:?@-]$/.test(text)) return text;
  const escaped = text
    .replace(/(\\*)"/g, '$1$1""')
    .replace(/\\+$/, '$&$&')
    .replaceAll('%', '%%cd:~,%');
  return `"${escaped}"`;
}

/** Ends a process and all that it has started. They cannot finish their work first. */
export function killProcessTree(child: ChildProcess): void {
  const taskkill = join(process.env.SystemRoot ?? 'C:\\Windows', 'System32', 'taskkill.exe');
  const args = ['/pid', String(child.pid), '/t', '/f'];
  const killer = spawn(taskkill, args, { stdio: 'ignore', windowsHide: true });
  killer.on('error', () => child.kill());
  killer.on('exit', status => status !== 0 && child.kill());
}

/**
 * The argument that the shell of Git for Windows has changed, if there is one. It makes `C:/Program Files/Git/app/db` of the key
 * `/app/db`, since programs of Windows know no such paths. A COMMAND after `--` may need that.
 */
export function findGitBashMangledArg(args: readonly string[], env = process.env): string | undefined {
  if (env.MSYS_NO_PATHCONV || env.MSYS2_ARG_CONV_EXCL) return undefined;
  // EXEPATH is the folder of Git, or of its programs. SHELL is a path of Windows only here.
  const roots = [env.EXEPATH, env.SHELL].flatMap(path => {
    const [, root] = /^([A-Z]:.+?)(?:[\\/](?:usr[\\/])?bin(?:[\\/].*)?)?$/i.exec(path ?? '') ?? [];
    return root === undefined ? [] : [`${root.replaceAll('\\', '/')}/`.toLowerCase()];
  });
  const separatorIndex = args.indexOf('--');
  const ownArgs = args.slice(0, separatorIndex === -1 ? undefined : separatorIndex);
  return ownArgs.find(arg => roots.some(root => arg.toLowerCase().includes(root)));
}

/** A remark for JSON without its quotes, which cmd and Windows PowerShell remove; empty for any other text. */
export function strippedQuotesHint(text: string, platform = process.platform): string {
  const isJson = platform === 'win32' && /^\s*'?\{\s*[\w-]+\s*:/.test(text);
  return isJson ? '; the shell has removed its quotes: write \\" for each' : '';
}

/** JSON in ASCII. Windows PowerShell replaces all other letters when it writes the output of a program to a file or a pipe. */
export function escapeNonAscii(json: string): string {
  return json.replace(/[^\0-\x7f]/g, unit => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}
