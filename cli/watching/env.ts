import type { Cached, Client, Entry } from '../../client/client.ts';
import { sleep } from '../../client/recipes/context.ts';
import { keyPrefix } from '../keys/prefix.ts';
import { ChildCommand, exitCodeForSignal } from '../program/child-command.ts';
import { clientCommand, reportNoResult } from '../program/command-context.ts';
import { type Invocation, UsageError } from '../program/command-spec.ts';
import { print, printError, quoteIfNeeded } from '../program/output.ts';
import { ChangeTracker } from './watch.ts';

/** Variables that a key must not override by accident, because most programs depend on them. */
const RESERVED_VARIABLES: ReadonlySet<string> = new Set([
  ...['PATH', 'HOME', 'SHELL'],
  ...(process.platform === 'win32' ? ['COMSPEC', 'PATHEXT', 'SYSTEMROOT', 'USERPROFILE', 'WINDIR'] : []),
]);
/** The grace period of the child before a restart. */
const STOP_TIMEOUT_MS = 10_000;
const EXIT_STATUS_TIMEOUT_MS = 1_000;

type Variables = Readonly<Record<string, string>>;

export const env = clientCommand({
  name: 'env',
  staysConnected: true,
  about: 'runs a command with keys as its environment',
  usage: 'env PREFIX [[--watch [--splay TIME]] -- COMMAND…]',
  details: `Each key under PREFIX becomes an environment variable. Its name is the rest of the key in upper case, with _ for everything
but letters and digits: with the prefix /app or /app/, /app/db/host becomes DB_HOST, and with /app/web_, /app/web_port becomes
PORT. COMMAND runs with these variables added to its environment. raftline forwards signals to it and exits with its status.
Without a COMMAND, the variables are printed, quoted for a shell.

If no key matches, COMMAND is not run and the exit status is 1. It is 2 if a key such as /app/path would accidentally override
PATH, HOME or SHELL; a key that is spelled PATH, in upper case, does override it. --json prints such keys too.

With --watch, COMMAND is restarted when one of its variables changes: it gets SIGTERM, then SIGKILL after
${STOP_TIMEOUT_MS / 1000} seconds. While the cluster is unreachable or the keys are invalid, it keeps running with its current variables. --splay delays
each restart by a random part of TIME, so that several machines do not restart at once.

  raftline env /app/ -- ./server
  raftline env /app/ --watch -- ./server
  eval "$(raftline env /app/)"       sets the variables in this shell
  raftline env /app/ > .env          writes them for programs that read such a file`,
  flags: {
    watch: { type: 'boolean', about: 'restart COMMAND when its variables change' },
    splay: { type: 'duration', about: 'the maximum random delay before a restart', min: 0 },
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
    if (invocation.flags.splay !== undefined) throw new UsageError('env: --splay requires --watch');
    const entries: Entry[] = [];
    for await (const entry of client.list(prefix, { values: true })) entries.push(entry);
    const isJson = invocation.flags.json === true && !hasCommand;
    // JSON output overrides no shell variables, so no name is reserved.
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

/** Runs a command until it exits by itself, and restarts it when its variables have changed. */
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

/** The current variables. If the keys are invalid, prints the reason and returns the previous ones. */
function latestVariables(cache: Cached, before: Variables): Variables {
  const message = 'the command keeps its current variables';
  if (cache.failure !== undefined)
    printError(`env ${quoteIfNeeded(cache.prefix)}: ${cache.failure.message}; ${message}`);
  else if (cache.size === 0)
    printError(`env ${quoteIfNeeded(cache.prefix)}: all keys were removed; ${message}`);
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
 * Stops the child, and resolves with whether this process was asked to shut down meanwhile. SIGHUP may mean "reload",
 * which the restart does anyway; it counts as a shutdown only if it killed the child or the terminal was closed.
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

/** Throws if a key cannot become a variable, or if two keys map to the same name. */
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
      `env: ${quoteIfNeeded(key)} would replace ${name}, which every command needs: rename the key, or name it ${name} if that is intended`,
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

/** Quotes for a shell. Avoids `'\''` where possible, because `.env` parsers do not understand it. */
function shellQuote(text: string): string {
  if (/^[\w@%+=:,./-]*$/.test(text)) return text;
  if (text.includes("'") && !/["$`\\!]/.test(text)) return `"${text}"`;
  return `'${text.replaceAll("'", "'\\''")}'`;
}
