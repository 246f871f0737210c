/* Stand-ins around a transport of the etcd port: an exchange that records its response, and methods that a test drives. */
import { buildEndpoints } from '../../../../server/api/etcd/endpoints.ts';
import { Exchange } from '../../../../server/net/exchange.ts';
import { type Any, gate } from './scripted-node.ts';

export class RecordingExchange extends Exchange {
  readonly statuses: number[] = [];
  readonly chunks: Buffer[] = [];
  headers: Any;
  state = 'open';

  writeHead(status: number, headers: object): void {
    this.statuses.push(status);
    this.headers = headers;
  }

  write(chunk: Buffer): void {
    this.chunks.push(chunk);
  }

  endBody(): void {
    this.state = 'ended';
  }

  reset(): void {
    this.state = 'reset';
  }

  scheduleSweep(): void {}

  get text(): string {
    return Buffer.concat(this.chunks).toString();
  }

  get summary(): string {
    return `${this.statuses} ${this.state} ${this.text}`;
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
  /** What the handling of a stream's message waits for. */
  handled: Promise<void> | undefined;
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
        call.onMessage((request: Any) => {
          this.requests.push(request);
          return this.handled;
        });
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
