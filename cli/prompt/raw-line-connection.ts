import type { Socket } from 'node:net';
import split2 from 'split2';
import { parseTargets } from '../../client/connection/addresses.ts';
import { currentPlatform } from '../../client/connection/platform.ts';
import { openSocket } from '../../client/connection/tls.ts';
import {
  describeCloseReason,
  isTruncatedLine,
  localError,
  replyError,
  socketErrorReason,
} from '../../client/errors.ts';
import type { Address } from '../../src/wire/address.ts';
import { parseJson } from '../../src/wire/json.ts';
import type { SentRequest } from '../../src/wire/request-fields.ts';

/** The fields of a line; undefined if it is not JSON. */
export function parseLine(
  line: string,
): { op?: unknown; ok?: unknown; error?: { code?: unknown } } | undefined {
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

  /** Pings first: a node that speaks only TLS says so in its first reply, and must not get the password in clear text. */
  async logIn(request: SentRequest<'auth'>, timeout: number, signal: AbortSignal | undefined): Promise<void> {
    const reply = await this.send('{"op":"ping"}', timeout, signal);
    const { ok, error } = parseLine(reply) ?? {};
    if (ok !== true) {
      this.isClosed = true;
      this.close();
      throw replyError(error, 'auth', this.#address, reply);
    }
    await this.send(JSON.stringify(request), timeout, signal);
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
