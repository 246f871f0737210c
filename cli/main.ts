import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import { useTlsEverywhere } from '../client/connection/tls.ts';
import { VERSION } from '../src/wire/version.ts';
import { CLIENT_COMMANDS, loadClientCommands } from './commands/client-commands.ts';
import { parseInvocation, unknownCommandMessage, unknownFlagMessage } from './program/arguments.ts';
import {
  CLIENT_FLAGS,
  CONNECTION_FLAGS,
  type Command,
  type Flags,
  type Invocation,
  resolveAlias,
} from './program/command-spec.ts';
import { errorPrefixOf, reportError } from './program/error-report.ts';
import { commandHelp, programHelp } from './program/help.ts';
import { exitOnOutputError, print, printError, quoteIfNeeded } from './program/output.ts';
import { findGitBashMangledArg } from './program/windows.ts';

export type CommandLoaders = Readonly<Record<string, () => Promise<Command>>>;

/** `completion` is built here because it needs the list of all commands. */
function builtinCommands(loaders: CommandLoaders): CommandLoaders {
  return {
    repl: async () => (await import('./prompt/repl.ts')).repl,
    completion: async () =>
      (await import('./program/completion.ts')).completionCommand(() => loadAllCommands(loaders)),
  };
}

/** Loads every command, for help and the man page. */
export async function loadAllCommands(loaders: CommandLoaders): Promise<readonly Command[]> {
  const others = Object.values({ ...builtinCommands(loaders), ...loaders }).map(load => load());
  return [...(await loadClientCommands()), ...(await Promise.all(others))];
}

export function isClientCommand(args: readonly string[]): boolean {
  const { name } = splitCommandName(args);
  return name !== undefined && Object.hasOwn(CLIENT_COMMANDS, resolveAlias(name));
}

/** Runs the program with its arguments, and resolves with its exit status. */
export async function runProgram(args: readonly string[], loaders: CommandLoaders): Promise<number> {
  if (!checkArguments(args)) return 2;
  const { name, rest } = splitCommandName(args);
  if (name === undefined) {
    if (rest.includes('--version') || rest[0] === '-v') return printAndSucceed(VERSION);
    if (rest.includes('--help') || rest[0] === '-h') return printHelp([], loaders);
    if (rest[0] === '--man')
      return printAndSucceed((await import('./program/man.ts')).manPage(await loadAllCommands(loaders)));
    const [flag] = rest;
    if (flag !== undefined && !isConnectionFlag(flag)) {
      printError(unknownFlagMessage(flag));
      return 2;
    }
    if (process.stdin.isTTY && process.stdout.isTTY)
      return runCommand((await import('./prompt/repl.ts')).repl, rest);
    printError(
      'missing command; raftline --help lists them, and raftline repl reads commands from standard input',
    );
    return 2;
  }
  if (name === 'help') return printHelp(rest, loaders);
  if (name === 'version') return printAndSucceed(VERSION);
  const command = await loadCommand(name, loaders);
  return command === undefined ? reportUnknownCommand(name, loaders) : runCommand(command, rest);
}

/** Runs one command, whose name is the first argument. A bundle that uses only this does not contain the other commands. */
export async function runSingleCommand(command: Command, args: readonly string[]): Promise<number> {
  return checkArguments(args) ? runCommand(command, args.slice(1)) : 2;
}

/** Prints an error and returns false if the arguments were damaged on their way to this process. */
function checkArguments(args: readonly string[]): boolean {
  if (!areUtf8(args)) {
    printError('an argument is not valid UTF-8, which all arguments must be');
    return false;
  }
  const mangledArg = findGitBashMangledArg(args);
  if (mangledArg !== undefined) {
    printError(
      `Git Bash converted an argument that starts with / into ${quoteIfNeeded(mangledArg)}: run export MSYS_NO_PATHCONV=1, and try again`,
    );
    return false;
  }
  return true;
}

function isConnectionFlag(arg: string): boolean {
  return Object.keys(CONNECTION_FLAGS).some(name => arg === `--${name}` || arg.startsWith(`--${name}=`));
}

/**
 * Whether all arguments are valid UTF-8. Node replaces invalid bytes with U+FFFD, and only Linux exposes the original
 * bytes. On other systems, such arguments are accepted.
 */
