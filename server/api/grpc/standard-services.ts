/* Health checks and server reflection, which need no login. */
import type { MethodDefinition } from '@grpc/proto-loader';
import { ReflectionService } from '@grpc/reflection';
import { service as healthMethods } from 'grpc-health-check';
import { failure } from '../../../src/wire/errors.ts';
import { CLIENT_SERVICES } from '../../../src/wire/grpc.ts';
import type { Frontend } from '../../net/frontend.ts';
import { CallError } from '../calls/call-error.ts';
import { Readiness } from '../readiness.ts';
import { errorOf, GUARANTEED_REQUEST_BYTES, type NativeCall, type NativeEndpoint } from './native-call.ts';
import { reflectionSchema } from './reflection.ts';

export const HEALTH_SERVICE = 'grpc.health.v1.Health';

const [KV_SERVICE, CLUSTER_SERVICE] = CLIENT_SERVICES;
const CHECKED_SERVICES: readonly string[] = ['', CLUSTER_SERVICE, KV_SERVICE];
/** A request of these services has only names. */
const MAX_REQUEST_BYTES = 1_024;
const TOO_LONG = failure('LINE_TOO_LONG', `the request exceeds ${MAX_REQUEST_BYTES} bytes`, {
  limit: MAX_REQUEST_BYTES,
});

const SHUTTING_DOWN = failure('SHUTTING_DOWN', 'this node is shutting down; use another node');

type Definition = Pick<
  MethodDefinition<object, object>,
  'path' | 'requestStream' | 'requestDeserialize' | 'responseSerialize'
>;

function endpointOf(definition: Definition | undefined, run: NativeEndpoint['run']): NativeEndpoint {
  if (definition === undefined) throw new Error('a standard gRPC service lacks one of its methods');
  return {
    path: definition.path,
    isStreaming: definition.requestStream,
    isSynchronous: true,
    lists: undefined,
    guaranteedBytes: GUARANTEED_REQUEST_BYTES,
    decode(bytes) {
      if (bytes.length > MAX_REQUEST_BYTES) throw errorOf(TOO_LONG);
      try {
        return definition.requestDeserialize(bytes);
      } catch {
        throw new CallError('INTERNAL', 'Error deserializing request');
      }
    },
    encode: definition.responseSerialize,
    run,
  };
}

type HealthRequest = { readonly service: string };
type HealthStatus = 'SERVING' | 'NOT_SERVING' | 'SERVICE_UNKNOWN';

/**
 * The standard health service (grpc.health.v1). The server itself and `Cluster` are healthy as long as they accept
 * calls. `Kv` is healthy while this node is ready, so that a load balancer picks nodes that can serve.
 */
export class HealthService {
  readonly endpoints = [
    endpointOf(healthMethods.Check, (request: HealthRequest) => this.#check(request)),
    endpointOf(healthMethods.List, () => this.#list()),
    endpointOf(healthMethods.Watch, (request: HealthRequest, call: NativeCall) => this.#watch(request, call)),
  ];
  readonly #readiness: Readiness;
  /** The open `Watch` calls for `Kv`, each with the last status that it was sent. */
  readonly #watches = new Map<NativeCall, HealthStatus>();
  #isShutDown = false;

  constructor(server: Frontend) {
    this.#readiness = new Readiness(server);
  }

  async #statusOf(service: string): Promise<HealthStatus> {
    if (!CHECKED_SERVICES.includes(service)) return 'SERVICE_UNKNOWN';
    const isReady = service !== KV_SERVICE || (await this.#readiness.check()) === undefined;
    return isReady && !this.#isShutDown ? 'SERVING' : 'NOT_SERVING';
  }

  async #check({ service }: HealthRequest): Promise<object> {
    const status = await this.#statusOf(service);
    if (status !== 'SERVICE_UNKNOWN') return { status };
    throw new CallError('NOT_FOUND', `Health status unknown for service ${service}`);
  }

  async #list(): Promise<object> {
    const statuses: Record<string, object> = {};
    for (const service of CHECKED_SERVICES) statuses[service] = await this.#check({ service });
    return { statuses };
  }

  #watch({ service }: HealthRequest, call: NativeCall): void {
    call.admission.release();
    call.onCancelled(() => this.#watches.delete(call));
    call.handleShutDown = () => {
      if (CHECKED_SERVICES.includes(service)) call.send({ status: 'NOT_SERVING' });
      call.abort(errorOf(SHUTTING_DOWN));
    };
    void this.#statusOf(service).then(status => {
      if (service === KV_SERVICE && !call.isFinished) this.#watches.set(call, status);
      call.send({ status });
    });
  }

  /** Called periodically. Without a watch, nothing is polled, since a check wakes an idle cluster. */
  async updateWatches(): Promise<void> {
    if (this.#watches.size === 0) return;
    const status = await this.#statusOf(KV_SERVICE);
    for (const [call, lastStatus] of this.#watches) {
      if (status === lastStatus) continue;
      this.#watches.set(call, status);
      call.send({ status });
    }
  }

  shutDown(): void {
    this.#isShutDown = true;
  }
}

/** What the reflection library uses of a Node.js stream. */
interface ReflectionStream {
  on(event: 'data' | 'end', listener: (request?: object) => void): void;
  write(reply: object): void;
  end(): void;
}

export function reflectionEndpoints(services: string[]): NativeEndpoint[] {
  const endpoints: NativeEndpoint[] = [];
  new ReflectionService(reflectionSchema(), { services }).addToServer({
    addService(methods, handlers) {
      const answer = handlers.ServerReflectionInfo as unknown as (stream: ReflectionStream) => void;
      const run = (call: NativeCall): void => {
        call.handleShutDown = () => call.end(errorOf(SHUTTING_DOWN));
        answer(streamOf(call));
      };
      endpoints.push(endpointOf(methods.ServerReflectionInfo, run));
    },
  });
  return endpoints;
}

function streamOf(call: NativeCall): ReflectionStream {
  return {
    on: (event, listener) => (event === 'data' ? call.onMessage(listener) : call.onEnd(listener)),
    write(reply) {
      call.send(reply);
      call.pauseUntilSent();
    },
    end: () => call.end(),
  };
}
