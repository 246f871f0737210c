/* Stops `apply` at an ambiguous unquoted value such as `no` or `0644`, unless the layer already stores that value. */

import { type Ambiguity, describeAmbiguity, storedJsonOf } from '../../config/document/unquoted.ts';
import type { MemberChange } from '../../config/engine/environment.ts';
import type { SchemaPolicy } from '../../config/schema/policy-schemas.ts';
import { parseJson } from '../../src/wire/json.ts';
import { writingRulesOf } from '../review/schemas.ts';
import type { LayerFile } from './layer-files.ts';
import type { Problems } from './problems.ts';

/** What only a cluster knows about a layer. */
interface StoredLayer {
  /** What the run would change. */
  readonly changes: readonly MemberChange[];
  readonly policies: readonly SchemaPolicy[];
}

export function checkAmbiguousValues(file: LayerFile, problems: Problems, stored?: StoredLayer): void {
  const { prefix, source, policy } = file;
  if (source.ambiguities.length === 0) return;
  const { isMasked } = writingRulesOf([policy, ...(stored?.policies ?? [])], prefix);
  const changes = new Map(stored?.changes.map(change => [change.after?.key, change]));
  for (const ambiguity of source.ambiguities) {
    const { literal, path, place, text } = ambiguity;
    if (stored !== undefined && !isNew(ambiguity, changes.get(prefix + path))) continue;
    const advice = describeAmbiguity(ambiguity, isMasked(path, text));
    // All items of a list have the same key, so add the position.
    const subject = { prefix, path: [path, ...place].join('/') };
    if (!problems.concern(prefix + subject.path))
      problems.add(`${source.path}:${literal.line}`, `${prefix}${path} ${advice}`, subject);
  }
}

/**
 * Whether the run would change this value. `apply` takes a file literally, so a stored `"0644"` would become a number.
 */
function isNew({ literal, place }: Ambiguity, change: MemberChange | undefined): boolean {
  if (change === undefined) return false;
  const text = change.before?.text ?? '';
  if (place.length === 0) return !(literal.isWord && text === literal.spelling);
  return storedJsonOf(literal, parseJson(text), place) !== literal.text;
}
