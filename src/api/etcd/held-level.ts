import { OPS } from '../../wire/ops.ts';
import type { Status } from '../../wire/status.ts';

/** Keep-alives, comparisons and range deletes use fields of requests that were all added at this feature level. */
const MIN_FEATURE_LEVEL = OPS.renew.optional.leases.level;

/** Explains that `hold-level` has pinned the feature level too low for the etcd API; undefined if it has not. */
export function heldLevelProblem({ hold, level = MIN_FEATURE_LEVEL }: Status): string | undefined {
  if (hold === undefined || level >= MIN_FEATURE_LEVEL) return undefined;
  const problem = `the etcd API requires feature level ${MIN_FEATURE_LEVEL}, but the cluster is held at ${level}`;
  return `${problem}: upgrade all nodes, then run raftline hold-level off`;
}
