import type { Client } from '../../client/client.ts';
import { textLines } from '../../src/files/text-stream.ts';
import { VERSION } from '../../src/wire/version.ts';
import { loadClientCommands } from '../commands/client-commands.ts';
import { type ClientCommand, clientFor, closeClient, sendRequest } from '../program/command-context.ts';
import { CONNECTION_FLAGS, defineCommand, resolveAlias, subcommandsIn } from '../program/command-spec.ts';
import { reportError } from '../program/error-report.ts';
import { exitOnOutputError, print } from '../program/output.ts';
import { quoteWord } from '../program/split-words.ts';
import { History, hasSecret } from './history.ts';
import { PROMPT_BUILTINS, Prompt } from './prompt.ts';
import { type Completion, Terminal } from './terminal.ts';

const RAW_LINE_TIMEOUT_MS = 5_000;

export const repl = defineCommand({
  name: 'repl',
  about: 'opens an interactive prompt',
  usage: 'repl',
  details: `The prompt accepts the client commands and raw protocol requests. With piped input, repl runs each
line, and exits with the status of the last one.

A line may have its own --address or --timeout. It may also have its own --user, if RAFTLINE_PASSWORD or
RAFTLINE_PASSWORD_FILE has that user's password.`,
  examples: ["printf 'set /a 1\\nget /a\\n' | raftline repl"],
  flags: CONNECTION_FLAGS,
  arity: [0, 0],
  async run(invocation) {
    exitOnOutputError();
    const client = clientFor(invocation);
    const { address, user, timeout = RAW_LINE_TIMEOUT_MS } = invocation.flags;
    const commands = await loadClientCommands();
    const prompt = new Prompt(client, commands, { address, user, timeout });
    try {
      if (process.stdin.isTTY) await runInteractive(prompt, commands);
      else await runPiped(prompt);
      return prompt.status;
    } finally {
      prompt.close();
      await closeClient(client, 'repl');
    }
  },
});

async function runPiped(prompt: Prompt): Promise<void> {
  for await (const line of textLines(process.stdin, 'standard input')) {
    if (!(await prompt.run(line, { isTyped: false }))) break;
  }
}

/**
 * Reads lines at a terminal until the user leaves, with editing, history and completion. Ctrl-C cancels only the
 * current line.
 */
async function runInteractive(prompt: Prompt, commands: readonly ClientCommand[]): Promise<void> {
  const history = new History(line => hasSecret(prompt.client, commands, line));
  await printBanner(prompt);
  const terminal = new Terminal(
    {
      get prompt() {
        return `${prompt.client.address}> `;
      },
      hint: 'use quit or Ctrl-D to exit',
      complete: line => complete(prompt.client, commands, line),
      run(line) {
        // Earlier lines have run by now, and may have set a policy.
        history.add(line);
        return prompt.run(line, { isTyped: true });
      },
      interrupt() {
        prompt.interrupt();
        return true;
      },
    },
    history.load(),
  );
  await terminal.run();
  prompt.interrupt();
  await history.flush();
}

async function printBanner({ client }: Prompt): Promise<void> {
  await print(`raftline ${VERSION}: help lists the commands, Tab completes, Ctrl-D exits.`);
  try {
    const { node, stage, role } = await client.hello();
    // Some of the small servers report no role.
    await print(`${node ?? client.address} answers (stage ${stage}${role ? `, ${role}` : ''}).`);
  } catch (error) {
    reportError(error, 'repl');
  }
}

const COMPLETION_TIMEOUT_MS = 500;
const MAX_COMPLETED_KEYS = 100;
/** Commands whose first argument is a key. */
const KEY_COMMANDS = new Set(['get', 'set', 'add', 'remove', 'list', 'watch', 'history']);

/** The possible completions of a line, and the part of the line that they replace. Never fails. */
export async function complete(
  client: Client,
  commands: readonly ClientCommand[],
  line: string,
): Promise<Completion> {
  const words = line.trimStart().split(/\s+/);
  const last = words.at(-1) ?? '';
  const [name = ''] = words;
  const names = commands.map(command => command.name);
  if (words.length === 1) return [startingWith(last, [...names, ...PROMPT_BUILTINS]), last];
  if (name === 'help' && words.length === 2) return [startingWith(last, names), last];
  const command = commands.find(candidate => candidate.name === resolveAlias(name));
  if (command === undefined) return [[], last];
  if (last.startsWith('--')) {
    const flags = Object.keys(command.flags).map(flag => `--${flag}`);
    return [startingWith(last, flags), last];
  }
  if (words.length === 2 && name === 'lease') return [startingWith(last, subcommandsIn(command.usage)), last];
  if (words.length === 2 && KEY_COMMANDS.has(command.name)) return [await completeKeys(client, last), last];
  return [[], last];
}

/** The words that start with `prefix`, each with a trailing space for the next word. */
function startingWith(prefix: string, words: readonly string[]): string[] {
  return words.filter(word => word.startsWith(prefix)).map(word => `${word} `);
}

/** Completes the next level of keys. A directory gets no trailing space, so that completion can continue. */
async function completeKeys(client: Client, prefix: string): Promise<string[]> {
  try {
    const fields = { prefix, depth: 1, limit: MAX_COMPLETED_KEYS };
    const page = await sendRequest({ client }, 'list', fields, COMPLETION_TIMEOUT_MS);
    const candidates = (page.keys ?? []) as readonly string[];
    const plain = candidates.filter(key => quoteWord(key) === key);
    return plain.map(key => (key.endsWith('/') ? key : `${key} `));
  } catch {
    return [];
  }
}
