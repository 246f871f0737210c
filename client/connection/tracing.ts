/* Publishes requests on a tracing channel. Replies and errors can quote values, so subscribers get neither. */
import { tracingChannel } from 'node:diagnostics_channel';
import type { ErrorCode } from '../../src/wire/errors.ts';
import { ClientError } from '../errors.ts';
import type { Fields } from './call.ts';
import type { Stream, StreamListener } from './link.ts';

/** The message of the tracing channel `raftline:request`. All events of one request get the same object. */
export interface RequestTrace {
  /** The operation of the protocol, such as `get` or `txn`. */
  readonly op: string;
  /** The key or the prefix, including any namespace. Undefined if the request has neither, like a `txn`. */
  readonly key: string | undefined;
  /** The node, as `host:port`. At the end, it is the node that replied, or the one that was tried last. */
  readonly address: string;
  /** Set when the request has ended, after all its retries. */
  readonly outcome?: 'ok' | 'aborted' | ErrorCode;
  /** Set unless the outcome is `ok`. Its message has only the operation and the outcome. */
  readonly error?: Error;
}

type Outcome = NonNullable<RequestTrace['outcome']>;
/** Only the first call counts. */
type EndTrace = (outcome: Outcome, address?: string) => void;

const channel = tracingChannel<RequestTrace>('raftline:request');

/** Undefined without a subscriber. Every event is published in the context of this call, wherever the trace ends. */
export function startTrace(
  op: string,
  fields: Fields,
  node: { readonly address: string },
): EndTrace | undefined {
  if (!channel.hasSubscribers) return undefined;
  const key = fields.key ?? fields.prefix;
  const message: RequestTrace = { op, key: typeof key === 'string' ? key : undefined, address: node.address };
  let end: EndTrace | undefined;
  const untilEnd = () =>
    new Promise<void>((resolve, reject) => {
      end = (outcome, address = node.address) => {
        if (message.outcome !== undefined) return;
        Object.assign(message, { outcome, address });
        if (outcome === 'ok') resolve();
        else reject(new Error(`${op}: ${outcome}`));
      };
    });
  channel.tracePromise(untilEnd, message).catch(() => {});
  return end;
}

export function endWithError(end: EndTrace | undefined, error: unknown): void {
  if (!(error instanceof ClientError)) end?.('BAD_REQUEST');
  else end?.(error.name === 'AbortError' ? 'aborted' : error.code, error.address);
}

/** The trace of a stream ends with the node's reply, since a watch may last as long as the process. */
export function traceOpening(
  end: EndTrace,
  listener: StreamListener,
  open: (listener: StreamListener) => Stream,
): Stream {
  try {
    const stream = open({
      onOpen: reply => {
        end('ok');
        listener.onOpen(reply);
      },
      onPush: (push, size) => listener.onPush(push, size),
      onEnd: error => {
        endWithError(end, error);
        listener.onEnd(error);
      },
    });
    return {
      close: () => {
        end('aborted');
        stream.close();
      },
      requestProgress: onUnavailable => stream.requestProgress(onUnavailable),
    };
  } catch (error) {
    endWithError(end, error);
    throw error;
  }
}