function areUtf8(args: readonly string[]): boolean {
  if (!args.some(arg => arg.includes('\ufffd'))) return true;
  try {
    return isUtf8(readFileSync('/proc/self/cmdline'));
  } catch {
    return true;
  }
}

/** Separates the command name from the options, which may precede it. */
function splitCommandName(args: readonly string[]): { name: string | undefined; rest: string[] } {
  let index = 0;
  for (; index < args.length; index += 1) {
    const arg = args[index] ?? '';
    if (!arg.startsWith('-') || arg === '--') break;
    const flag = (CLIENT_FLAGS as Flags)[arg.slice(2)];
    if (flag !== undefined && flag.type !== 'boolean') index += 1;
  }
  return { name: args[index], rest: [...args.slice(0, index), ...args.slice(index + 1)] };
}

async function loadCommand(arg: string, loaders: CommandLoaders): Promise<Command | undefined> {
  const name = resolveAlias(arg);
  const others = { ...builtinCommands(loaders), ...loaders };
  if (Object.hasOwn(others, name)) return others[name]?.();
  return Object.hasOwn(CLIENT_COMMANDS, name) ? CLIENT_COMMANDS[name]?.() : undefined;
}

async function runCommand(command: Command, args: readonly string[]): Promise<number> {
  let errorPrefix = command.name;
  try {
    if (wantsHelp(args)) return await printAndSucceed(commandHelp(command));
    const invocation = parseInvocation(command, args);
    errorPrefix = errorPrefixOf(command, invocation);
    // For `serve`, the same options name the server's certificate.
    if (command.flags['tls-ca'] !== undefined && command.name !== 'serve') applyTlsFlags(invocation);
    if (hasLoginUser(command, invocation) && command.contactsNode?.(invocation) !== false)
      await (await import('./program/login.ts')).applyLogin(invocation);
    return await command.run(invocation);
  } catch (error) {
    return reportError(error, errorPrefix);
  } finally {
    useTlsEverywhere(false);
  }
}

/** Applies the TLS options process-wide, because a command may also connect to nodes that it discovers. */
function applyTlsFlags({ flags }: Invocation): void {
  for (const name of ['ca', 'cert', 'key'] as const) {
    const file = flags[`tls-${name}`];
    if (file !== undefined) process.env[`RAFTLINE_TLS_${name.toUpperCase()}`] = file;
  }
  const address = flags.address ?? process.env.RAFTLINE_ADDRESS ?? '';
  useTlsEverywhere(/(?:raftline|grpc)s:\/\//i.test(address));
}

/** Whether the command line or the environment names a user to log in as. */
function hasLoginUser(command: Command, { flags }: Invocation): boolean {
  const { RAFTLINE_USER, RAFTLINE_ADDRESS } = process.env;
  const isUserSpecified = flags.user ?? (RAFTLINE_USER || (flags.address ?? RAFTLINE_ADDRESS)?.includes('@'));
  // Commands that do not log in, such as `certs`, may have an unrelated `--user`.
  return command.flags.user === CLIENT_FLAGS.user && Boolean(isUserSpecified);
}

function wantsHelp(args: readonly string[]): boolean {
  const separatorIndex = args.indexOf('--');
  const flags = separatorIndex === -1 ? args : args.slice(0, separatorIndex);
  return flags.includes('--help') || (args.length === 1 && args[0] === '-h');
}

async function printHelp(args: readonly string[], loaders: CommandLoaders): Promise<number> {
  const name = args.find(arg => !arg.startsWith('-'));
  if (name === undefined) return printAndSucceed(programHelp(await loadAllCommands(loaders)));
  const command = await loadCommand(name, loaders);
  return command === undefined ? reportUnknownCommand(name, loaders) : printAndSucceed(commandHelp(command));
}

async function printAndSucceed(text: string): Promise<number> {
  exitOnOutputError();
  await print(text);
  return 0;
}

function reportUnknownCommand(name: string, loaders: CommandLoaders): number {
  const others = Object.keys({ ...builtinCommands(loaders), ...loaders });
  printError(unknownCommandMessage(name, [...Object.keys(CLIENT_COMMANDS), 'help', ...others]));
  return 2;
}
