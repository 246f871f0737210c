/* Calls of the native gRPC API over plain HTTP/2, for comparing two versions header by header. */
import { hash } from 'node:crypto';
import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import { deflateSync, gzipSync } from 'node:zlib';
import { framed, openCall, stringFields } from '../../../shared/small-heap-node.ts';

export const GET = '/raftline.v1.Kv/Get';
export const SET = '/raftline.v1.Kv/Set';
export const CHECK = '/grpc.health.v1.Health/Check';
export const HEALTH_WATCH = '/grpc.health.v1.Health/Watch';
export const REFLECTION = '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo';
export const LIST_SERVICES = framed(Buffer.from('\x3a\x01*'));
export const GZIP = { 'grpc-encoding': 'gzip' };
const TOO_MANY_BYTES = 20_000_000;

export const request = (...fields: string[]): Buffer => framed(stringFields(...fields));
export const flagged = (payload: Buffer, flag = 1): Buffer => framed(payload).fill(flag, 0, 1);
/** Sets a key if its mod revision is 99. */
const conflict = (key: string) =>
  framed(Buffer.concat([stringFields(key, ''), Buffer.of(0x1a, 2, 0x10, 99)]));

/** In the order in which they are made, on a new node of stage 0. */
const calls = (): Record<string, readonly [path: string, body: Buffer, headers?: object]> => ({
  'a write': [SET, request('/k', 'é')],
  'a read': [GET, request('/k')],
  'a missing key': [GET, request('/none')],
  'a write beyond the window': [SET, request('/large', 'v'.repeat(200_000))],
  'a read beyond the window': [GET, request('/large')],
  'a conflict': [SET, conflict('/ü 100%')],
  'a long error': [SET, conflict('k'.repeat(1_024))],
  'an empty message': [GET, request()],
  'an invalid message': [GET, framed(Buffer.of(0x0a, 5))],
  'no message': [GET, Buffer.alloc(0)],
  'half a message': [GET, request('/k').subarray(0, 7)],
  'two messages': [SET, Buffer.concat([request('/k', '1'), request('/k', '2')])],
  'a message and a half': [GET, Buffer.concat([request('/k'), Buffer.of(0)])],
  'a request beyond the line limit': [GET, request('k'.repeat(1_048_576))],
  'a message beyond the limit': [SET, Buffer.of(0, 2, 0, 0, 0)],
  gzip: [GET, flagged(gzipSync(stringFields('/k'))), GZIP],
  deflate: [GET, flagged(deflateSync(stringFields('/k'))), { 'grpc-encoding': 'deflate' }],
  'invalid gzip': [GET, flagged(Buffer.of(1)), GZIP],
  'gzip beyond the limit': [SET, flagged(gzipSync(Buffer.alloc(TOO_MANY_BYTES), { level: 1 })), GZIP],
  'an unknown algorithm': [GET, flagged(Buffer.of(1)), { 'grpc-encoding': 'snappy' }],
  'an algorithm without the flag': [GET, request('/k'), { 'grpc-encoding': 'snappy' }],
  'the flag without an algorithm': [GET, flagged(stringFields('/k'))],
  'an unknown flag': [GET, flagged(stringFields('/k'), 2), GZIP],
  metadata: [GET, request('/k'), { origin: 'null', 'id-bin': 'AQ', authorization: 'Basic eDp5' }],
  'a distant deadline': [GET, request('/k'), { 'grpc-timeout': '1H' }],
  'an unknown method': ['/raftline.v1.Kv/None', request()],
  'the peer service': ['/raftline.v1.Raft/Converse', request()],
  'another content type': [GET, request('/k'), { 'content-type': 'text/plain' }],
  'a stream that fails': ['/raftline.v1.Kv/Watch', request('/k')],
  'a health check': [CHECK, request('raftline.v1.Kv')],
  'the health of an unknown service': [CHECK, request('none ')],
  'an invalid health check': [CHECK, framed(Buffer.of(0x0f))],
  'a long health check': [CHECK, request('x'.repeat(1_024))],
  'the health of all services': ['/grpc.health.v1.Health/List', request()],
  reflection: [REFLECTION, Buffer.concat([LIST_SERVICES, LIST_SERVICES])],
  'the older reflection': [REFLECTION.replace('v1', 'v1alpha'), LIST_SERVICES],
  'reflection without a request': [REFLECTION, Buffer.alloc(0)],
});

const abbreviate = (text: string): string =>
  text.length <= 200 ? text : `${text.length} characters, MD5 ${hash('md5', text)}`;

/** The headers except `date`, the body and the trailers, one on each line. */
export async function answerTo(call: ClientHttp2Stream): Promise<string[]> {
  const linesOf = ({ date, ...fields }: Record<string, unknown>): string[] =>
    Object.entries(fields)
      .map(
        ([name, value]) =>
          `${name}: ${abbreviate(name === 'grpc-message' ? decodeURI(`${value}`) : `${value}`)}`,
      )
      .sort();
  const lines: string[] = [];
  const trailers: string[] = [];
  const chunks: Buffer[] = [];
  call.on('response', fields => lines.push(...linesOf(fields)));
  call.on('trailers', fields => trailers.push(...linesOf(fields)));
  await new Promise(resolve => call.on('data', (chunk: Buffer) => chunks.push(chunk)).once('close', resolve));
  if (chunks.length > 0) lines.push(`(body) ${abbreviate(Buffer.concat(chunks).toString('hex'))}`);
  return [...lines, ...trailers];
}

export async function recordAnswers(session: ClientHttp2Session): Promise<string> {
  const paragraphs: string[] = [];
  for (const [title, [path, body, headers]] of Object.entries(calls())) {
    const lines = await answerTo(openCall(session, path, headers).end(body));
    paragraphs.push(`# ${title}\n${lines.map(line => line.trimEnd()).join('\n')}\n`);
  }
  return paragraphs.join('\n');
}
