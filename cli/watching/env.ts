import type { Cached, Client, Entry } from '../../client/client.ts';
import { sleep } from '../../client/recipes/context.ts';
import { keyPrefix } from '../keys/prefix.ts';
import { clientVerb, sayNo } from '../program/client-verb.ts';
import { bySignal, Command } from '../program/command.ts';
import { complain, print, quoted } from '../program/output.ts';
import { type Call, UsageError } from '../program/verb.ts';
import { Changes } from './watch.ts';

/** Variables by which every program finds commands and its user's files, and what breaks without them. */
const OF_THE_SYSTEM: ReadonlySet<string> = new Set([
  ...['PATH', 'HOME', 'SHELL'],
  ...(process.platform === 'win32' ? ['COMSPEC', 'PATHEXT', 'SYSTEMROOT', 'USERPROFILE', 'WINDIR'] : []),
]);
/** Milliseconds that a command has to end before it is started again. */
const STOP_TIMEOUT = 10_000;
/** Milliseconds to wait for the exit status of a command that has ended. */
const STATUS_TIMEOUT = 1_000;

/** The names and values for the environment of a command. */
type Variables = Readonly<Record<string, string>>;

export const env = clientVerb({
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
${STOP_TIMEOUT / 1000} seconds. While no node answers, or the keys are wrong, it continues with the variables that it has. If it runs on several machines, --splay keeps them from
restarting all at once: each waits for a random part of that TIME.

  raftline env /app/ -- ./server
  raftline env /app/ --watch -- ./server
  eval "$(raftline env /app/)"       sets the variables in this shell
  raftline env /app/ > .env          writes them for programs that read such a file`,
  flags: {
    watch: { type: 'boolean', about: 'restart COMMAND when its variables change' },
    splay: { type: 'duration', about: 'wait at random, up to this time, before a restart', least: 0 },
    json: { type: 'boolean', about: 'print the variables as one JSON object' },
  },
  words: [1, 1],
  takesCommand: true,
  async perform(call, { client }) {
    const prefix = keyPrefix(call.words[0] ?? '');
    const hasCommand = call.rest.length > 0;
    if (call.flags.watch) {
      if (hasCommand) return runAgainOnChanges(prefix, call, client);
      throw new UsageError('env: --watch needs a command to restart: put it after --');
    }
    if (call.flags.splay !== undefined) throw new UsageError('env: --splay is for --watch');
    const entries: Entry[] = [];
    for await (const entry of client.list(prefix, { values: true })) entries.push(entry);
    const isJson = call.flags.json === true && !hasCommand;
    // JSON is data for a program, and replaces no variable of a shell.
    const variables = variablesOf(entries, prefix, isJson ? new Set() : OF_THE_SYSTEM);
    if (entries.length === 0) return sayNo(call, noKeys(prefix, client));
    if (!hasCommand) return printVariables(variables, call);
    // The connection is not needed any more, and the command may run for long.
    await client.close();
    return new Command(call.rest, { verb: 'env', env: variables }).ended();
  },
});

function noKeys(prefix: string, { address }: Client): string {
  return `env ${quoted(prefix)} at ${address}: no key begins with it`;
}

/** Runs a command until it ends by itself, and restarts it when its variables have changed. */
async function runAgainOnChanges(prefix: string, call: Call, client: Client): Promise<number> {
  const keys = client.cached(prefix);
  await keys.ready;
  if (keys.size === 0) return sayNo(call, noKeys(prefix, client));
  const changes = new Changes();
  changes.follow(keys);
  let variables = variablesOf(keys.entries(), prefix);
  for (;;) {
    const command = new Command(call.rest, { verb: 'env', env: variables });
    const over = new AbortController();
    void command.status.then(() => over.abort());
    let changed: string[] = [];
    while (changed.length === 0 && !over.signal.aborted) {
      await changes.next(over.signal);
      await sleep(Math.random() * Number(call.flags.splay ?? 0), over.signal);
      if (!over.signal.aborted) changed = differences(variables, newest(keys, variables));
    }
    if (over.signal.aborted) return command.ended();
    if (!call.flags.quiet) {
      const words = `${quoted(call.rest[0] ?? '')} is restarted, since ${changed.join(', ')} changed`;
      complain(`env ${quoted(prefix)}: ${words}`);
    }
    if (await isToldToEndDuringStop(command)) return command.status;
    variables = newest(keys, variables);
  }
}

/** The variables as the keys are now. If these cannot be used, the reason is printed, and the earlier ones stay. */
function newest(keys: Cached, before: Variables): Variables {
  const words = 'the command keeps the variables that it has';
  if (keys.failure !== undefined) complain(`env ${quoted(keys.prefix)}: ${keys.failure.message}; ${words}`);
  else if (keys.size === 0) complain(`env ${quoted(keys.prefix)}: all keys are gone; ${words}`);
  else
    try {
      return variablesOf(keys.entries(), keys.prefix);
    } catch (error) {
      if (!(error instanceof UsageError)) throw error;
      complain(`${error.message}; ${words}`);
    }
  return before;
}

function differences(before: Variables, now: Variables): string[] {
  return Object.keys({ ...before, ...now }).filter(name => before[name] !== now[name]);
}

/**
 * Ends the command, and resolves with whether this process is told to end meanwhile. Signals are also forwarded to the
 * command. SIGHUP can mean to read the settings again, which the next start does anyway. It means the end if the command
 * has no handler for it, or if the terminal was closed.
 */
async function isToldToEndDuringStop(command: Command): Promise<boolean> {
  let isTold = false;
  const note = () => {
    isTold = true;
  };
  for (const name of ['SIGINT', 'SIGTERM']) process.on(name, note);
  await command.end(STOP_TIMEOUT);
  // A process that cannot be killed has no status.
  const known = new AbortController();
  const status = await Promise.race([command.status, sleep(STATUS_TIMEOUT, known.signal)]);
  known.abort();
  for (const name of ['SIGINT', 'SIGTERM']) process.off(name, note);
  return isTold || command.hasLostTerminal || status === bySignal('SIGHUP');
}

/** The variables for keys. Throws if a key cannot be one, or two keys would have the same name. */
function variablesOf(entries: readonly Entry[], prefix: string, reserved = OF_THE_SYSTEM): Variables {
  const variables = new Map<string, Entry>();
  for (const entry of entries) {
    const name = nameOf(entry.key.slice(prefix.length), entry, reserved);
    const other = variables.get(name);
    if (other !== undefined)
      throw new UsageError(
        `env: ${quoted(other.key)} and ${quoted(entry.key)} would both be ${name}: rename one`,
      );
    variables.set(name, entry);
  }
  return Object.fromEntries([...variables].map(([name, { value }]) => [name, value ?? '']));
}

/** The name of the variable for a key. It is made from the part of the key after the prefix. */
function nameOf(rest: string, { key, value }: Entry, reserved: ReadonlySet<string>): string {
  const own = rest.replace(/^\/+/, '');
  const name = own
    .toUpperCase()
    .replace(/[^A-Z0-9_]/g, '_')
    .replace(/^(?=\d)/, '_');
  if (name === '')
    throw new UsageError(
      `env: ${quoted(key)} has no characters after the prefix for a name: use a shorter prefix`,
    );
  if (reserved.has(name) && own !== name)
    throw new UsageError(
      `env: ${quoted(key)} would replace ${name}, which every command needs: rename the key, or name it ${name} if that is meant`,
    );
  if (value?.includes('\0'))
    throw new UsageError(
      `env: the value of ${quoted(key)} contains a NUL character, which no variable can have`,
    );
  return name;
}

async function printVariables(variables: Variables, { flags }: Call): Promise<number> {
  if (flags.json) await print(JSON.stringify(variables));
  else for (const [name, value] of Object.entries(variables)) await print(`${name}=${shellWord(value)}`);
  return 0;
}

/** Text quoted for a shell. If possible, programs that read `.env` files get the same text. They know no `'\''`. */
function shellWord(text: string): string {
  if (/^[\w@%+=:,./-]*$/.test(text)) return text;
  if (text.includes("'") && !/["$`\\!]/.test(text)) return `"${text}"`;
  return `'${text.replaceAll("'", "'\\''")}'`;
}
