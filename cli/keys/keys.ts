import { isUtf8 } from 'node:buffer';
import { fstatSync } from 'node:fs';
import type { Client } from '../../client/client.ts';
import type { Entry, GetReply, PageReply, RemoveReply, SetReply, TxnReply } from '../../client/results.ts';
import { decodeBinaryValue, encodeBinaryValue, MAX_BINARY_VALUE_BYTES } from '../../src/wire/binary-value.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { type LeaseId, parseLeaseId } from '../../src/wire/fields.ts';
import { describeJsonFault } from '../../src/wire/json-fault.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { escapeInvisible } from '../../src/wire/text.ts';
import { decodeTextFile } from '../../src/wire/text-file.ts';
import {
  type CommandContext,
  clientCommand,
  printConfirmation,
  reportNoResult,
  sendRequest,
} from '../program/command-context.ts';
import { type Invocation, UsageError } from '../program/command-spec.ts';
import {
  colourise,
  formatCount,
  print,
  printError,
  printTable,
  quoteIfNeeded,
  write,
} from '../program/output.ts';
import { strippedQuotesHint } from '../program/windows.ts';
import { containsName, directoryPrefix } from './prefix.ts';

/** Keys that may be removed by prefix without a question. */
const MAX_UNCONFIRMED_REMOVALS = 10;

const STALE_FLAG = { type: 'boolean', about: 'what the node has itself, even without a leader' } as const;

function readMode(isStale: unknown): string | undefined {
  return isStale ? 'stale' : undefined;
}

export const get = clientCommand({
  name: 'get',
  about: 'prints the value of a key',
  usage: 'get KEY [--raw | --bytes] [--default VALUE] [--rev REV | --stale]',
  details: `Prints the value and a newline; with --raw only the value. If there is no such key, it prints nothing and exits with 1. With --default it prints that VALUE and exits with 0, but still fails if no node answers.

With --rev it prints the value that the key had at that revision, if the nodes still know it (see history). With --stale the node
answers with what it has itself, even when there is no leader. That may be out of date.

A value that is not text is printed as a data URL. With --bytes its bytes are written as they were before set --bytes.

  raftline get /app/db
  raftline get /app/db --json        with its revisions
  port=$(raftline get /app/port --default 80) || exit
  raftline get /app/cert --raw > cert.pem
  raftline get /app/keystore --bytes > keystore.p12`,
  flags: {
    raw: { type: 'boolean', about: 'print no newline after the value' },
    bytes: { type: 'boolean', about: 'write the bytes of a value that is not text' },
    default: { type: 'string', value: 'VALUE', about: 'the value to print if there is no such key' },
    rev: { type: 'integer', value: 'REV', about: 'the value at this revision', min: 1 },
    stale: STALE_FLAG,
  },
  arity: [1, 1],
  async perform(invocation, context) {
    const [key = ''] = invocation.args;
    const { raw, bytes, rev, stale, json, default: alternative } = invocation.flags;
    const { client, signal } = context;
    if (stale && rev !== undefined) throw new UsageError('get: give --rev or --stale, not both');
    if (json && alternative !== undefined)
      throw new UsageError('get: --json prints the reply as it came: leave out --default');
    let entry: Entry;
    if (typeof rev === 'number') {
      entry = await client.getAt(key, rev, signal && { signal });
      if (json) await print(JSON.stringify(entry));
    } else entry = await sendRequest<GetReply>('get', { key, read: readMode(stale) }, invocation, context);
    const value = entry.value ?? alternative;
    if (value === undefined) {
      const notFoundMessage =
        rev !== undefined
          ? `there was no such key at revision ${rev}`
          : `there is no such key${stale ? '' : await similarKeysHint(key, invocation, client)}`;
      return reportNoResult(invocation, `get ${quoteIfNeeded(key)} at ${client.address}: ${notFoundMessage}`);
    }
    if (json) return 0;
    if (bytes) await write(decodeBinaryValue(String(value)));
    else await (raw ? write(String(value)) : print(String(value)));
    return 0;
  },
});

/**
 * The end of the message for a missing key: people forget the first slash, or name a folder. Says nothing if there are
 * no such keys, or the user may not read them.
 */
