import type { Socket } from 'node:net';
import split2 from 'split2';
import { type Address, formatAddress } from '../../../src/wire/address.ts';
import type { Failure } from '../../../src/wire/errors.ts';
import { MAX_TIMER_MS } from '../../../src/wire/limits.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import type { SentRequest } from '../../../src/wire/request-fields.ts';
import type { Targets } from '../../connection/addresses.ts';
import type { Login } from '../../connection/login.ts';
import { currentPlatform } from '../../connection/platform.ts';
import { type ClientTls, openSocket } from '../../connection/tls.ts';
import {
  describeCloseReason,
  grpcFailureReason,
  isTruncatedLine,
  localError,
  protocolMismatchReason,
  replyError,
  socketErrorReason,
} from '../../errors.ts';

const CONNECT_TIMEOUT_MS = 2_000;
/** How often the connection is checked. If nothing has arrived since the last check, the node is pinged. */
const LIVENESS_CHECK_INTERVAL_MS = 2_000;
const MAX_SILENT_CHECKS = 5;
const PING_ID = 'alive';
const PING_LINE = `{"id":"${PING_ID}","op":"ping"}\n`;
/** The maximum line length, which fits a backup chunk even if every character is escaped. */
const MAX_LINE_CHARS = 16_777_216;

/** The last reply, when the backup is complete. */
export type BackupReply = ReplyOf<'backup'>;

/** A chunk, an error, the reply to a ping or a login, or the last reply. */
type BackupMessage = { readonly id?: unknown; readonly chunk?: unknown; readonly error?: Failure } & (
  | BackupReply
  | { readonly ok?: false }
);

/**
 * Gets a backup from one node, over a separate connection. Yields the chunks as they arrive, and reads no faster than the
 * caller takes them. Throws a `ClientError` when the connection ends too early.
 */
export async function* streamBackup(
  address: Address,
  timeout: number,
  { isGrpc = false, login, tls }: Partial<Pick<Targets, 'isGrpc' | 'login' | 'tls'>> = {},
): AsyncGenerator<string, BackupReply, void> {
  if (isGrpc) return yield* streamBackupOverGrpc(address, timeout, login, tls);
  const name = formatAddress(address);
  let timeoutReason = `no connection within ${CONNECT_TIMEOUT_MS} ms`;
  const onOpen = (): void => {
    timeoutReason = 'backup stream timed out';
    socket.setTimeout(Math.min(timeout, MAX_TIMER_MS));
  };
  const socket = openSocket(address, tls, onOpen);
  const errorContext = { op: 'backup', address: name };
  let streamError: Error | undefined;
  socket.setTimeout(CONNECT_TIMEOUT_MS, () => socket.destroy(new Error(timeoutReason)));
  socket.on('error', error => {
    streamError = error;
  });
  const loginRequest: SentRequest<'auth'> | undefined = login && {
    op: 'auth',
    user: login.user,
    password: login.password(),
  };
  const sendRequests = (): void => {
    for (const request of [loginRequest, { op: 'backup', timeout } satisfies SentRequest<'backup'>])
      if (request !== undefined) socket.write(`${JSON.stringify(request)}\n`);
  };
  // A node that speaks only TLS says so in its first reply, and must not get the password in clear text.
  let isHolding = login !== undefined && tls === undefined;
  if (isHolding) socket.write(PING_LINE);
  else sendRequests();
  const lines = socket.pipe(split2('\n', { maxLength: MAX_LINE_CHARS }));
  destroyWhenSilent(socket);
  socket.once('close', () => lines.end());
  lines.on('error', error => {
    streamError = error;
  });
  let hasStarted = false;
  let loginError: Failure | undefined;
  let isLoggingIn = login !== undefined;
  try {
    for await (const line of lines as AsyncIterable<string>) {
      let message: BackupMessage | undefined;
      try {
        message = JSON.parse(line);
      } catch {
        const isCutOff = lines.readableLength === 0 && isTruncatedLine(line, socket);
        if (!isCutOff)
          throw localError(
            'NODE_UNREACHABLE',
            `${name} ${describeCloseReason(protocolMismatchReason(line))}`,
            errorContext,
          );
      }
      hasStarted = true;
      if (message === undefined) break;
      if (message.id === PING_ID) {
        if (isHolding) sendRequests();
        isHolding = false;
        continue;
      }
      if (isLoggingIn && !isHolding) {
        isLoggingIn = false;
        loginError = message.error;
        continue;
      }
      if (message.ok === true) return message;
      // If the login failed, report that as the cause.
      const { error } = message;
      const reason = error?.code === 'UNAUTHENTICATED' ? (loginError ?? error) : error;
      if (reason !== undefined) throw replyError(reason, 'backup', name, line);
      if (typeof message.chunk === 'string') yield message.chunk;
    }
  } finally {
    socket.destroy();
  }
  const reason = streamError?.message ?? 'it closed the connection';
  if (!hasStarted)
    throw localError('NODE_UNREACHABLE', `${name} cannot be reached (${reason})`, errorContext);
  throw localError('LEADER_LOST', `${name} interrupted the backup (${reason}); try again`, errorContext, {
    definite: true,
  });
}

/** Detects a dead connection or a hung node, which would otherwise use up the whole timeout. */
function destroyWhenSilent(socket: Socket): void {
  let silentChecks = 0;
  socket.on('data', () => {
    silentChecks = 0;
  });
  const checkTimer = currentPlatform().clock.every(LIVENESS_CHECK_INTERVAL_MS, () => {
    // Connecting has its own timeout, and a paused socket is silent only because the caller reads slowly.
    if (socket.connecting || socket.isPaused()) return;
    silentChecks += 1;
    if (silentChecks > MAX_SILENT_CHECKS) socket.destroy(new Error('backup stream timed out'));
    else if (silentChecks > 1) socket.write(PING_LINE);
  });
  socket.once('close', () => checkTimer.stop());
}

/** Like `streamBackup`, over gRPC. */
async function* streamBackupOverGrpc(
  address: Address,
  timeout: number,
  login: Login | undefined,
  tls: ClientTls | undefined,
): AsyncGenerator<string, BackupReply, void> {
  const name = formatAddress(address);
  const errorContext = { op: 'backup', address: name };
  const { GrpcCalls } = await import('../../connection/grpc-calls.ts'); // only here, since gRPC takes long to load
  const calls = new GrpcCalls(address, { opened: () => {}, lost: () => {} }, login, tls);
  let hasStarted = false;
  try {
    for await (const message of calls.iterateStream({
      op: 'backup',
      timeout,
    } satisfies SentRequest<'backup'>)) {
      if ('failure' in message) throw replyError(message.failure, 'backup', name, '');
      if (message.hash !== undefined) return { ok: true, ...message } as BackupReply;
      hasStarted = true;
      if (typeof message.chunk === 'string') yield message.chunk;
    }
    throw new Error('it ended the call');
  } catch (error) {
    if (!(error instanceof Error) || error.name === 'ClientError') throw error;
    if (!hasStarted) {
      const message = `${name} cannot be reached: it ${describeCloseReason(grpcFailureReason(error))}`;
      throw localError('NODE_UNREACHABLE', message, errorContext);
    }
    const errorMessage = `${name} interrupted the backup: it ${describeCloseReason(socketErrorReason(error))}; try again`;
    throw localError('LEADER_LOST', errorMessage, errorContext, { definite: true });
  } finally {
    calls.close();
  }
}
