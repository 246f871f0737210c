/*
 * Suppose that somebody overrides an inherited value during an incident, and later sets it back. The key is still
 * there, but readers would get the same value without it. Such an override does not count as drift, since removing it
 * undoes nothing.
 */
import { isDeepStrictEqual } from 'node:util';
import type { JsonParser } from '../../../config/document/tree.ts';
import { layerOf, type Member, membersOf, READERS, read } from '../../../config/engine/read.ts';
import type { LayerPlan } from './plan-layers.ts';

interface StoredTexts {
  readonly prefix: string;
  readonly texts: ReadonlyMap<string, string>;
}

/** `stack` has the plan's layer over its bases, lowest first, as they are stored before the run. */
export function withoutRedundantDrift<Plan extends Pick<LayerPlan, 'drift' | 'extraKeys'>>(
  plan: Plan,
  stack: readonly StoredTexts[] | undefined,
  parseJson: JsonParser,
): Plan {
  const { drift, extraKeys } = plan;
  if (stack === undefined || extraKeys.size === 0) return plan;
  const documentWithout = (omitted: ReadonlySet<string>): Member => {
    const layers = stack.map(({ prefix, texts }) =>
      layerOf(
        prefix,
        texts.entries().flatMap(([key, value]) => (omitted.has(key) ? [] : [{ key, value }])),
      ),
    );
    return read(layers, READERS.export, parseJson).document();
  };
  const redundant = extraKeys.intersection(
    new Set(keysOfEqualValues(documentWithout(new Set()), documentWithout(extraKeys))),
  );
  const members = drift.members.filter(({ before }) => !redundant.has(before?.key ?? ''));
  return { ...plan, drift: { ...drift, members } };
}

/** The keys of the values in `document` that `other` has at the same place. */
function* keysOfEqualValues(document: Member, other: Member): Generator<string> {
  const others = membersOf(other);
  for (const [name, member] of document.members ?? []) {
    const counterpart = others.get(name);
    if (counterpart === undefined) continue;
    if (member.members !== undefined) yield* keysOfEqualValues(member, counterpart);
    else if (member.source !== undefined && isDeepStrictEqual(member.value, counterpart.value))
      yield member.source.key;
  }
}