async function similarKeysHint(key: string, { flags }: Invocation, client: Client): Promise<string> {
  if (flags.quiet) return '';
  const [curlyQuote] = /^[“”„‘’]|[“”„‘’]$/.exec(key) ?? [];
  if (curlyQuote !== undefined) return `; ${curlyQuote} is a part of its name here: write plain quotes (")`;
  const otherSpelling = toggleLeadingSlash(key);
  const directory = directoryPrefix(key);
  try {
    if (otherSpelling !== '' && (await client.get(otherSpelling)).value !== null)
      return `, but there is ${quoteIfNeeded(otherSpelling)}`;
  } catch (error) {
    if (!(error instanceof RaftlineError)) throw error;
  }
  return (await hasKeys(directory, client)) ? `, but there are keys below ${quoteIfNeeded(directory)}` : '';
}

/** Keys in Consul begin without a slash, and most others with one. */
function toggleLeadingSlash(name: string): string {
  return name.startsWith('/') ? name.slice(1) : `/${name}`;
}

export const set = clientCommand({
  name: 'set',
  about: 'writes a key',
  usage: 'set KEY VALUE [--bytes] [--if-changed | --if-mod N | --if-absent] [--ttl SECONDS]',
  details: `Writes the key and prints its new revision ("mod"). With - as VALUE, the value is read from standard input. If a condition does
not hold, nothing is written, and the exit status is 1. An empty pipe does not replace a value, since the command before it may
have failed. A file that is not text, such as a keystore, needs --bytes, and get --bytes gives it back.

With --if-changed nothing is written if the key already has this VALUE. So there is no new revision, and watches report nothing.
This is useful for scripts that write the same value again and again.

With --ttl the key is removed after that time, unless it is set again.

  raftline set /app/db postgres
  raftline set /app/db mysql --if-mod 1
  raftline set /app/owner me --if-absent
  raftline set /app/cert - --if-changed < cert.pem
  raftline set /app/keystore - --bytes < keystore.p12`,
  flags: {
    'if-changed': { type: 'boolean', about: 'only if it does not have this value yet' },
    'if-mod': { type: 'integer', value: 'N', about: 'only if its revision is still N (0: it is absent)' },
    'if-absent': { type: 'boolean', about: 'only if there is no such key yet' },
    bytes: { type: 'boolean', about: 'standard input may have any bytes' },
    ttl: { type: 'seconds', about: 'remove it after this time', min: 1 },
    lease: { type: 'string', value: 'ID', about: 'the lease that the key ends with' },
  },
  arity: [1, 2],
  async perform(invocation, context) {
    const [key = '', arg] = invocation.args;
    const { 'if-mod': mod, 'if-absent': absent, 'if-changed': ifChanged, ttl, json } = invocation.flags;
    const lease = parseLeaseFlag(invocation);
    if ([mod !== undefined, absent, ifChanged].filter(Boolean).length > 1)
      throw new UsageError('set: give one of --if-changed, --if-mod and --if-absent');
    if (ttl !== undefined && lease !== undefined)
      throw new UsageError('set: give --ttl or --lease, not both');
    const value = await readValueArg(arg, key, invocation.flags.bytes === true, context);
    if (strippedQuotesHint(value) !== '')
      printError(`set: the value is ${quoteIfNeeded(value)}${strippedQuotesHint(value)}`);
    if (ifChanged) {
      // An additional read costs the nodes less than a change that changes nothing.
      const entry = await context.client.get(key);
      // With another lease, the key would end at another time.
      if (entry.value === value && entry.lease === lease && ttl === undefined) {
        if (json) await print(JSON.stringify(entry));
        await printConfirmation(invocation, `${quoteIfNeeded(key)} has this value already`);
        return 0;
      }
    }
    const condition = mod !== undefined ? { mod } : absent ? { absent: true } : undefined;
    const write = (leaseId: unknown) =>
      sendRequest<SetReply>('set', { key, value, if: condition, lease: leaseId }, invocation, context);
    if (typeof ttl !== 'number') {
      await printConfirmation(invocation, `${quoteIfNeeded(key)} is set, mod ${(await write(lease)).mod}`);
      return 0;
    }
    const { client } = context;
    const granted = await client.grant(ttl);
    try {
      await printConfirmation(
        invocation,
        `${quoteIfNeeded(key)} is set, mod ${(await write(granted.lease)).mod}, for ${ttl} s`,
      );
      return 0;
    } catch (error) {
      await client.revoke(granted.lease).catch(() => {}); // it ends by itself
      throw error;
    }
  },
});

