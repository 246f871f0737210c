import type { StreamingMethod, UnaryMethod } from './call.ts';
import { EtcdError } from './errors.ts';
import { type HealthCheckRequest, type HealthCheckResponse, SERVING_STATUS } from './schema.ts';

/**
 * The standard gRPC health service. As in etcd, it knows only the empty service name, which stands for the whole
 * server, and reports liveness: a node without a leader is still serving.
 */
export function createHealthService() {
  const Check: UnaryMethod<HealthCheckRequest, HealthCheckResponse> = async ({ service }) => {
    if (service !== '') throw new EtcdError('NOT_FOUND', 'unknown service');
    return { status: SERVING_STATUS.SERVING };
  };

  /** The status never changes. At shutdown, the stream ends with UNAVAILABLE like any other. */
  const Watch: StreamingMethod<HealthCheckRequest, HealthCheckResponse> = call =>
    call.onMessage(({ service }) => {
      call.onMessage(() => {}); // the method takes a single request
      call.send({ status: service === '' ? SERVING_STATUS.SERVING : SERVING_STATUS.SERVICE_UNKNOWN });
    });

  return { Check, Watch };
}
