import type { Socket } from 'node:net';
import split2 from 'split2';
import type { Client } from '../../client/client.ts';
import { parseTargets } from '../../client/connection/addresses.ts';
import { resolveLogin } from '../../client/connection/login.ts';
import { currentPlatform } from '../../client/connection/platform.ts';
import { openSocket } from '../../client/connection/tls.ts';
import { describeCloseReason, isTruncatedLine, localError, socketErrorReason } from '../../client/errors.ts';
import type { Address } from '../../src/wire/address.ts';
import { parseJson } from '../../src/wire/json.ts';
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
        if (request !== undefined)
          await this.#rawConnection.send(JSON.stringify(request), this.#timeout, signal);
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

/** The fields of a line; undefined if it is not JSON. */
function parseLine(line: string): { op?: unknown; ok?: unknown; error?: { code?: unknown } } | undefined {
  return parseJson(line) ?? undefined;
}

interface PendingReply {
  readonly resolve: (line: string) => void;
  readonly reject: (error: Error) => void;
}

/** A connection that sends lines exactly as they were typed, like `nc`, one at a time. */
export class RawLineConnection {
  readonly #address: string;
  readonly #socket: Socket;
  #pending: PendingReply | undefined;
  #closeReason: string | undefined;
  isClosed = false;

  /** `onPush` receives each line that is not a reply, such as a watch event. */
  constructor(address: string, onPush: (line: string) => void) {
    this.#address = address;
    const { addresses, tls } = parseTargets(address);
    this.#socket = openSocket(addresses[0] as Address, tls, () => {});
    const lines = split2('\n');
    lines.on('data', (line: string) => {
      const fields = parseLine(line);
      if (fields === undefined && isTruncatedLine(line, this.#socket)) return;
      const pending = this.#pending;
      const isPush = fields !== undefined && fields.ok === undefined;
      if (pending === undefined || isPush) onPush(line);
      else {
        this.#pending = undefined;
        pending.resolve(line);
      }
    });
    lines.on('close', () => {
      this.isClosed = true;
      this.#rejectPending('LEADER_LOST', `${this.#closeReason ?? 'closed the connection'} before replying`);
    });
    this.#socket.on('error', error => {
      this.#closeReason = describeCloseReason(socketErrorReason(error));
    });
    this.#socket.on('close', () => lines.end());
    this.#socket.pipe(lines);
  }

  /** Resolves with the unchanged reply line. */
  async send(line: string, timeout: number, signal: AbortSignal | undefined): Promise<string> {
    const onAbort = () => this.#failAndClose('TIMEOUT', 'was interrupted');
    const timer = currentPlatform().clock.after(timeout, () =>
      this.#failAndClose('TIMEOUT', `did not respond within ${timeout} ms`),
    );
    signal?.addEventListener('abort', onAbort);
    try {
      return await new Promise((resolve, reject) => {
        this.#pending = { resolve, reject };
        this.#socket.write(`${line}\n`);
      });
    } finally {
      timer.stop();
      signal?.removeEventListener('abort', onAbort);
    }
  }

  close(): void {
    this.#socket.destroy();
  }

  /** Closes the connection after an error. Otherwise a late reply would be taken for the reply to the next line. */
  #failAndClose(code: 'TIMEOUT', reason: string): void {
    this.#rejectPending(code, reason);
    this.isClosed = true;
    this.close();
  }

  #rejectPending(code: 'TIMEOUT' | 'LEADER_LOST', reason: string): void {
    const advice = 'if it was a write, it may or may not have been applied';
    this.#pending?.reject(localError(code, `${this.#address} ${reason}; ${advice}`, { op: 'raw' }));
    this.#pending = undefined;
  }
}
