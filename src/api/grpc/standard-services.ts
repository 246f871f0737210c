/* Health checks and server reflection. Libraries implement both, and this file bounds the memory that they use. */
import type {
  handleServerStreamingCall,
  handleUnaryCall,
  Server,
  ServerDuplexStream,
  ServerWritableStream,
  ServiceDefinition,
} from '@grpc/grpc-js';
import { ReflectionService } from '@grpc/reflection';
import { HealthImplementation } from 'grpc-health-check';
import type { Frontend } from '../../net/frontend.ts';
import { failure, RaftlineError } from '../../wire/errors.ts';
import { CLIENT_SERVICES } from '../../wire/grpc.ts';
import { Readiness } from '../readiness.ts';
import { reflectionSchema } from './reflection.ts';

export const HEALTH_SERVICE = 'grpc.health.v1.Health';

const [KV_SERVICE, CLUSTER_SERVICE] = CLIENT_SERVICES;
const CHECKED_SERVICES: readonly string[] = ['', CLUSTER_SERVICE, KV_SERVICE];
/** A request of these services has only names. No account charges it, and it needs no login. */
const MAX_REQUEST_BYTES = 1_024;
const TOO_LONG = failure('LINE_TOO_LONG', `the request exceeds ${MAX_REQUEST_BYTES} bytes`, {
  limit: MAX_REQUEST_BYTES,
});

/**
 * The standard health service (grpc.health.v1). The server itself and `Cluster` are healthy as long as they accept
 * calls. `Kv` is healthy while this node is ready, so that a load balancer picks nodes that can serve.
 */
export class HealthService {
  readonly #readiness: Readiness;
  readonly #health = new HealthImplementation({
    '': 'SERVING',
    [CLUSTER_SERVICE]: 'SERVING',
    [KV_SERVICE]: 'NOT_SERVING',
  });
  #isServing = false;
  /** Open `Watch` calls for `Kv`. Without any, nothing is polled, since a check wakes an idle cluster. */
  #watchCount = 0;
  #isShutDown = false;

  constructor(server: Frontend, grpc: Server) {
    this.#readiness = new Readiness(server.service);
    this.#health.addToServer({
      addService: (definition, handlers) => {
        const afterUpdate =
          (handler: unknown): handleUnaryCall<{ service?: string }, object> =>
          async (call, reply) => {
            // `List` names no service, and reports all.
            if ((call.request.service ?? KV_SERVICE) === KV_SERVICE) await this.#update();
            (handler as handleUnaryCall<object, object>)(call, reply);
          };
        const watch = async (call: ServerWritableStream<{ service: string }, object>): Promise<void> => {
          // The library keeps each name that was ever watched, so all unknown ones are made the same.
          if (!CHECKED_SERVICES.includes(call.request.service)) call.request.service = 'unknown';
          if (call.request.service === KV_SERVICE) {
            this.#watchCount += 1;
            call.once('cancelled', () => {
              this.#watchCount -= 1;
            });
            await this.#update();
          }
          if (!call.cancelled)
            (handlers.watch as handleServerStreamingCall<{ service: string }, object>)(call);
        };
        const methods = { check: afterUpdate(handlers.check), list: afterUpdate(handlers.list), watch };
        grpc.addService(withRequestLimit(definition as ServiceDefinition), methods);
      },
    });
  }

  /** Called periodically. */
  check(): void {
    if (this.#watchCount > 0) void this.#update();
  }

  async #update(): Promise<void> {
    const isServing = (await this.#readiness.check()) === undefined;
    if (this.#isShutDown || isServing === this.#isServing) return;
    this.#isServing = isServing;
    this.#health.setStatus(KV_SERVICE, isServing ? 'SERVING' : 'NOT_SERVING');
  }

  shutDown(): void {
    this.#isShutDown = true;
    for (const service of CHECKED_SERVICES) this.#health.setStatus(service, 'NOT_SERVING');
  }
}

type ReflectionCall = ServerDuplexStream<object, object>;
/** What the reflection library uses of a call. */
type ReflectionStream = Pick<ReflectionCall, 'on' | 'end'> & { write(reply: object): void };

export function addReflection(grpc: Server, services: string[]): void {
  new ReflectionService(reflectionSchema(), { services }).addToServer({
    addService(definition, handlers) {
      const answer = handlers.ServerReflectionInfo as unknown as (stream: ReflectionStream) => void;
      grpc.addService(withRequestLimit(definition), {
        ServerReflectionInfo: (call: ReflectionCall) => answer(withBackpressure(call)),
      });
    },
  });
}

/** The next request is taken only once the last reply has been sent. */
function withBackpressure(call: ReflectionCall): ReflectionStream {
  return {
    on: call.on.bind(call),
    end: call.end.bind(call),
    write(reply) {
      call.pause();
      call.write(reply, () => call.resume());
    },
  };
}

/** grpc-js would hide the message of a thrown error, so the error is returned, and `GrpcAdmission` ends the call. */
function withRequestLimit(definition: ServiceDefinition): ServiceDefinition {
  const methods = Object.entries(definition).map(([name, method]) => {
    const requestDeserialize = (bytes: Buffer): unknown =>
      bytes.length > MAX_REQUEST_BYTES ? new RaftlineError(TOO_LONG) : method.requestDeserialize(bytes);
    return [name, { ...method, requestDeserialize }];
  });
  return Object.fromEntries(methods);
}
