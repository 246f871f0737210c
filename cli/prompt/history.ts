import { appendFileSync, mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Client } from '../../client/client.ts';
import { isSecretValue, mayHoldSecrets } from '../../client/tooling/secrets/secret-keys.ts';
import { opsWhere, valueFieldOf } from '../../src/wire/ops.ts';
import { parseInvocation } from '../program/arguments.ts';
import { type ClientCommand, clientFor } from '../program/command-context.ts';
import { resolveAlias } from '../program/command-spec.ts';
import { statePath } from '../program/lab-addresses.ts';
import { readOptionalFile } from '../program/optional-file.ts';
import { splitWords } from '../program/split-words.ts';
import { protectJson } from '../program/unquoted-json.ts';

const MAX_HISTORY_LINES = 1_000;
const POLICY_TIMEOUT_MS = 5_000;
/** The commands whose line can have a value to store. Each is named after its operation. */
const VALUE_COMMANDS = opsWhere((_row, name) => name === 'txn' || valueFieldOf(name) !== undefined);

/**
 * The lines that were typed at the prompt, kept in a file between sessions. If the file cannot be used, there is no
 * history.
 */
export class History {
  readonly #path: string;
  readonly #isSecret: (line: string) => Promise<boolean>;
  #isWritable = true;
  #lastAppend: Promise<void> = Promise.resolve();

  constructor(isSecret: (line: string) => Promise<boolean>, path: string = statePath('history')) {
    this.#isSecret = isSecret;
    this.#path = path;
  }

  /** The latest lines, newest first, as readline expects them. */
  load(): string[] {
    const lines = readOptionalFile(this.#path).split('\n').filter(Boolean);
    return lines.slice(-MAX_HISTORY_LINES).reverse();
  }

  /** Appends a line after the earlier ones, once it is known to have no secret. */
  add(line: string): void {
    if (line.trim() === '') return;
    const verdict = this.#isSecret(line).catch(() => true);
    this.#lastAppend = this.#lastAppend.then(async () => {
      if (!(await verdict)) this.#append(line);
    });
  }

  /** Resolves once all lines are written or left out. */
  flush(): Promise<void> {
    return this.#lastAppend;
  }

  /** The file is owner-only, since lines contain stored values. */
  #append(line: string): void {
    if (!this.#isWritable) return;
    try {
      mkdirSync(dirname(this.#path), { recursive: true, mode: 0o700 });
      appendFileSync(this.#path, `${line}\n`, { mode: 0o600 });
    } catch {
      this.#isWritable = false;
    }
  }
}

/** Whether a line may have a password, or a value that a policy masks or encrypts. Rejects if the policies cannot be read. */
export async function hasSecret(
  client: Client,
  commands: readonly ClientCommand[],
  line: string,
): Promise<boolean> {
  if (/password|AGE-SECRET-KEY-/i.test(line)) return true;
  const [name = ''] = line.trim().split(/\s/, 1);
  const command = commands.find(candidate => candidate.name === resolveAlias(name));
  if (command !== undefined && !VALUE_COMMANDS.has(command.name)) return false;
  const invocation = command?.name === 'set' ? tryToParse(command, line) : undefined;
  // Another user may see other policies, and has not given the password yet.
  if (invocation?.flags.user !== undefined) return true;
  if (invocation?.flags.address === undefined) return writesSecret(client, line, invocation?.args);
  const otherClient = clientFor(invocation);
  return writesSecret(otherClient, line, invocation.args).finally(() => otherClient.close());
}

/** `args` are those of a `set` command. */
async function writesSecret(client: Client, line: string, args: readonly string[] = []): Promise<boolean> {
  const [key, value] = args;
  const options = { timeout: POLICY_TIMEOUT_MS };
  if (key !== undefined && value !== undefined) return isSecretValue(client, key, value, options);
  // In a transaction, a raw request or a mistyped command, any word may be a key.
  const words = line.split(/[\s"'{}[\],]+/).filter(word => word !== '');
  return words.length > 1 && mayHoldSecrets(client, words, options);
}

function tryToParse(command: ClientCommand, line: string): ReturnType<typeof parseInvocation> | undefined {
  try {
    return parseInvocation(command, splitWords(protectJson(line, { isTyped: true }).line).slice(1));
  } catch {
    return undefined;
  }
}