/** The value that `set` writes. */
async function readValueArg(
  arg: string | undefined,
  key: string,
  isBinary: boolean,
  context: CommandContext,
): Promise<string> {
  if (arg === undefined)
    throw new UsageError(
      'set: the value is missing: set KEY VALUE, or set KEY - to read it from standard input',
    );
  if (arg !== '-' && isBinary)
    throw new UsageError('set: --bytes is for standard input: set KEY - --bytes < FILE');
  if (arg !== '-') return arg;
  if (context.isPrompt)
    throw new UsageError(
      'set: - reads standard input, where these commands come from; give the value itself',
    );
  const bytes = await readStdin('set', LIMITS.value);
  // The value is the file to the last byte, its byte-order mark too, so that `get --raw` gives the same file back.
  if (!isBinary && !isUtf8(bytes))
    throw new UsageError('set: standard input is not UTF-8; if it is not meant to be text, add --bytes');
  const value = isBinary ? encodeBinaryValue(bytes) : bytes.toString();
  if (value.length > LIMITS.value)
    throw new UsageError(
      `set: standard input has ${bytes.length} bytes, and a value that is not text has at most ${MAX_BINARY_VALUE_BYTES}`,
    );
  // An empty pipe may come from a command that failed, and must not replace a value. An empty file is meant.
  if (bytes.length > 0 || !isPipe(STDIN_FD) || !(await context.client.get(key)).value) return value;
  throw new UsageError('set: standard input is empty, and nothing was written; if that is meant: set KEY ""');
}

/** The descriptor of standard input. */
const STDIN_FD = 0;

/** Whether an input is a pipe or a socket. */
function isPipe(descriptor: number): boolean {
  // `isFIFO` of Node.js is always false on Windows, although the mode says it.
  const type = fstatSync(descriptor).mode & 0o170000;
  return type === 0o010000 || type === 0o140000;
}

export const add = clientCommand({
  name: 'add',
  about: 'adds to the number in a key',
  usage: 'add KEY [BY] [--ttl SECONDS]',
  details: `Adds BY, which is 1 if not given and may be negative, and prints the new number. A key that does not exist counts as 0. Any
number of programs can add to one key at the same time, and nothing is lost.

With --ttl a new key is removed after that time, and the count begins again. An existing key keeps the time that it has.

  raftline add /visits
  raftline add /stock -3
  raftline add /limits/ann --ttl 60     requests of ann in this minute`,
  flags: { ttl: { type: 'seconds', about: 'remove a new key after this time', min: 1 } },
  arity: [1, 2],
  async perform(invocation, context) {
    const [key = '', arg = '1'] = invocation.args;
    const by = /^[+-]?\d+$/.test(arg) ? Number(arg) : Number.NaN;
    if (!Number.isSafeInteger(by))
      throw new UsageError(`add: BY must be an integer within ±(2^53-1), not ${quoteIfNeeded(arg)}`);
    const { value } = await sendRequest<Entry>(
      'add',
      { key, by, ttl: invocation.flags.ttl },
      invocation,
      context,
    );
    if (!invocation.flags.json) await print(String(value));
    return 0;
  },
});

export const remove = clientCommand({
  name: 'remove',
  about: 'removes a key, or all that begin with a prefix',
  usage: 'remove KEY [--prefix [--yes]]',
  details: `Exits with 1 when there was nothing to remove.

With --prefix, at a terminal, it says how many keys there are and asks, if there are more than ${MAX_UNCONFIRMED_REMOVALS}. In a script it
does not ask, but a prefix without a name in it, as "" or "/", needs --yes: it may come from a variable that is not set.

  raftline remove /app/db
  raftline remove /app/ --prefix     everything that begins with /app/`,
  flags: {
    prefix: { type: 'boolean', about: 'remove every key that begins with KEY' },
    yes: { type: 'boolean', about: 'do not ask, however many keys there are' },
  },
  arity: [1, 1],
  async perform(invocation, context) {
    const [key = ''] = invocation.args;
    const { prefix, yes } = invocation.flags;
    if (prefix && !yes && !(await confirmPrefixRemoval(key, context)))
      return reportNoResult(invocation, 'remove: nothing was removed');
    const reply = await sendRequest<RemoveReply>(
      'remove',
      prefix ? { prefix: key } : { key },
      invocation,
      context,
    );
    if (reply.removed === 0) {
      const { client } = context;
      const notFoundMessage = prefix
        ? `no key begins with ${quoteIfNeeded(key)}`
        : `there is no such key${await similarKeysHint(key, invocation, client)}`;
      return reportNoResult(
        invocation,
        `remove ${quoteIfNeeded(key)} at ${client.address}: ${notFoundMessage}`,
      );
    }
    await printConfirmation(
      invocation,
      prefix ? `${formatCount(reply.removed, 'key')} removed` : `${quoteIfNeeded(key)} is removed`,
    );
    return 0;
  },
});

