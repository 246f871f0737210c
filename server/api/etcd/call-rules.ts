import { COSTS } from '../../memory/admission.ts';
import type { CallRules, ServerCall } from '../calls/server-call.ts';
import type { StreamCall, UnaryCall } from './call.ts';
import type { Endpoint } from './endpoints.ts';
import { EtcdError, etcdErrorOf } from './errors.ts';

/** A call on the etcd port, over gRPC or through the JSON gateway. */
export type EtcdCall = ServerCall<Endpoint> &
  StreamCall<object, object> &
  UnaryCall & {
    readonly needsLeader: boolean;
  };

export const ETCD_RULES: CallRules = {
  costs: COSTS.etcd,
  anonymousMessageBytes: 65_536,
  busy: etcdErrorOf('BUSY'),
  timedOut: new EtcdError('DEADLINE_EXCEEDED', 'timed out while receiving the request'),
};
