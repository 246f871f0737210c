import type { Responder, Service } from '../ports/requests.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { OPS, type Request } from '../wire/ops.ts';
import { failed } from '../wire/reply.ts';
import type { Security } from './security.ts';

/**
 * Passes a request to the service. While access control is off, remote clients without a certificate are rejected
 * unless `--insecure` is set, so that a node is never exposed to the network by accident.
 */
export function serveRequest(
  service: Service,
  security: Security,
  request: Request,
  responder: Responder,
): void {
  const { isRemote = false, node, user } = responder.identity ?? {};
  const { isAccessControlOn = false } = service;
  // A `user` comes from a client certificate signed by the cluster's CA.
  const isUnprotected = !isAccessControlOn && !security.isInsecure && user === undefined;
  // `auth` needs no permission, but is rejected too: logging in would not help, and the error explains the fix.
  const isPublicOp = OPS[request.op].right === 'none' && request.op !== 'auth';
  if (isRemote && isUnprotected && node === undefined && !isPublicOp)
    rejectRemote(service, request, responder);
  else service.execute(request, responder);
}

/**
 * Rejects a remote client, after confirming with the cluster that access control is off. This node's setting may be
 * stale if the node has lost its data or has not joined yet, in which case the client should fail over.
 */
function rejectRemote(service: Service, request: Request, responder: Responder): void {
  const reject = () =>
    responder.reply(failed(service.notMemberFailure ?? remoteClientRejection(service.stage)));
  const isNodeLocalOp = OPS[request.op].kind === 'node' && request.op !== 'auth';
  if (isNodeLocalOp || service.catchUp === undefined) {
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