/**
 * Whether to remove all keys with a prefix. At a terminal the user is asked. A script needs `--yes` if the prefix has
 * no name.
 */
async function confirmPrefixRemoval(
  prefix: string,
  { client, signal, isPrompt }: CommandContext,
): Promise<boolean> {
  const isNamed = containsName(prefix);
  const isAtTerminal = process.stdin.isTTY === true && process.stderr.isTTY === true;
  if (isNamed && !isAtTerminal) return true;
  let keys = 0;
  for await (const _ of client.list(prefix, { limit: LIMITS.list, ...(signal && { signal }) })) keys += 1;
  if (keys === 0 || (isNamed && keys <= MAX_UNCONFIRMED_REMOVALS)) return true;
  const message = `${formatCount(keys, 'key')} ${keys === 1 ? 'begins' : 'begin'} with ${quoteIfNeeded(prefix)}`;
  if (isAtTerminal && !isPrompt)
    return promptYesNo(`${message}. Remove ${keys === 1 ? 'it' : 'them all'}? [y/N] `);
  const warning = isNamed ? '' : ', which has no name in it: is a variable not set?';
  throw new UsageError(`remove: ${message}${warning} Nothing was removed; add --yes to remove them`);
}

/** Asks the user at the terminal. No answer counts as no. */
async function promptYesNo(question: string): Promise<boolean> {
  const { createInterface } = await import('node:readline'); // loaded only here, since it would slow down every command
  const lines = createInterface({ input: process.stdin, output: process.stderr });
  const answer = await new Promise<string>(resolve => {
    lines.once('close', () => resolve(''));
    lines.question(question, resolve);
  });
  lines.close();
  return /^y(es)?$/i.test(answer.trim());
}

export const list = clientCommand({
  name: 'list',
  about: 'lists keys in order',
  usage: 'list [PREFIX] [--depth N] [--values] [--stale]',
  details: `Prints one key on each line; with --values also a tab and the value. A key or value that is empty, has control characters such
as a newline, begins or ends with a space, or begins with a quote, is printed as a JSON string. So text that begins with a quote
is always JSON, and all other text is unchanged. With --depth, deeper keys are shown as their directory, which ends in /. With
--json there is one line for each page.

  raftline list
  raftline list /app/ --values
  raftline list / --depth 1          the top of the tree`,
  flags: {
    depth: { type: 'integer', value: 'N', about: 'show only N levels below the prefix', min: 1 },
    values: { type: 'boolean', about: 'show values too' },
    stale: STALE_FLAG,
  },
  arity: [0, 1],
  async perform(invocation, context) {
    const [prefix = ''] = invocation.args;
    const { depth, values, stale, json } = invocation.flags;
    let after: string | undefined;
    let isEmpty = true;
    do {
      const page = await sendRequest<PageReply>(
        'list',
        { prefix, depth, values, after, read: readMode(stale) },
        invocation,
        context,
      );
      if (!json) await printPage(page);
      isEmpty &&= (page.entries ?? page.keys ?? []).length === 0;
      after = page.next ?? undefined;
    } while (after !== undefined && !context.signal?.aborted);
    const alternative = toggleLeadingSlash(prefix);
    if (
      isEmpty &&
      containsName(prefix) &&
      !stale &&
      !invocation.flags.quiet &&
      (await hasKeys(alternative, context.client))
    )
      printError(
        `list ${quoteIfNeeded(prefix)}: no key begins with it, but some begin with ${quoteIfNeeded(alternative)}`,
      );
    return 0;
  },
});

