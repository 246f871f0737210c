import { type ClientHttp2Session, connect } from 'node:http2';
import { type Address, formatAddress } from '../../../src/wire/address.ts';
import { timeLimitMs } from '../../checks/time-limit.ts';
import { type Changes, DelayMeter, ETCD_TIMELINESS, MAX_ETCD_DELAY_MS } from '../../checks/timeliness.ts';
import type { SimHost } from '../../system/host.ts';
import { authenticate } from '../etcd.ts';
import type { Run } from '../run.ts';
import { changeIn, KEY } from './publisher.ts';

const NAME = 'etcd-watcher';
const GRPC_PREFIX_BYTES = 5;

/** A watch as etcd's own client opens it with `WithRequireLeader`. Only gRPC carries that option. */
export class EtcdWatch {
  /** Why the stream has ended, after which etcd's client would move to another node. */
  end: string | undefined;
  readonly #run: Run;
  readonly #host: SimHost;
  readonly #meter: DelayMeter;
  #session: ClientHttp2Session | undefined;

  constructor(run: Run, changes: Changes) {
    this.#run = run;
    this.#host = run.simulation.createHost(NAME, { onThrow: error => run.fail(NAME, error) });
    this.#meter = new DelayMeter(changes);
  }

  /** Whether the application waits in vain for a change. */
  get isLagging(): boolean {
    return this.end === undefined && this.#meter.lagMs !== undefined;
  }

  /** Resolves when the node has responded. */
  async open(address: Address): Promise<void> {
    const [run, host] = [this.#run, this.#host];
    const caller = { run, host, etcdAddresses: () => [address], etcdToken: undefined };
    const token = run.hasAccessControl ? await authenticate(caller) : undefined;
    const socket = host.network.connect(address).on('connect', holdClock).on('data', holdClock);
    this.#session = connect(`http://${formatAddress(address)}`, { createConnection: () => socket });
    const stream = this.#session
      .on('error', () => {})
      .request({
        ':method': 'POST',
        ':path': '/etcdserverpb.Watch/Watch',
        'content-type': 'application/grpc',
        hasleader: 'true',
        token,
      });
    const onEnd = (reason: unknown): void => {
      if (this.end === undefined) run.count('etcd watch end', `${NAME} (${reason})`);
      this.end ??= String(reason);
    };
    stream.on('trailers', trailers => onEnd(trailers['grpc-message']));
    socket.on('error', onEnd).on('end', () => onEnd('the connection was closed'));
    // Protobuf carries a value verbatim.
    let received = '';
    stream
      .on('error', () => {})
      .on('data', (chunk: Buffer) => {
        received += chunk.toString('latin1');
        this.#meter.recordSeen(changeIn(received));
      });
    stream.write(createRequest());
    run.count('etcd follower', NAME);
    await run.expectWithin(MAX_ETCD_DELAY_MS, 'an etcd watch opens', () => (received === '' ? [NAME] : []));
  }

  check(): void {
    const { lagMs = 0 } = this.#meter;
    const isKept = !this.isLagging || lagMs <= timeLimitMs(MAX_ETCD_DELAY_MS);
    this.#run.check(ETCD_TIMELINESS, isKept, `it has lacked a change for ${lagMs} ms`);
  }

  kill(): void {
    this.#host.kill();
    this.#session?.destroy();
  }
}

/** `WatchRequest { create_request { key } }`, with the prefix of gRPC. Both fields have the number 1. */
function createRequest(): Buffer {
  const firstField = (bytes: Buffer): Buffer => Buffer.concat([Buffer.from([0x0a, bytes.length]), bytes]);
  const message = firstField(firstField(Buffer.from(KEY)));
  const prefix = Buffer.alloc(GRPC_PREFIX_BYTES);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** `node:http2` writes in a native immediate, which the simulation cannot see. It does wait for this one. */
function holdClock(): void {
  setImmediate(() => {});
}
