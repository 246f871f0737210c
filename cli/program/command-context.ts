import { type Client, ClientError, connect } from '../../client/client.ts';
import { parseTargets, type Targets } from '../../client/connection/addresses.ts';
import type { ReplyTo } from '../../client/connection/call.ts';
import { withAnySignal } from '../../client/connection/signals.ts';
import { getOwn } from '../../src/collections/get-own.ts';
import { closestMatch } from '../../src/text/suggestions.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import type { OpName } from '../../src/wire/ops.ts';
import type { ExactFieldsOf, FieldsOf } from '../../src/wire/request-fields.ts';
import { escapeInvisible } from '../../src/wire/text.ts';
import {
  CLIENT_FLAGS,
  type Command,
  type CommonFlags,
  type Flags,
  type Invocation,
  UsageError,
} from './command-spec.ts';
import { defaultAddresses } from './lab-addresses.ts';
import { endWithNpm } from './npm.ts';
import { closedPipeSignal, exitOnOutputError, print, printError } from './output.ts';
import { handleSignals, STOP_SIGNALS } from './signals.ts';

const SESSION_TTL_SECONDS = 60;

export interface CommandContext {
  readonly client: Client;
  /** Aborted when the user cancels the command. */
  readonly signal: AbortSignal | undefined;
  /** True at the prompt, where stdin carries the following commands. */
  readonly isPrompt: boolean;
  /** With `--json`, every reply is printed verbatim. */
  readonly isJson: boolean;
}

export type RequestContext = Pick<CommandContext, 'client'> &
  Partial<Pick<CommandContext, 'signal' | 'isJson'>>;

/** A command that sends requests to a node. At the prompt, all commands share one client. */
export interface ClientCommand<Declared extends Flags = Flags> extends Command<Declared> {
  /**
   * Set if the command opens a session, so that writes are retried safely after a lost reply. Commands with a single
   * write open no session, because opening one costs as much as the write itself.
   */
  readonly hasSession?: true;
  /**
   * Set for long-running commands. They connect to a random address, to spread over the nodes. Other commands try the
   * addresses in order. They also replace Node's standard streams (see standard-streams.ts).
   */
  readonly staysConnected?: true;
  perform(invocation: Invocation<Declared>, context: CommandContext): Promise<number>;
}

/** By default, a command takes no arguments and only the common options. */
type CommandSpec<Declared extends Flags> = Omit<ClientCommand<Declared>, 'run' | 'flags' | 'arity'> & {
  readonly flags?: Declared;
  readonly arity?: Command['arity'];
};

export function clientCommand<Declared extends Flags = CommonFlags>(
  command: CommandSpec<Declared>,
): ClientCommand<Declared> {
  return {
    arity: [0, 0],
    ...command,
    // The command's own flags come first in help, and take precedence over common flags of the same name.
    flags: { ...command.flags, ...CLIENT_FLAGS, ...command.flags } as Declared & CommonFlags,
    async run(invocation) {
      exitOnOutputError();
      endWithNpm();
      // A command that touches only files must not fail because of an address or a login in the environment.
      let client = command.contactsNode?.(invocation) === false ? undefined : clientFor(invocation, command);
      try {
        return await command.perform(invocation, {
          get client() {
            client ??= clientFor(invocation, command);
            return client;
          },
          signal: undefined,
          isPrompt: false,
          isJson: invocation.flags.json === true,
        });
      } finally {
        if (client !== undefined) await closeClient(client, command.name);
      }
    },
  };
}

/** Closes a client, and prints which leases or locks could not be released. */
export async function closeClient(client: Client, commandName: string): Promise<void> {
  await client.close();
  if (client.unreleased !== undefined)
    printError(`${commandName} at ${client.address}: ${client.unreleased.message}`);
}

export function targetsOf(invocation: Invocation): Targets {
  const { user } = invocation.flags;
  return withAddresses(invocation, addresses => parseTargets(addresses, user ? { user } : {}));
}

/** Creates a client that fails fast instead of waiting for nodes to come back, because a user is waiting. */
export function clientFor(
  invocation: Invocation,
  command: Pick<ClientCommand, 'hasSession' | 'staysConnected'> = {},
): Client {
  const { timeout, user } = invocation.flags;
  const timeoutOption = timeout !== undefined ? { timeout } : {};
  const session = command.hasSession === true && { ttl: SESSION_TTL_SECONDS };
  const shuffle = command.staysConnected === true;
  const options = { failFast: true, session, shuffle, ...timeoutOption, ...(user && { user }) };
  return withAddresses(invocation, addresses => connect(addresses, options));
}

/** Calls `use` with the node addresses. Errors name the source of an invalid address, or the unusable file. */
function withAddresses<T>({ flags: { address } }: Invocation, use: (addresses: string) => T): T {
  const envAddress = process.env.RAFTLINE_ADDRESS || undefined;
  try {
    return use(address ?? envAddress ?? defaultAddresses());
  } catch (error) {
    const field = error instanceof RaftlineError ? error.failure.field : undefined;
    const source = field ?? (address === undefined ? 'RAFTLINE_ADDRESS' : '--address');
    throw new UsageError(`${source}: ${error instanceof Error ? error.message : error}`);
  }
}

/**
 * Sends a request, and resolves with the reply. With `--json`, prints the reply line, even if it is an error.
 * `defaultTimeout` is in milliseconds.
 */
