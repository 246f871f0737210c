/* Sends the requests of a workload over a new connection, which stays open, since watches end with their connection. */
import type { ClientHttp2Stream } from 'node:http2';
import { join } from 'node:path';
import { loadSync, type MethodDefinition, type ServiceDefinition } from '@grpc/proto-loader';
import type { EtcdMethodName } from '../../../../server/api/etcd/server.ts';
import { PACKAGE } from '../../../../src/wire/version.ts';
import { framed, openCall } from '../../../shared/small-heap-node.ts';
import { type ProbedNode, TIMEOUT_MS } from './probed-node.ts';
import { Silence } from './silence.ts';

/** `ok`, or the message of an error. */
export type Result = string;

export function isRefusal(result: Result): boolean {
  return /memory|database space exceeded/.test(result);
}

/** A node applies backpressure to calls for which it has no memory, instead of rejecting them. */
const KEPT_WAITING = 'the node lets further calls wait for memory';
const MAX_CONCURRENT_CALLS = 64;

export const SERVICES = loadSync(['rpc.proto', 'lock.proto', 'election.proto', 'health.proto'], {
  includeDirs: [join(PACKAGE.directory, 'proto', 'etcd')],
});

/** Sends all requests at once, and leaves their pace to the node's flow control. */
export async function sendLines(node: ProbedNode, requests: readonly object[]): Promise<Result[]> {
  if (requests.length === 0) return [];
  const client = await node.connectLines();
  client.send(...requests.map(request => ({ ...request, timeout: TIMEOUT_MS })));
  const results: Result[] = [];
  while (results.length < requests.length) {
    const line = await client.nextLine(TIMEOUT_MS);
    if (line === undefined) break;
    // Any other line is a notification. Only errors are parsed, since that is faster.
    if (line.startsWith('{"ok":true')) results.push('ok');
    else if (line.startsWith('{"ok":false')) results.push(JSON.parse(line).error.message);
  }
  return results;
}

export async function sendCalls(
  node: ProbedNode,
  name: EtcdMethodName,
  requests: readonly object[],
  minSilenceMs?: number,
): Promise<Result[]> {
  const [service = '', methodName = ''] = name.split('/');
  const method = (SERVICES[service] as ServiceDefinition)[methodName] as MethodDefinition<object, object>;
  const session = node.connectEtcd();
  const messages = requests.map(request => framed(method.requestSerialize(request)));
  if (method.requestStream) {
    const call = openCall(session, method.path);
    call.write(Buffer.concat(messages));
    return readStream(node, call, method, messages.length, minSilenceMs);
  }
  const results: Result[] = [];
  const sendNext = async (): Promise<void> => {
    for (let message = messages.shift(); message !== undefined; message = messages.shift()) {
      const call = openCall(session, method.path).end(message);
      results.push(
        ...(method.responseStream
          ? await readStream(node, call, method, 1, minSilenceMs)
          : [await statusOf(call)]),
      );
      if (results.at(-1) === KEPT_WAITING) return;
    }
  };
  await Promise.all(Array.from({ length: MAX_CONCURRENT_CALLS }, sendNext));
  return results;
}

function statusOf(call: ClientHttp2Stream): Promise<Result> {
  let result = 'the call was reset';
  const onHeaders = ({ 'grpc-status': status, 'grpc-message': message }: Record<string, unknown>) => {
    if (status !== undefined) result = status === '0' ? 'ok' : decodeURIComponent(String(message));
  };
  call.on('error', error => {
    result = error.message;
  });
  call.on('response', onHeaders).on('trailers', onHeaders).resume();
  return new Promise(resolve => call.on('close', () => resolve(result)));
}

/** Resolves when `count` replies have arrived, or no more will. The stream stays open, and is read on. */
function readStream(
  node: ProbedNode,
  call: ClientHttp2Stream,
  method: MethodDefinition<object, object>,
  count: number,
  minSilenceMs: number | undefined,
): Promise<Result[]> {
  const results: Result[] = [];
  let input = Buffer.alloc(0);
  return new Promise(resolve => {
    const finish = (...last: Result[]) => {
      silence.close();
      call.off('data', onData);
      resolve([...results, ...last]);
    };
    const silence = new Silence(node.address, () => finish(KEPT_WAITING), minSilenceMs);
    const onData = (chunk: Buffer) => {
      silence.interrupt();
      input = Buffer.concat([input, chunk]);
      while (input.length >= 5 && input.length >= 5 + input.readUInt32BE(1)) {
        const end = 5 + input.readUInt32BE(1);
        const reply: { cancelReason?: string } = method.responseDeserialize(input.subarray(5, end));
        results.push(reply.cancelReason || 'ok');
        input = input.subarray(end);
      }
      if (results.length >= count) finish();
    };
    call.on('data', onData);
    void statusOf(call).then(finish);
  });
}
