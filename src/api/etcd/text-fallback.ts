/**
 * Below `FEATURE_LEVEL.binaryKeys`, the log can hold neither range bounds that are not UTF-8 nor comparisons of bytes.
 * etcd clients need both even for text, since the end of a prefix can fall inside a character. Such a level also
 * rejects comparisons with a negative lease id.
 *
 * A write that is rejected for one of these reasons is sent again, in a form that has the same effect on text. A write
 * whose key or operand really is binary has no such form, and is rejected again.
 */
import { isDataUrl } from '../../wire/binary-value.ts';
import { FEATURE_LEVEL } from '../../wire/feature-levels.ts';
import type { Condition, KeyOp } from '../../wire/key-ops.ts';
import { ceilingText } from '../../wire/key-order.ts';
import type { RequestOf } from '../../wire/ops.ts';
import type { ReplyOf } from '../../wire/replies.ts';
import type { Call, EtcdNode } from './call.ts';
import type { EtcdError } from './errors.ts';

/**
 * Sends the original request first: only the leader knows the current feature level, since this node may be lagging.
 */
export function sendWithTextFallback<Write extends RequestOf<'remove'> | RequestOf<'txn'>>(
  node: EtcdNode,
  request: Write,
  call: Call,
): Promise<ReplyOf<Write['op']>> {
  return node.send(request, call).catch((error: EtcdError) => {
    if (error.failure?.code !== 'CHANGE_IN_PROGRESS' || error.failure.level !== FEATURE_LEVEL.binaryKeys)
      throw error;
    return node.send(toTextOp(request) as Write, call);
  });
}

function toTextOp(op: KeyOp): KeyOp {
  if (op.op === 'remove') return withTextBounds(op);
  if (op.op === 'range') {
    const { bytes: _, ...range } = op;
    return withTextBounds(range);
  }
  if (op.op !== 'txn') return op;
  return {
    ...op,
    ...(op.if && { if: op.if.map(toTextCondition) }),
    then: op.then.map(toTextOp),
    ...(op.else && { else: op.else.map(toTextOp) }),
  };
}

function toTextCondition(condition: Condition): Condition {
  if (Number(condition.lease) < 0) {
    // No lease has a negative id yet, so the result is the same for every key.
    const isAlwaysTrue = condition.is === '>' || condition.is === '!=';
    const { lease: _, ...keys } = condition;
    return withTextBounds({ ...keys, is: '<', version: isAlwaysTrue ? Number.MAX_SAFE_INTEGER : 0 });
  }
  const { bytes, ...textCondition } = condition;
  return withTextBounds(bytes && isDataUrl(condition.value ?? '') ? condition : textCondition);
}

function withTextBounds<Target extends Pick<Condition, 'key' | 'to'>>(target: Target): Target {
  if (target.key === undefined || target.to === undefined) return target;
  const key = ceilingText(target.key);
  if (key === undefined) return { ...target, key: '\0', to: '\0' };
  return { ...target, key, to: ceilingText(target.to) ?? '' };
}
