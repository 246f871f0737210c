import {
  type ChannelCredentials,
  Client,
  type ClientDuplexStream,
  connectivityState,
  credentials,
  logVerbosity,
  type ServiceError,
  setLogVerbosity,
  status,
} from '@grpc/grpc-js';
import { nodeDnsName } from '../../../src/files/certificate-names.ts';
import { failureFromTrailers, type Message } from '../../../src/wire/grpc.ts';
import type { BreakCode } from '../../peers/dialling.ts';
import {
  type Connector,
  type Destination,
  dialWith,
  type LinkOptions,
  type OutgoingConnection,
  type OutgoingEvents,
} from '../../peers/link.ts';
import type { Dial } from '../../peers/peers.ts';
import type { Frame } from '../../ports/transport.ts';
import { MAX_MESSAGE_BYTES } from './native-call.ts';
import {
  CONVERSE_METHOD,
  decodeFrame,
  decodeHandshake,
  encodeBatch,
  encodeFrame,
  type PeerMessages,
} from './peer-stream.ts';

const PEER_PING_INTERVAL_MS = 2_000;
const PEER_PING_TIMEOUT_MS = 2_000;

// `Link` reports connection errors itself.
setLogVerbosity(logVerbosity.NONE);

/** Kept small, because a ping's ack queues behind up to this much data, and must not time out on a slow link. */
const FLOW_CONTROL_WINDOW_BYTES = 262_144;

/** The `grpc` transport, optionally through an HTTP proxy. */
export function dialGrpc(options: LinkOptions): Dial {
  const url = options.proxy === undefined ? undefined : new URL(options.proxy);
  const connector: Connector<Message> = {
    encode: encodeFrame,
    open: (destination, events) => new OutgoingCall(destination, events, url),
  };
  return dialWith(connector, options);
}

/**
 * An outbound peer connection that carries one gRPC call. Each connection has its own channel, since a shared channel
 * would keep its first address and certificate, and would apply its own reconnect backoff.
 */
class OutgoingCall implements OutgoingConnection {
  /** gRPC does not report whether an attempt failed before the TLS handshake or during it. */
  readonly mayLackTls = true;
  readonly #destination: Destination;
  readonly #events: OutgoingEvents<Message>;
  readonly #proxy: URL | undefined;
  #client: Client | undefined;
  #stream: ClientDuplexStream<Buffer, PeerMessages> | undefined;
  #isAccepted = false;

  constructor(destination: Destination, events: OutgoingEvents<Message>, proxy: URL | undefined) {
    this.#destination = destination;
    this.#events = events;
    this.#proxy = proxy;
    this.#startCall(proxy?.host ?? destination.address);
  }

  get #connectivityState(): connectivityState | undefined {
    return this.#client?.getChannel().getConnectivityState(false);
  }

  get isReached(): boolean {
    return this.#connectivityState === connectivityState.READY;
  }

  /** A pending CONNECT request to a proxy cannot be cancelled. It ends only when the keep-alive times out. */
  get isStuck(): boolean {
    return this.#proxy !== undefined && this.#connectivityState === connectivityState.CONNECTING;
  }

  #startCall(address: string): void {
    this.#client = new Client(`dns:${address}`, this.#credentials, this.#channelOptions);
    const stream = this.#client.makeBidiStreamRequest(
      CONVERSE_METHOD.path,
      (bytes: Buffer) => bytes,
      CONVERSE_METHOD.responseDeserialize as (bytes: Buffer) => PeerMessages,
    );
    this.#stream = stream;
    stream.on('data', ({ messages = [] }: PeerMessages) => {
      for (const message of messages) this.#receive(message);
    });
    stream.on('error', (error: ServiceError) => this.#onError(error));
    stream.on('end', () => this.#events.onBroken('closed'));
    const write = (messages: readonly Message[], done?: () => void): void => {
      const parts = encodeBatch(messages);
      for (const part of parts) stream.write(part, part === parts.at(-1) ? done : undefined);
    };
    this.#events.onOpen({
      sendHandshake({ op, ...greeting }: { readonly op?: unknown }) {
        write([{ greeting }]);
      },
      finishHandshake: () => {
        this.#isAccepted = true;
        return write;
      },
    });
  }

  get #credentials(): ChannelCredentials {
    const { tls, peer } = this.#destination;
    if (tls === undefined) return credentials.createInsecure();
    const { secureContext, checkServerIdentity: check } = tls.connectOptions(peer.id);
    const checkServerIdentity: typeof check = (host, certificate) => {
      const error = check(host, certificate);
      if (error !== undefined) this.#events.onUntrusted(error.message);
      return error;
    };
    return credentials.createFromSecureContext(secureContext, { checkServerIdentity });
  }

  get #channelOptions(): Record<string, string | number> {
    const { peer } = this.#destination;
    const options = {
      'grpc.ssl_target_name_override': nodeDnsName(peer.id),
      'grpc.use_local_subchannel_pool': 1,
      'grpc.enable_http_proxy': 0,
      'grpc.enable_channelz': 0,
      'grpc.enable_retries': 0,
      'grpc.service_config_disable_resolution': 1,
      'grpc.max_send_message_length': MAX_MESSAGE_BYTES,
      'grpc.max_receive_message_length': MAX_MESSAGE_BYTES,
      'grpc.keepalive_time_ms': PEER_PING_INTERVAL_MS,
      'grpc.keepalive_timeout_ms': PEER_PING_TIMEOUT_MS,
      'grpc-node.flow_control_window': FLOW_CONTROL_WINDOW_BYTES,
    };
    if (this.#proxy === undefined) return options;
    return {
      ...options,
      'grpc.http_connect_target': `dns:${peer.address}`,
      'grpc.http_connect_creds': `${decodeURIComponent(this.#proxy.username)}:`,
    };
  }

  #receive(message: Message): void {
    if (message.welcome !== undefined) {
      if (!this.#isAccepted) this.#events.onHandshakeReply(decodeHandshake(message.welcome as Message));
      return;
    }
    if (!this.#isAccepted) {
      this.#events.onBroken('it did not send its handshake');
      return;
    }
    let frame: Frame;
    try {
      frame = decodeFrame(message);
    } catch (error) {
      this.#events.onBroken(`it sent an invalid message (${error})`);
      return;
    }
    this.#events.onReply(frame);
  }

  #onError({ code, details, metadata }: ServiceError): void {
    const error = failureFromTrailers(details, name => metadata.get(name)[0]?.toString());
    if (error === undefined) this.#events.onBroken(details, this.#breakCodeOf(code, details));
    else this.#events.onRejected({ reason: error.message, error: { ...error } });
  }

  /** gRPC has one status for every failure to connect, and passes on the system's error code only in its details. */
  #breakCodeOf(code: status, details: string): BreakCode {
    if (code !== status.UNAVAILABLE || this.#isAccepted) return 'lost';
    return this.#proxy === undefined && details.includes('ECONNREFUSED') ? 'refused' : 'unavailable';
  }

  destroy(): void {
    this.#stream?.cancel();
    this.#client?.close();
  }
}
