import { VERSION } from '../src/wire/version.ts';
import { CLIENT_COMMANDS, loadClientCommands } from './commands/client-commands.ts';
import { unknownCommandMessage, unknownFlagMessage } from './program/arguments.ts';
import {
  CLIENT_FLAGS,
  CONNECTION_FLAGS,
  type Command,
  type Flags,
  resolveAlias,
} from './program/command-spec.ts';
import { commandHelp, programHelp } from './program/help.ts';
import { printError } from './program/output.ts';
import { runInOwnProcess } from './program/own-process.ts';
import { checkArguments, printAndSucceed, runCommand } from './program/run-command.ts';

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

/** Like `runProgram`, but also sets up and ends the process. */
export function runAsProcess(args: readonly string[], loaders: CommandLoaders): Promise<number> {
  return runInOwnProcess(prepare => runProgram(args, loaders, prepare));
}

/** Runs the program with its arguments, and resolves with its exit status. `prepare` precedes the command. */
export async function runProgram(
  args: readonly string[],
  loaders: CommandLoaders,
  prepare?: (command: Command) => void,
): Promise<number> {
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
  if (command !== undefined) {
    prepare?.(command);
    return runCommand(command, rest);
  }
  // In `--endpoints ADDRESS get /a`, the value of an unknown option stands where the command should be.
  const previous = args[args.indexOf(name) - 1] ?? '';
  const mayBeValue = /^--?[^=]+$/.test(previous) && !Object.hasOwn(CLIENT_FLAGS, previous.slice(2));
  const hasCommand = rest.some(arg => commandNames(loaders).includes(resolveAlias(arg)));
  if (!mayBeValue || (!hasCommand && /^[a-z-]+$/.test(name))) return reportUnknownCommand(name, loaders);
  printError(unknownFlagMessage(previous));
  return 2;
}

function isConnectionFlag(arg: string): boolean {
  return Object.keys(CONNECTION_FLAGS).some(name => arg === `--${name}` || arg.startsWith(`--${name}=`));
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

async function printHelp(args: readonly string[], loaders: CommandLoaders): Promise<number> {
  const name = args.find(arg => !arg.startsWith('-'));
  if (name === undefined) return printAndSucceed(programHelp(await loadAllCommands(loaders)));
  const command = await loadCommand(name, loaders);
  return command === undefined ? reportUnknownCommand(name, loaders) : printAndSucceed(commandHelp(command));
}

function commandNames(loaders: CommandLoaders): string[] {
  return [
    ...Object.keys(CLIENT_COMMANDS),
    'help',
    ...Object.keys({ ...builtinCommands(loaders), ...loaders }),
  ];
}

function reportUnknownCommand(name: string, loaders: CommandLoaders): number {
  printError(unknownCommandMessage(name, commandNames(loaders)));
  return 2;
}
