/* Stand-ins around a transport of the etcd port: a connection that records its accounting, and methods that a test drives. */
import { buildEndpoints } from '../../../../src/api/etcd/endpoints.ts';
import { simulation } from '../../../shared/simulated.ts';
import { type Any, gate } from './scripted-node.ts';

export class RecordingConnection {
  readonly clock = simulation().main.clock;
  readonly identity = {};
  socket: Any = { destroyed: false };
  protocol = 'grpc';
  onEvicted = () => {};
  /** The bytes of requests that are reserved, and the most that may be. */
  requestBytes = 0;
  maxRequestBytes = Number.POSITIVE_INFINITY;
  unreadBytes = 0;
  chargedBytes = 0;
  openCalls = 0;
  checks = 0;
  /** The estimated size of a reply, and the bytes that are reserved for replies. */
  replyEstimate = 0;
  replyBytes = 0;
  readonly account = {
    reserve: (bytes: number) => {
      if (this.requestBytes + bytes > this.maxRequestBytes) return false;
      this.requestBytes += bytes;
      return true;
    },
    release: (bytes: number) => {
      this.requestBytes -= bytes;
    },
    check: () => {
      this.checks += 1;
    },
  };

  beginCall(): void {
    this.openCalls += 1;
  }

  endCall(): void {
    this.openCalls -= 1;
  }

  addUnread(bytes: number): void {
    this.unreadBytes += bytes;
  }

  chargeMessage(bytes: number): void {
    this.chargedBytes += bytes;
  }

  bytesToReserve(): number {
    return this.replyEstimate;
  }

  reserveReply(bytes: number, start: () => void): () => void {
    this.replyBytes += bytes;
    start();
    return () => {
      this.replyBytes -= bytes;
    };
  }

  reserveResponse(response: Any, bytes: number, start: () => void): void {
    response.once('close', this.reserveReply(bytes, start));
  }
}

/** Has the unary method Range, the streaming method Watch, and a LeaseKeepAlive that throws. It is its own dispatcher. */
export class ScriptedMethods {
  /** The latest call, and the token that it carries. */
  call: Any;
  token: string | undefined;
  readonly requests: Any[] = [];
  /** What a call has told its method, besides requests. */
  readonly events: string[] = [];
  readonly reply = gate();
  /** While this is false, calls wait to be authenticated. */
  startsCalls = true;
  start = () => {};
  readonly endpoints = buildEndpoints({
    'etcdserverpb.KV': {
      Range: (request: Any) => {
        this.requests.push(request);
        return this.reply.opened;
      },
    },
    'etcdserverpb.Watch': {
      Watch: (call: Any) => {
        call.onMessage((request: Any) => this.requests.push(request));
        call.onEnd(() => this.events.push('end'));
        call.onDrain(() => this.events.push('drain'));
      },
    },
    'etcdserverpb.Lease': {
      LeaseKeepAlive: () => {
        throw new Error('bug');
      },
    },
  });

  dispatch(call: Any, endpoint: Any, token: string | undefined): void {
    this.call = call;
    this.token = token;
    call.onCancelled(() => this.events.push('cancel'));
    this.start = () => call.run(endpoint);
    if (this.startsCalls) this.start();
  }
}
