/* Runs a command that is already loaded. It must not import the list of commands, or every bundle would contain them all. */
import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import { useTlsEverywhere } from '../../client/connection/tls.ts';
import { parseInvocation } from './arguments.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from './command-spec.ts';
import { errorPrefixOf, reportError } from './error-report.ts';
import { commandHelp } from './help.ts';
import { applyLogin } from './login.ts';
import {
  exitOnClosedPipe,
  exitOnOutputError,
  ignoreWriteErrors,
  print,
  printError,
  quoteIfNeeded,
} from './output.ts';
import { findGitBashMangledArg } from './windows.ts';

/** Runs one command, whose name is the first argument. */
export async function runSingleCommand(command: Command, args: readonly string[]): Promise<number> {
  return checkArguments(args) ? runCommand(command, args.slice(1)) : 2;
}

/** Prints an error and returns false if the arguments were damaged on their way to this process. */
export function checkArguments(args: readonly string[]): boolean {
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

export async function runCommand(command: Command, args: readonly string[]): Promise<number> {
  let errorPrefix = command.name;
  // The client writes its debug log to the stream itself.
  if (process.env.DEBUG !== undefined) ignoreWriteErrors(process.stderr);
  try {
    if (wantsHelp(args)) return await printAndSucceed(commandHelp(command));
    const invocation = parseInvocation(command, args);
    errorPrefix = errorPrefixOf(command, invocation);
    if (command.isListing?.(invocation)) exitOnClosedPipe();
    // For `serve`, the same options name the server's certificate.
    if (command.flags['tls-ca'] !== undefined && command.name !== 'serve') applyTlsFlags(invocation);
    if (hasLoginUser(command, invocation) && command.contactsNode?.(invocation) !== false)
      await applyLogin(invocation);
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

export async function printAndSucceed(text: string): Promise<number> {
  exitOnOutputError();
  await print(text);
  return 0;
}