/** Whether a key begins with a prefix. False if the user may not know. */
async function hasKeys(prefix: string, client: Client): Promise<boolean> {
  try {
    for await (const _ of client.list(prefix, { depth: 1, limit: 1 })) return true;
  } catch (error) {
    if (!(error instanceof RaftlineError)) throw error;
  }
  return false;
}

async function printPage({ entries, keys = [] }: PageReply): Promise<void> {
  const formatKey = (key: string) =>
    key.endsWith('/') ? colourise('directory', quoteIfNeeded(key)) : quoteIfNeeded(key);
  if (entries === undefined) {
    if (keys.length > 0) await print(keys.map(formatKey).join('\n'));
    return;
  }
  const rows = entries.map(({ key, value }) =>
    value === null ? [quoteIfNeeded(key)] : [quoteIfNeeded(key), quoteIfNeeded(value)],
  );
  await printTable(['KEY', 'VALUE'], rows);
}

export const txn = clientCommand({
  name: 'txn',
  about: 'does several operations at once, or none',
  usage: 'txn [JSON]',
  details: `Takes a transaction as an argument, or reads it from standard input. If all conditions of "if" hold, the operations of "then" are
carried out in one revision, and otherwise those of "else". Prints the result of each operation on a line, as JSON. Exits with 1
if a condition did not hold.

  raftline txn <<'END'
  { "if": {"key":"/stock","value":"1"},
    "then": [{"op":"set","key":"/stock","value":"0"}, {"op":"set","key":"/orders/17","value":"me"}],
    "else": [{"op":"get","key":"/stock"}] }
  END`,
  flags: {},
  arity: [0, 1],
  async perform(invocation, context) {
    const [jsonArg] = invocation.args;
    const arg = jsonArg === '-' ? undefined : jsonArg;
    if (arg === undefined && context.isPrompt) {
      throw new UsageError(`txn: give the transaction after the verb, in quotes: txn '{"then":[…]}'`);
    }
    const fields = parseTxn(arg ?? decodeTextFile(await readStdin('txn', LIMITS.line), 'standard input'));
    const reply = await sendRequest<TxnReply>('txn', fields, invocation, context);
    if (!invocation.flags.json) {
      for (const result of reply.results) await print(JSON.stringify(result));
      if (!reply.succeeded)
        printError(
          `txn at ${context.client.address}: the conditions do not hold${describeElseBranch(fields)}`,
        );
    }
    return reply.succeeded ? 0 : 1;
  },
});

function describeElseBranch(fields: Readonly<Record<string, unknown>>): string {
  return fields.else === undefined ? ', and nothing was done' : '; "else" was done';
}

function parseTxn(text: string): Readonly<Record<string, unknown>> {
  let input: unknown;
  try {
    input = JSON.parse(text);
  } catch {
    throw new UsageError(`txn: this is not JSON${describeJsonFault(text)}${strippedQuotesHint(text)}`);
  }
  if (typeof input !== 'object' || input === null || Array.isArray(input)) {
    throw new UsageError('txn: a transaction is an object with "then", and perhaps "if" and "else"');
  }
  const { op = 'txn', ...fields } = input as Record<string, unknown>;
  if (op !== 'txn')
    throw new UsageError(
      `txn: this is another operation, ${JSON.stringify(op)}: write it as {"then":[{"op":…}]}`,
    );
  return fields;
}

/** The whole standard input. `limit`: the most bytes that it may have. */
async function readStdin(commandName: string, limit: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of process.stdin) {
    chunks.push(chunk);
    size += chunk.length;
    if (size > limit) {
      const subject = commandName === 'set' ? 'a value' : 'a request';
      throw new UsageError(
        `${commandName}: standard input is longer than ${subject} may be (${limit} bytes)`,
      );
    }
  }
  return Buffer.concat(chunks);
}

/** The lease in the flags, if there is one. */
function parseLeaseFlag({ flags: { lease } }: Invocation): LeaseId | undefined {
  if (lease === undefined) return undefined;
  const id = parseLeaseId(String(lease).replace(/^\+?0*(?=\d)/, ''));
  if (id !== undefined) return id;
  throw new UsageError(
    `set: --lease must be an integer from 1, not ${JSON.stringify(escapeInvisible(String(lease)))}`,
  );
}
