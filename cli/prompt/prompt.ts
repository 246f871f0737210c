import type { Client } from '../../client/client.ts';
import { resolveLogin } from '../../client/connection/login.ts';
import type { SentRequest } from '../../src/wire/request-fields.ts';
import { PART_OF_REQUEST, UnfinishedRequest } from '../../src/wire/unfinished-request.ts';
import { parseInvocation, unknownCommandMessage } from '../program/arguments.ts';
import type { ClientCommand } from '../program/command-context.ts';
import { CLIENT_FLAGS, resolveAlias, UsageError } from '../program/command-spec.ts';
import { errorPrefixOf, reportError } from '../program/error-report.ts';
import { exitStatus } from '../program/exit-status.ts';
import { commandHelp, promptHelp } from '../program/help.ts';
import { print, printError } from '../program/output.ts';
import { splitWords } from '../program/split-words.ts';
import { protectJson } from '../program/unquoted-json.ts';
import { checkTlsFlags, runAsUser } from './line-options.ts';
import { parseLine, RawLineConnection } from './raw-line-connection.ts';

export const PROMPT_BUILTINS = ['help', 'quit', 'exit'] as const;

interface PromptOptions {
  /** The client's addresses, as `--address` takes them, for commands that open connections of their own. */
  readonly address: string | undefined;
  /** The prompt's own `--user`, which outranks a user in those addresses. */
  readonly user?: string | undefined;
  /** Applies to raw protocol requests, in milliseconds. */
  readonly timeout: number;
}

/** Executes the lines of the prompt one at a time, from a terminal or a pipe. */
export class Prompt {
  readonly client: Client;
  readonly #commands: readonly ClientCommand[];
  /** For a line without an `--address` of its own. */
  readonly #defaultFlags: { readonly address?: string; readonly user?: string };
  readonly #timeout: number;
  readonly #unfinished = new UnfinishedRequest();
  #rawConnection: RawLineConnection | undefined;
  #currentLineController: AbortController | undefined;
  /** The exit status of the last line. */
  status = 0;

  constructor(client: Client, commands: readonly ClientCommand[], { address, user, timeout }: PromptOptions) {
    this.client = client;
    this.#commands = commands;
    this.#defaultFlags = { ...(address !== undefined && { address }), ...(user && { user }) };
    this.#timeout = timeout;
  }

  interrupt(): void {
    this.#currentLineController?.abort();
  }

  /** Executes one line. Resolves with false if it ends the prompt. Without `source`, its JSON is already protected. */
  async run(input: string, source?: { readonly isTyped: boolean }): Promise<boolean> {
    if (/^\s*(#|$)/.test(input)) return true;
    if (!this.#unfinished.admit(input)) {
      this.status = reportError(new UsageError(PART_OF_REQUEST.message), 'the line');
      return true;
    }
    const { line, warning } = source ? protectJson(input, source) : { line: input };
    if (warning !== undefined) printError(warning);
    const text = line.trim();
    const isRaw = text.startsWith('{');
    if (text === 'quit' || text === 'exit') return false;
    this.#currentLineController = new AbortController();
    const { signal } = this.#currentLineController;
    try {
      this.status = isRaw ? await this.#sendRawLine(line, signal) : await this.#runCommand(text, signal);
      // A valid command may end in a comma or a bracket, as `set /separator ,` does. Valid JSON cannot.
      if (isRaw || this.status === exitStatus('BAD_REQUEST')) this.#unfinished.noteMalformed(input);
    } finally {
      this.#currentLineController = undefined;
    }
    return true;
  }

  async #runCommand(text: string, signal: AbortSignal): Promise<number> {
    let errorPrefix = 'the prompt';
    try {
      const [name = '', ...args] = splitWords(text);
      if (name === 'help') return await this.#printHelp(args);
      const command = this.#commandNamed(name);
      errorPrefix = name;
      if (args.includes('--help')) return await this.#printHelp([name]);
      const parsed = parseInvocation(command, args);
      const { address, timeout, user } = parsed.flags;
      const defaultFlags = address === undefined ? this.#defaultFlags : {};
      const invocation = { ...parsed, flags: { ...defaultFlags, ...parsed.flags } };
      errorPrefix = errorPrefixOf(command, invocation);
      const needsOwnClient = address !== undefined || timeout !== undefined || user !== undefined;
      checkTlsFlags(command.name, parsed);
      if (user && command.flags.user === CLIENT_FLAGS.user && command.contactsNode?.(invocation) !== false)
        return await runAsUser(user, command, invocation, this.client);
      if (needsOwnClient) return await command.run(invocation);
      const isJson = invocation.flags.json === true;
      return await command.perform(invocation, { client: this.client, signal, isPrompt: true, isJson });
    } catch (error) {
      return reportError(error, errorPrefix);
    }
  }

  async #printHelp([name]: readonly string[]): Promise<number> {
    await print(name === undefined ? promptHelp(this.#commands) : commandHelp(this.#commandNamed(name)));
    return 0;
  }

  #commandNamed(name: string): ClientCommand {
    const command = this.#commands.find(candidate => candidate.name === resolveAlias(name));
    if (command !== undefined) return command;
    const names = this.#commands.map(candidate => candidate.name);
    throw new UsageError(unknownCommandMessage(name, [...names, ...PROMPT_BUILTINS]));
  }

  /** Sends a raw protocol request on a separate connection, so that its id cannot collide with the client's. */
  async #sendRawLine(line: string, signal: AbortSignal): Promise<number> {
    try {
      if (this.#rawConnection === undefined || this.#rawConnection.isClosed) {
        await this.client.ping({ signal }); // finds a reachable address
        if (this.client.address.startsWith('grpc'))
          throw new UsageError(
            `${this.client.address} does not accept raw protocol requests: use the commands (help lists them), or an address without grpc://`,
          );
        this.#rawConnection = new RawLineConnection(this.client.address, pushLine => void print(pushLine));
        const login = resolveLogin(undefined, undefined);
        const request: SentRequest<'auth'> | undefined = login && {
          op: 'auth',
          user: login.user,
          password: login.password(),
        };
        if (request !== undefined) await this.#rawConnection.logIn(request, this.#timeout, signal);
      }
      // The node sees only the raw lines, so it could take an indented one for part of a request that has long ended.
      const request = parseLine(line) === undefined ? line : line.trimStart();
      const reply = await this.#rawConnection.send(request, this.#timeout, signal);
      await print(reply);
      // The node closes the connection after `quit`. Close it now, or the next line could be sent on a dead socket.
      if (parseLine(line)?.op === 'quit') this.close();
      const { ok, error } = parseLine(reply) ?? {};
      return ok === true ? 0 : exitStatus(String(error?.code));
    } catch (error) {
      return reportError(error, 'the line');
    }
  }

  close(): void {
    this.#rawConnection?.close();
    this.#rawConnection = undefined;
  }
}
