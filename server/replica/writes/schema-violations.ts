import type { Outcome } from '../../../src/wire/reply.ts';
import { ownResponder, type Responder, withReply } from '../../ports/requests.ts';
import type { ReplicaContext } from '../context.ts';
import type { Reads } from '../reads/reads.ts';

/**
 * Adds the first page of keys that violate a new schema, or are not yet encrypted, to the `set-policy` reply. Skipped for
 * a forwarded request.
 */
export function withViolations(
  responder: Responder,
  prefix: string,
  reads: Reads,
  clock: ReplicaContext['clock'],
): Responder {
  const { deadline, origin, login } = responder;
  if (origin.is === 'peer') return responder;
  const reply = (outcome: Outcome) => {
    if (!outcome.ok) return responder.reply(outcome);
    let hasReplied = false;
    // The policy is set even if the read fails or takes too long. The client can then continue from the first key.
    const finish = (page?: Outcome) => {
      timer.stop();
      if (hasReplied) return;
      hasReplied = true;
      const { violations = [], next = '' } = page?.ok ? page : ({} as Record<string, undefined>);
      responder.reply({ ...outcome, violations, next });
    };
    const timer = clock.after((deadline - clock.now()) / 2, finish);
    reads.read({ op: 'validate', prefix }, ownResponder({ deadline, login, reply: finish }));
  };
  return withReply(responder, reply);
}
