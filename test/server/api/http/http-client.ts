/*
 * The HTTP clients of Node.js over the sockets of the current platform. Unlike `fetch`, they work in a simulation.
 */
import { once } from 'node:events';
import {
  type ClientRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type RequestOptions,
  request,
} from 'node:http';
import { type ClientHttp2Session, connect, type Settings } from 'node:http2';
import type { Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { currentPlatform } from '../../../../client/connection/platform.ts';
import { parseAddress } from '../../../../src/wire/address.ts';

export interface HttpOptions extends RequestOptions {
  /** Makes the request a POST. */
  readonly body?: string | undefined;
}

export interface HttpReply {
  readonly status: number | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly bytes: Buffer;
  readonly text: string;
}

export function dial(address: string): Socket {
  return currentPlatform().network.connect(parseAddress(address.replace('0.0.0.0', '127.0.0.1')));
}

/** Starts a request on a new connection, and leaves its body open. The path is not normalised. */
export function openRequest(address: string, path: string, options: RequestOptions): ClientRequest {
  const target = { ...parseAddress(address), path, createConnection: () => dial(address) };
  return request({ ...target, ...options }).on('error', () => {});
}

/** Resolves once the head of the response has arrived. */
export async function openResponse(
  address: string,
  path: string,
  { body, ...options }: HttpOptions = {},
): Promise<IncomingMessage> {
  const sent = openRequest(address, path, { method: body === undefined ? 'GET' : 'POST', ...options });
  return (await once(sent.end(body), 'response'))[0];
}

export async function sendHttp(address: string, path: string, options?: HttpOptions): Promise<HttpReply> {
  const response = await openResponse(address, path, options);
  const bytes = await buffer(response);
  return { status: response.statusCode, headers: response.headers, bytes, text: bytes.toString() };
}

/** `node:http2` writes from a native immediate, which a simulation cannot see. Its clock waits for this one instead. */
export function holdClockForHttp2(): void {
  setImmediate(() => {});
}

export function connectHttp2(address: string, settings: Settings = {}): ClientHttp2Session {
  const socket = dial(address);
  const session = connect(`http://${address}`, {
    settings,
    maxSessionMemory: 1_000,
    createConnection: () => socket,
  });
  socket.on('connect', holdClockForHttp2).on('data', holdClockForHttp2);
  return session.on('error', () => {});
}
