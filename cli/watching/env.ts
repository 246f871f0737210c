import type { Cached, Client, Entry } from '../../client/client.ts';
import { sleep } from '../../client/recipes/context.ts';
import { keyPrefix } from '../keys/prefix.ts';
import { ChildCommand, exitCodeForSignal } from '../program/child-command.ts';
import { clientCommand, reportNoResult } from '../program/command-context.ts';
import { type Invocation, UsageError } from '../program/command-spec.ts';
import { print, printError, quoteIfNeeded } from '../program/output.ts';
import { ChangeTracker } from './watch.ts';

/** Variables by which every program finds commands and its user's files, and what breaks without them. */
const RESERVED_VARIABLES: ReadonlySet<string> = new Set([
  ...['PATH', 'HOME', 'SHELL'],
  ...(process.platform === 'win32' ? ['COMSPEC', 'PATHEXT', 'SYSTEMROOT', 'USERPROFILE', 'WINDIR'] : []),
]);
/** Milliseconds that a command has to end before it is started again. */
const STOP_TIMEOUT_MS = 10_000;
/** Milliseconds to wait for the exit status of a command that has ended. */
const EXIT_STATUS_TIMEOUT_MS = 1_000;

/** The names and values for the environment of a command. */
type Variables = Readonly<Record<string, string>>;

export const env = clientCommand({
  name: 'env',
  staysConnected: true,
  about: 'runs a command with keys as its environment',
  usage: 'env PREFIX [[--watch [--splay TIME]] -- COMMAND…]',
  details: `Each key below PREFIX becomes a variable. Its name is the rest of the key in capitals, with _ for all characters except
letters and digits. With the prefix /app or /app/, the key /app/db/host becomes DB_HOST. With /app/web_, the key /app/web_port
becomes PORT. COMMAND gets these variables in addition to the existing ones, and all signals that raftline gets. raftline exits
with the status of COMMAND. Without a COMMAND it prints the variables, quoted for a shell.

If there is no such key, COMMAND is not run, and the exit status is 1. It is 2 if a key such as /app/path would replace PATH,
HOME or SHELL by accident. A key that is named PATH, in capitals, does replace it. --json prints all such keys.

With --watch, COMMAND is restarted when one of its variables has changed: it gets SIGTERM, and SIGKILL if it has not ended after
${STOP_TIMEOUT_MS / 1000} seconds. While no node answers, or the keys are wrong, it continues with the variables that it has. If it runs on several machines, --splay keeps them from
restarting all at once: each waits for a random part of that TIME.

  raftline env /app/ -- ./server
  raftline env /app/ --watch -- ./server
  eval "$(raftline env /app/)"       sets the variables in this shell
  raftline env /app/ > .env          writes them for programs that read such a file`,
  flags: {
    watch: { type: 'boolean', about: 'restart COMMAND when its variables change' },
    splay: { type: 'duration', about: 'wait at random, up to this time, before a restart', min: 0 },
    json: { type: 'boolean', about: 'print the variables as one JSON object' },
  },
  arity: [1, 1],
  takesCommand: true,
  async perform(invocation, { client }) {
    const prefix = keyPrefix(invocation.args[0] ?? '');
    const hasCommand = invocation.childArgv.length > 0;
    if (invocation.flags.watch) {
      if (hasCommand) return runWithRestarts(prefix, invocation, client);
      throw new UsageError('env: --watch needs a command to restart: put it after --');
    }
    if (invocation.flags.splay !== undefined) throw new UsageError('env: --splay is for --watch');
    const entries: Entry[] = [];
    for await (const entry of client.list(prefix, { values: true })) entries.push(entry);
    const isJson = invocation.flags.json === true && !hasCommand;
    // JSON is data for a program, and replaces no variable of a shell.
    const variables = variablesOf(entries, prefix, isJson ? new Set() : RESERVED_VARIABLES);
    if (entries.length === 0) return reportNoResult(invocation, noKeysMessage(prefix, client));
    if (!hasCommand) return printVariables(variables, invocation);
    // The connection is not needed any more, and the command may run for long.
    await client.close();
    return new ChildCommand(invocation.childArgv, { commandName: 'env', env: variables }).waitForExit();
  },
});

function noKeysMessage(prefix: string, { address }: Client): string {
  return `env ${quoteIfNeeded(prefix)} at ${address}: no key begins with it`;
}