export async function sendRequest<Op extends OpName, Given extends string>(
  { client, signal, isJson }: RequestContext,
  op: Op,
  fields: ExactFieldsOf<Op, Given>,
  defaultTimeout?: number,
): Promise<ReplyTo<Op>> {
  const options = {
    ...(signal && { signal }),
    ...(defaultTimeout !== undefined && { timeout: defaultTimeout }),
  };
  const line = await printingFailure({ isJson }, client.requestLine(op, fields, options));
  if (isJson) await print(line);
  return JSON.parse(line);
}

/** With `--json`, prints a node's error first. A script thus gets that of a read in place of that of the write after it. */
export async function printingFailure<Result>(
  { isJson }: { readonly isJson?: boolean | undefined },
  work: Promise<Result>,
): Promise<Result> {
  try {
    return await work;
  } catch (error) {
    if (isJson && error instanceof ClientError && error.line !== undefined) await print(error.line);
    throw error;
  }
}

/** Yields each page of a list. The request field named by `cursor` is set to the previous page's `next`. */
export async function* pagesOf<Op extends OpName, Given extends string>(
  context: RequestContext,
  op: Op,
  cursor: ('after' | 'from') & keyof FieldsOf<Op>,
  fields: ExactFieldsOf<Op, Given>,
): AsyncGenerator<ReplyTo<Op>> {
  let next: unknown;
  do {
    const page = await sendRequest<Op, Given>(context, op, { ...fields, [cursor]: next });
    yield page;
    next = page.next ?? undefined;
  } while (next !== undefined && !context.signal?.aborted);
}

/** Prints what was done, unless `--json` or `--quiet` is set. */
export async function printConfirmation({ flags }: Invocation, message: string): Promise<void> {
  if (!flags.json && !flags.quiet) await print(message);
}

/** Prints on standard error, which leaves piped output as it is, unless `--quiet` is set. */
export function printNote({ flags }: Invocation, message: string): void {
  if (!flags.quiet) printError(message);
}

/** Prints on standard error why the command has no result, and returns exit status 1. */
export function reportNoResult(invocation: Invocation, message: string): number {
  printNote(invocation, message);
  return 1;
}

/**
 * Runs `work` until Ctrl-C, SIGTERM or SIGHUP. `stopSignal` is then aborted, with the signal's name as its reason.
 * SIGHUP has no effect while `ignoresHangUp` returns true.
 */
export async function runUntilStopped<T>(
  { signal, isPrompt }: CommandContext,
  work: (stopSignal: AbortSignal) => Promise<T>,
  ignoresHangUp = (): boolean => false,
): Promise<T> {
  const stopController = new AbortController();
  // The prompt handles Ctrl-C itself, and aborts the context's `signal`.
  const stopHandling = handleSignals(isPrompt ? [] : [...STOP_SIGNALS, 'SIGHUP'], name => {
    if (name !== 'SIGHUP' || !ignoresHangUp()) stopController.abort(name);
  });
  try {
    return await work(
      signal === undefined ? stopController.signal : AbortSignal.any([signal, stopController.signal]),
    );
  } finally {
    stopHandling();
  }
}

/** Like `runUntilStopped`, for work that only serves the reader of its output. A closed pipe stops it too. */
export function streamUntilStopped<T>(
  context: CommandContext,
  work: (stopSignal: AbortSignal) => Promise<T>,
): Promise<T> {
  return runUntilStopped(context, stopSignal => withAnySignal([stopSignal, closedPipeSignal()], work));
}

export function whenAborted(signal: AbortSignal): Promise<void> {
  return new Promise(resolve => {
    if (signal.aborted) resolve();
    else signal.addEventListener('abort', () => resolve(), { once: true });
  });
}

/** Handlers by subcommand name, such as `set` in `user set`. */
export type Subcommands<Declared extends Flags = CommonFlags> = Readonly<
  Record<string, (invocation: Invocation<Declared>, context: CommandContext) => Promise<number>>
>;

/** A command that dispatches on its first argument. */
export function commandGroup<Declared extends Flags = CommonFlags>(
  command: Omit<CommandSpec<Declared>, 'perform'>,
  subcommands: Subcommands<NoInfer<Declared>>,
): ClientCommand<Declared> {
  return clientCommand<Declared>({
    ...command,
    perform(invocation, context) {
      const [subcommand = ''] = invocation.args;
      const perform = getOwn(subcommands, subcommand);
      if (perform !== undefined) return perform(invocation, context);
      // Never suggest `set` for `get`: the spelling is close, but that user wants to read.
      const suggestion =
        subcommand === 'get' ? undefined : closestMatch(subcommand, Object.keys(subcommands));
      const hint = suggestion === undefined ? `usage: ${command.usage}` : `did you mean ${suggestion}?`;
      throw new UsageError(
        `${command.name}: unknown subcommand ${JSON.stringify(escapeInvisible(subcommand))}: ${hint}`,
      );
    },
  });
}

/** Throws at the interactive prompt, because a child command needs exclusive use of the terminal. */
export function rejectAtPrompt(commandName: string, { isPrompt }: CommandContext): void {
  if (!isPrompt) return;
  throw new UsageError(
    `${commandName}: a command would share the terminal with this prompt; run it from a shell`,
  );
}
