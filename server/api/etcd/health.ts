import type { StreamingMethod, UnaryMethod } from './call.ts';
import { EtcdError } from './errors.ts';

const SERVING_STATUS = { SERVING: 1, SERVICE_UNKNOWN: 3 } as const;

type HealthService = {
  Check: UnaryMethod<{ service: string }, { status: number }>;
  Watch: StreamingMethod<{ service: string }, { status: number }>;
};

/**
 * The standard gRPC health service. As in etcd, it knows only the empty service name, which stands for the whole
 * server, and reports liveness: a node without a leader is still serving.
 */
export function createHealthService(): HealthService {
  return {
    Check: async ({ service }) => {
      if (service !== '') throw new EtcdError('NOT_FOUND', 'unknown service');
      return { status: SERVING_STATUS.SERVING };
    },

    /** The status never changes. At shutdown, the stream ends with UNAVAILABLE like any other. */
    Watch: call =>
      call.onMessage(({ service }) => {
        call.onMessage(() => {}); // the method takes a single request
        call.send({ status: service === '' ? SERVING_STATUS.SERVING : SERVING_STATUS.SERVICE_UNKNOWN });
      }),
  };
}
