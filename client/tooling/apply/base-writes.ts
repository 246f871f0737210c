/* Plans the key that names a layer's base. It comes from the manifest, and is no part of the layer's document. */

import { baseKeyOf, formatBase, isBaseKey } from '../../../config/document/base.ts';
import type { Target } from '../../../config/engine/plan.ts';
import { exemptFromReview, type ReviewedWrite } from '../../config/review.ts';
import type { WantedLayer } from './plan-layers.ts';

/** Also removes the base keys that former layers have left inside this one. */
export function planBaseWrites(
  { prefix, bases, removal }: WantedLayer,
  entries: Target['entries'],
  isInLayer: (key: string) => boolean,
): ReviewedWrite[] {
  const [ownKey, base] = [baseKeyOf(prefix), bases.at(-1)?.prefix];
  // A running reader takes a key that vanishes for an accident, so a base that is dropped leaves `{}`.
  const needsKey = removal === undefined && (base !== undefined || entries.has(ownKey));
  return [...new Set([ownKey, ...[...entries.keys()].filter(isBaseKey)])].filter(isInLayer).flatMap(key => {
    const before = entries.get(key);
    const after = key === ownKey && needsKey ? { value: formatBase(prefix, base) } : undefined;
    if (before?.value === after?.value) return [];
    return exemptFromReview({ key, before, after, guard: before?.mod ?? 0 });
  });
}
