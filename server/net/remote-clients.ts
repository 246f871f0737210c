import { type Failure, failure } from '../../src/wire/errors.ts';
import { OPS, type Request } from '../../src/wire/ops.ts';
import { failed } from '../../src/wire/reply.ts';
import { clientOriginOf, type Responder } from '../ports/requests.ts';
import type { RaftService } from './raft-service.ts';
import type { Security } from './security.ts';

/**
 * While access control is off, remote clients without a certificate are rejected unless `--insecure` is set, so that a
 * node is never exposed to the network by accident.
 */
export function isUnprotectedRemote(
  service: RaftService,
  security: Security,
  { op }: Request,
  responder: Responder,
): boolean {
  const identity = clientOriginOf(responder)?.identity;
  if (identity?.isRemote !== true || security.isInsecure || service.isAccessControlOn) return false;
  // A `user` or `node` has proved that it belongs to the cluster.
  if (identity.user !== undefined || identity.node !== undefined) return false;
  // `auth` needs no permission, but is rejected too: logging in would not help, and the error explains the fix.
  return OPS[op].right !== 'none' || op === 'auth';
}

/**
 * Rejects a remote client, after confirming with the cluster that access control is off. This node's setting may be
 * stale if the node has lost its data or has not joined yet, in which case the client should fail over.
 */
export function rejectRemote(service: RaftService, request: Request, responder: Responder): void {
  const reject = () =>
    responder.reply(failed(service.notMemberFailure ?? remoteClientRejection(service.stage)));
  if (OPS[request.op].kind === 'node' && request.op !== 'auth') {
    reject();
    return;
  }
  void service.catchUp().then(catchUpFailure => {
    if (catchUpFailure !== undefined) responder.reply(failed(catchUpFailure));
    else if (service.isAccessControlOn) service.execute(request, responder);
    else reject();
  });
}

function remoteClientRejection(stage: number): Failure {
  const reason = 'without access control, this node serves only clients on its own machine';
  const accessHint =
    'on that machine, create an administrator (raftline user set NAME --all) and enable access control (raftline access on), or ';
  const hint = `${stage < OPS.access.stage ? '' : accessHint}start the node with --insecure`;
  return failure('UNAUTHENTICATED', `${reason}: ${hint}`);
}