/** Runs a command until it ends by itself, and restarts it when its variables have changed. */
async function runWithRestarts(prefix: string, invocation: Invocation, client: Client): Promise<number> {
  const cache = client.cached(prefix);
  await cache.ready;
  if (cache.size === 0) return reportNoResult(invocation, noKeysMessage(prefix, client));
  const changeTracker = new ChangeTracker();
  changeTracker.track(cache);
  let variables = variablesOf(cache.entries(), prefix);
  for (;;) {
    const child = new ChildCommand(invocation.childArgv, { commandName: 'env', env: variables });
    const exitController = new AbortController();
    void child.status.then(() => exitController.abort());
    let changed: string[] = [];
    while (changed.length === 0 && !exitController.signal.aborted) {
      await changeTracker.waitForChange(exitController.signal);
      await sleep(Math.random() * Number(invocation.flags.splay ?? 0), exitController.signal);
      if (!exitController.signal.aborted)
        changed = changedNames(variables, latestVariables(cache, variables));
    }
    if (exitController.signal.aborted) return child.waitForExit();
    if (!invocation.flags.quiet) {
      const message = `${quoteIfNeeded(invocation.childArgv[0] ?? '')} is restarted, since ${changed.join(', ')} changed`;
      printError(`env ${quoteIfNeeded(prefix)}: ${message}`);
    }
    if (await stopChildAndCheckShutdown(child)) return child.status;
    variables = latestVariables(cache, variables);
  }
}

/** The variables as the keys are now. If these cannot be used, the reason is printed, and the earlier ones stay. */
function latestVariables(cache: Cached, before: Variables): Variables {
  const message = 'the command keeps the variables that it has';
  if (cache.failure !== undefined)
    printError(`env ${quoteIfNeeded(cache.prefix)}: ${cache.failure.message}; ${message}`);
  else if (cache.size === 0) printError(`env ${quoteIfNeeded(cache.prefix)}: all keys are gone; ${message}`);
  else
    try {
      return variablesOf(cache.entries(), cache.prefix);
    } catch (error) {
      if (!(error instanceof UsageError)) throw error;
      printError(`${error.message}; ${message}`);
    }
  return before;
}

function changedNames(before: Variables, current: Variables): string[] {
  return Object.keys({ ...before, ...current }).filter(name => before[name] !== current[name]);
}

/**
 * Ends the command, and resolves with whether this process is told to end meanwhile. Signals are also forwarded to the
 * command. SIGHUP can mean to read the settings again, which the next start does anyway. It means the end if the command
 * has no handler for it, or if the terminal was closed.
 */
async function stopChildAndCheckShutdown(child: ChildCommand): Promise<boolean> {
  let gotSignal = false;
  const onSignal = () => {
    gotSignal = true;
  };
  for (const name of ['SIGINT', 'SIGTERM']) process.on(name, onSignal);
  await child.terminate(STOP_TIMEOUT_MS);
  // A process that cannot be killed has no status.
  const timerController = new AbortController();
  const status = await Promise.race([child.status, sleep(EXIT_STATUS_TIMEOUT_MS, timerController.signal)]);
  timerController.abort();
  for (const name of ['SIGINT', 'SIGTERM']) process.off(name, onSignal);
  return gotSignal || child.hasLostTerminal || status === exitCodeForSignal('SIGHUP');
}

/** The variables for keys. Throws if a key cannot be one, or two keys would have the same name. */
function variablesOf(entries: readonly Entry[], prefix: string, reserved = RESERVED_VARIABLES): Variables {
  const variables = new Map<string, Entry>();
  for (const entry of entries) {
    const name = variableNameOf(entry.key.slice(prefix.length), entry, reserved);
    const other = variables.get(name);
    if (other !== undefined)
      throw new UsageError(
        `env: ${quoteIfNeeded(other.key)} and ${quoteIfNeeded(entry.key)} would both be ${name}: rename one`,
      );
    variables.set(name, entry);
  }
  return Object.fromEntries([...variables].map(([name, { value }]) => [name, value ?? '']));
}

/** The name of the variable for a key. It is made from the part of the key after the prefix. */
function variableNameOf(rest: string, { key, value }: Entry, reserved: ReadonlySet<string>): string {
  const relativeKey = rest.replace(/^\/+/, '');
  const name = relativeKey
    .toUpperCase()
    .replace(/[^A-Z0-9_]/g, '_')
    .replace(/^(?=\d)/, '_');
  if (name === '')
    throw new UsageError(
      `env: ${quoteIfNeeded(key)} has no characters after the prefix for a name: use a shorter prefix`,
    );
  if (reserved.has(name) && relativeKey !== name)
    throw new UsageError(
      `env: ${quoteIfNeeded(key)} would replace ${name}, which every command needs: rename the key, or name it ${name} if that is meant`,
    );
  if (value?.includes('\0'))
    throw new UsageError(
      `env: the value of ${quoteIfNeeded(key)} contains a NUL character, which no variable can have`,
    );
  return name;
}

async function printVariables(variables: Variables, { flags }: Invocation): Promise<number> {
  if (flags.json) await print(JSON.stringify(variables));
  else for (const [name, value] of Object.entries(variables)) await print(`${name}=${shellQuote(value)}`);
  return 0;
}

/** Text quoted for a shell. If possible, programs that read `.env` files get the same text. They know no `'\''`. */
function shellQuote(text: string): string {
  if (/^[\w@%+=:,./-]*$/.test(text)) return text;
  if (text.includes("'") && !/["$`\\!]/.test(text)) return `"${text}"`;
  return `'${text.replaceAll("'", "'\\''")}'`;
}
